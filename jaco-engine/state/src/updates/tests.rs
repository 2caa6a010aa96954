//! Tests the verdicts about tags.

use std::collections::BTreeSet;

use jaco_model::model::{Digest, RegistryBuild, Timestamp};

use super::{TagResponse, judge_tag, selection::has_major_version};
use crate::state::{ImageFinding, TagVerdict};

const AMD: &str = "linux/amd64";
const ARM: &str = "linux/arm64/v8";

fn in_year(year: u32) -> Timestamp {
    format!("{year}-01-01T00:00:00Z").parse().unwrap()
}

fn build(digest: &str, year: u32, platforms: &[(&str, &str)]) -> RegistryBuild {
    let platforms =
        platforms.iter().map(|&(platform, digest)| (platform.to_owned(), digest.to_owned()));
    RegistryBuild {
        digest: digest.to_owned(),
        platforms: platforms.collect(),
        created_at: Some(in_year(year)),
    }
}

fn run_on(platforms: &[&str]) -> ImageFinding {
    ImageFinding {
        container: Digest::of(b""),
        current: build("a", 2020, &[(AMD, "x1"), (ARM, "y1")]),
        platforms: platforms.iter().map(ToString::to_string).collect(),
        has_opted_out: false,
        undone: BTreeSet::new(),
        verdict: TagVerdict::Current,
        candidate: None,
        failure: None,
    }
}

#[test]
fn only_a_later_build_for_a_platform_in_use_is_newer() {
    use TagVerdict::{Current, LacksPlatform, Newer, Older};
    let only_arm = build("b", 2021, &[(AMD, "x1"), (ARM, "y2")]);
    for (platforms, found, verdict) in [
        (&[AMD][..], build("a", 2020, &[]), Current),
        (&["linux/x86_64"], only_arm.clone(), Current),
        (&["linux/aarch64"], only_arm.clone(), Newer),
        (&[AMD, ARM], only_arm, Newer),
        (&[AMD, ARM], build("b", 2021, &[(ARM, "y2")]), LacksPlatform(AMD.to_owned())),
        (&[AMD], build("b", 2021, &[]), Newer),
        (&[AMD], build("b", 2019, &[(AMD, "x0")]), Older),
        (&[AMD], build("b", 1980, &[(AMD, "x2")]), Newer),
        (&[AMD], build("earlier", 1970, &[(AMD, "x0")]), Older),
        (&[AMD], build("earlier", 2020, &[(AMD, "x0")]), Older),
    ] {
        let mut finding = run_on(platforms);
        judge_tag(
            &mut finding,
            TagResponse::Found(found.clone()),
            &["earlier".to_owned()].into(),
            in_year(2026),
        );
        assert_eq!(finding.verdict, verdict, "{platforms:?} {found:?}");
    }
}

#[test]
fn the_age_of_a_build_outlives_errors_and_other_platforms_but_not_its_withdrawal() {
    let found = |digest, arm| TagResponse::Found(build(digest, 2021, &[(AMD, "x2"), (ARM, arm)]));
    let mut finding = run_on(&[AMD]);
    for (year, response, first_seen) in [
        (2022, found("b", "y2"), Some(2022)),
        (2023, TagResponse::Failed("429".to_owned()), Some(2022)),
        (2024, found("c", "y3"), Some(2022)),
        (2025, TagResponse::Missing, None),
        (2026, found("c", "y3"), Some(2026)),
        (2027, TagResponse::Found(run_on(&[]).current), None),
    ] {
        judge_tag(&mut finding, response, &BTreeSet::new(), in_year(year));
        assert_eq!(
            finding.candidate.as_ref().map(|candidate| candidate.first_seen_at),
            first_seen.map(in_year)
        );
    }
}

#[test]
fn a_major_version_begins_the_tag() {
    for image in ["postgres:17", "redis:7-alpine", "a:5000/app:V2.1", "pgvector/pgvector:pg16"] {
        assert!(has_major_version(image), "{image}");
    }
    for image in ["postgres", "a:5000/db", "postgres:alpine3.20", "a:arm64v8-latest", "mysql:lts"] {
        assert!(!has_major_version(image), "{image}");
    }
}
