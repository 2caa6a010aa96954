//! Decodes the image of a service, its platform and its pull policy.

use super::ServiceDraft;
use crate::{
    report::{Mark, ProblemList, cut},
    values,
    yaml::YamlNode,
};
use jaco_model::model::{PullPolicy, Span};

/// Number of seconds in a day.
const DAY: u64 = 86_400;

/// The attributes for pulling an image again after some time.
#[derive(Default)]
pub(super) struct RefreshDraft {
    /// The position of `pull_policy: refresh`.
    asked: Option<Mark>,
    /// The position of `pull_refresh_after`, with the time if it is valid.
    after: Option<(Mark, Option<Span>)>,
}

/// Returns true if a text can be an image reference.
pub(super) fn is_reference(text: &str) -> bool {
    text.len() <= 512
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-/:@[]".contains(&b))
}

/// Decodes `image`.
pub(super) fn image(draft: &mut ServiceDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    draft.image = Some(node.mark);
    let Some(image) = values::text(node, report) else { return };
    if !is_reference(image) {
        return report.error(node.mark, format!("`{}` is not an image reference", cut(image)));
    }
    image.clone_into(&mut draft.spec.image);
}

/// Decodes `pull_policy`.
pub(super) fn pull_policy(draft: &mut ServiceDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    match node.as_text() {
        Some("build") => report.error_hint(
            node.mark,
            "`pull_policy: build` needs `jaco apply --build`",
            "use that, or write `missing` or `always` if a registry has the image",
        ),
        Some(text) if text.starts_with("every_") => {
            let age = every(text.trim_start_matches("every_"));
            match age.and_then(|age| acceptable_age(age, node, report)) {
                Some(age) => draft.spec.pull_policy = PullPolicy::Refresh(age),
                None if age.is_some() => {}
                None => report.error_hint(
                    node.mark,
                    format!("`{}` does not contain a valid duration", cut(text)),
                    "write weeks, days, hours, minutes and seconds, such as `every_1d12h`",
                ),
            }
        }
        _ => {
            let words = [
                ("always", Some(PullPolicy::Always)),
                ("missing", Some(PullPolicy::Missing)),
                ("never", Some(PullPolicy::Never)),
                ("if_not_present", Some(PullPolicy::Missing)),
                ("daily", Some(PullPolicy::Refresh(Span::secs(DAY)))),
                ("weekly", Some(PullPolicy::Refresh(Span::secs(7 * DAY)))),
                ("refresh", None),
            ];
            match values::one_of(node, &words, report) {
                Some(Some(policy)) => draft.spec.pull_policy = policy,
                Some(None) => draft.refresh.asked = Some(node.mark),
                None => {}
            }
        }
    }
}

/// Decodes `pull_refresh_after`.
pub(super) fn pull_refresh_after(
    draft: &mut ServiceDraft,
    node: &YamlNode,
    report: &mut ProblemList<'_>,
) {
    let age = values::duration(node, report).and_then(|age| acceptable_age(age, node, report));
    draft.refresh.after = Some((node.mark, age));
}

/// Combines `pull_policy: refresh` and `pull_refresh_after`. Each needs the other one.
pub(super) fn combine_refresh(draft: &mut ServiceDraft, report: &mut ProblemList<'_>) {
    match (draft.refresh.asked, draft.refresh.after) {
        (Some(_), Some((_, Some(age)))) => draft.spec.pull_policy = PullPolicy::Refresh(age),
        (Some(asked), None) => report.within("pull_policy", |report| {
            report.notice(
                asked,
                "pull_policy: refresh",
                "it needs `pull_refresh_after`, such as `24h`",
            );
        }),
        (None, Some((after, _))) => report.within("pull_refresh_after", |report| {
            report.notice(after, "pull_refresh_after", "it needs `pull_policy: refresh`");
        }),
        // Neither is set, or the problem was reported.
        (None, None) | (Some(_), Some((_, None))) => {}
    }
}

/// Parses a sequence of weeks, days, hours, minutes and seconds.
fn every(text: &str) -> Option<Span> {
    let whole = text
        .split_inclusive(|c: char| !c.is_ascii_digit())
        .all(|part| part.len() > 1 && part.ends_with(['w', 'd', 'h', 'm', 's']));
    values::span(text).filter(|_| whole)
}

/// Reports an age of zero.
fn acceptable_age(age: Span, node: &YamlNode, report: &mut ProblemList<'_>) -> Option<Span> {
    if age > Span::default() {
        return Some(age);
    }
    let message = format!("{} of 0 pulls the image each time", report.subject());
    report.error_hint(node.mark, message, "write `pull_policy: always`");
    None
}

/// Decodes `platform`.
pub(super) fn platform(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<String> {
    let platform = match values::some_text(node, report)?.as_str() {
        "linux" => return None,
        alone @ ("amd64" | "x86_64" | "arm64" | "aarch64" | "arm" | "386") => {
            format!("linux/{alone}")
        }
        other => other.to_owned(),
    };
    let parts: Vec<&str> = platform.split('/').collect();
    let word = |s: &&str| {
        !s.is_empty() && s.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
    };
    if !(2..=3).contains(&parts.len()) || !parts.iter().all(word) {
        return values::wrong(node, "a platform such as linux/amd64", report);
    }
    Some(platform.to_ascii_lowercase())
}
