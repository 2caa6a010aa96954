//! Decides which images stay on a node. Pure.
//!
//! Inputs: the images of the engine, the records of those that this node has fetched or received, and the images that
//! deployments need. An image without a record always stays, because it may exist nowhere else. One that perhaps no
//! registry has stays until a deployment has used it, then as long as a rollback can restore a revision with it, and
//! after that longer than the others: the deployment may return.

use std::{collections::BTreeMap, fmt, time::Duration};

use jaco_model::model::{ImageOrigin, RegistryPath, Timestamp};

use super::fetched::{FetchedImage, ImageRecords};
use crate::container::{EngineImage, full_reference};

/// The images that the deployments of a cluster need: their references, each with the name of a deployment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NeededImages {
    /// Those of replicas and of the newest versions. Every node keeps the ones that it has.
    pub kept: BTreeMap<String, String>,
    /// Those of all stored revisions. A node keeps the ones that perhaps no registry has.
    pub restorable: BTreeMap<String, String>,
}

impl NeededImages {
    /// Returns the images by their references in full.
    pub(crate) fn in_full(self) -> Self {
        let in_full = |images: BTreeMap<String, String>| -> BTreeMap<String, String> {
            images.into_iter().map(|(name, user)| (full_reference(&name), user)).collect()
        };
        Self { kept: in_full(self.kept), restorable: in_full(self.restorable) }
    }
}

/// Times for which images stay although nothing needs them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ImageLifetimes {
    /// For an image that a registry has, or that has no name any more.
    pub(crate) replaceable: Duration,
    /// For one that may exist nowhere else.
    pub(crate) irreplaceable: Duration,
}

/// The reason why an image stays, or the time since which there is none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ImageUse {
    /// This deployment needs it.
    Deployment(String),
    /// A rollback of this deployment may need it, and perhaps no registry has it.
    Rollback(String),
    /// This container was created from it. It may belong to another program.
    Container(String),
    /// This node has neither fetched nor received it.
    NotFetched,
    /// A client has sent it, and no deployment has used it yet.
    Unused,
    /// It has this name, by which the node has not got it.
    OtherName(String),
    /// Nothing needs it.
    Unneeded {
        /// Time since which nothing has needed it.
        since: Timestamp,
        /// True if it may exist nowhere else, and a deployment could use it again.
        is_irreplaceable: bool,
    },
}

impl fmt::Display for ImageUse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Deployment(name) => write!(f, "deployment {name} needs it"),
            Self::Rollback(name) => {
                write!(
                    f,
                    "a rollback of deployment {name} may need it, and no registry is known for it"
                )
            }
            Self::Container(name) => write!(f, "container {name} was created from it"),
            Self::NotFetched => f.write_str("JACO did not fetch it"),
            Self::Unused => f.write_str("it was sent, and no deployment has used it yet"),
            Self::OtherName(name) => write!(f, "JACO did not fetch it as {name}"),
            Self::Unneeded { since, is_irreplaceable } => {
                let origin =
                    if *is_irreplaceable { ", and no registry is known for it" } else { "" };
                write!(f, "nothing has needed it since {since}{origin}")
            }
        }
    }
}

/// Records the image that the engine has got with this name. One that it had `before` may belong to another program, and
/// is only recorded if this node has got it earlier.
pub(crate) fn record(
    records: &mut ImageRecords,
    name: &str,
    origin: ImageOrigin,
    before: &[EngineImage],
    now: Vec<EngineImage>,
) {
    let name = full_reference(name);
    let mut now = now.into_iter();
    let Some(found) = now.find(|image| image.references().any(|reference| reference == name))
    else {
        return;
    };
    let is_new = before.iter().all(|earlier| earlier.id != found.id);
    if is_new || records.contains_key(&found.id) {
        let record = records.entry(found.id).or_default();
        if origin == ImageOrigin::Registry {
            // Another node may ask for the same image by its digest.
            let repository = RegistryPath::of_image(&name);
            let digests =
                found.digests.iter().filter(|digest| RegistryPath::of_image(digest) == repository);
            record.names.extend(digests.map(|digest| full_reference(digest)));
        }
        record.names.insert(name);
        record.origin = record.origin.max(origin);
        record.unneeded_since = None;
    }
}

/// Finds the use of each image. Records which images deployments have used and since when nothing needs the others, and
/// forgets those that the engine no longer has. `needed` has references in full.
pub(crate) fn review(
    images: Vec<EngineImage>,
    records: &mut ImageRecords,
    needed: &NeededImages,
    now: Timestamp,
) -> Vec<(EngineImage, ImageUse)> {
    records.retain(|id, _| images.iter().any(|image| image.id == *id));
    let reviewed = images.into_iter().map(|image| {
        let Some(record) = records.get_mut(&image.id) else {
            let user = find_user(&image, ImageOrigin::Registry, needed);
            return (image, user.unwrap_or(ImageUse::NotFetched));
        };
        let image_use = match find_reason(&image, record, needed) {
            Some(reason) => {
                record.unneeded_since = None;
                if matches!(reason, ImageUse::Deployment(_) | ImageUse::Rollback(_)) {
                    record.origin = record.origin.min(ImageOrigin::Sent);
                }
                reason
            }
            None => ImageUse::Unneeded {
                since: *record.unneeded_since.get_or_insert(now),
                // Without a tag, no deployment can name it.
                is_irreplaceable: record.origin != ImageOrigin::Registry && !image.tags.is_empty(),
            },
        };
        (image, image_use)
    });
    reviewed.collect()
}

/// Returns the reason why an image stays that this node has fetched or received. `None` if nothing needs it.
pub(crate) fn find_reason(
    image: &EngineImage,
    record: &FetchedImage,
    needed: &NeededImages,
) -> Option<ImageUse> {
    let is_unused = record.origin == ImageOrigin::Client && !image.tags.is_empty();
    find_user(image, record.origin, needed)
        .or_else(|| is_unused.then_some(ImageUse::Unused))
        .or_else(|| find_other_name(image, record).map(|name| ImageUse::OtherName(name.clone())))
}

/// Returns a deployment or container that needs an image of this origin.
fn find_user(image: &EngineImage, origin: ImageOrigin, needed: &NeededImages) -> Option<ImageUse> {
    let find = |images: &BTreeMap<String, String>| {
        image.references().find_map(|reference| images.get(&reference).cloned())
    };
    if let Some(deployment) = find(&needed.kept) {
        return Some(ImageUse::Deployment(deployment));
    }
    if origin != ImageOrigin::Registry
        && let Some(deployment) = find(&needed.restorable)
    {
        return Some(ImageUse::Rollback(deployment));
    }
    image.containers.first().map(|container| ImageUse::Container(container.clone()))
}

/// Returns a tag of the image by which this node has not got it.
fn find_other_name<'a>(image: &'a EngineImage, record: &FetchedImage) -> Option<&'a String> {
    image.tags.iter().find(|tag| !record.names.contains(&full_reference(tag)))
}

/// Returns the images whose time without need is over, the oldest ones first. Those that may exist nowhere else come last.
pub(crate) fn find_unneeded(
    reviewed: Vec<(EngineImage, ImageUse)>,
    lifetimes: ImageLifetimes,
    now: Timestamp,
) -> Vec<EngineImage> {
    let unneeded = reviewed.into_iter().filter_map(|(image, image_use)| {
        let ImageUse::Unneeded { since, is_irreplaceable } = image_use else { return None };
        let lifetime =
            if is_irreplaceable { lifetimes.irreplaceable } else { lifetimes.replaceable };
        (now.since(since) >= lifetime).then_some(((is_irreplaceable, since), image))
    });
    let mut unneeded: Vec<_> = unneeded.collect();
    unneeded.sort_by_key(|(order, _)| *order);
    unneeded.into_iter().map(|(_, image)| image).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    fn image(id: &str, tags: &[&str]) -> EngineImage {
        let tags = tags.iter().map(|tag| (*tag).to_owned()).collect();
        EngineImage { id: id.to_owned(), tags, ..EngineImage::default() }
    }

    fn fetched(records: &[(&str, &[&str])]) -> ImageRecords {
        let names = |names: &[&str]| names.iter().map(|name| full_reference(name)).collect();
        let record = |all: &[&str]| FetchedImage { names: names(all), ..FetchedImage::default() };
        records.iter().map(|(id, names)| ((*id).to_owned(), record(names))).collect()
    }

    /// Returns the use of an image that a registry has.
    fn unneeded(since: Timestamp) -> ImageUse {
        ImageUse::Unneeded { since, is_irreplaceable: false }
    }

    fn needed(references: &[&str]) -> NeededImages {
        let kept = references.iter().map(|name| ((*name).to_owned(), "shop".to_owned()));
        NeededImages { kept: kept.collect(), ..NeededImages::default() }.in_full()
    }

    #[test]
    fn only_a_fetched_image_that_nothing_needs_is_removed() {
        let mut records = fetched(&[
            ("old", &["web:1"]),
            ("moved", &["web:latest"]),
            ("kept", &["web:2"]),
            ("theirs", &["db:1"]),
            ("tagged", &["api:1"]),
            ("gone", &["api:0"]),
        ]);
        let theirs =
            EngineImage { containers: vec!["cron-job".to_owned()], ..image("theirs", &["db:1"]) };
        let images = vec![
            image("old", &["web:1"]),
            // Its name belongs to a newer image now.
            image("moved", &[]),
            image("kept", &["web:2"]),
            theirs,
            image("tagged", &["api:1", "backup:api"]),
            image("built", &["web:1-test"]),
        ];
        let at = Timestamp(HOUR);
        let reviewed = review(images, &mut records, &needed(&["docker.io/library/web:2"]), at);
        let uses: Vec<_> = reviewed.iter().map(|(image, found)| (&*image.id, found)).collect();
        assert_eq!(
            uses,
            [
                ("old", &unneeded(at)),
                ("moved", &unneeded(at)),
                ("kept", &ImageUse::Deployment("shop".to_owned())),
                ("theirs", &ImageUse::Container("cron-job".to_owned())),
                ("tagged", &ImageUse::OtherName("backup:api".to_owned())),
                ("built", &ImageUse::NotFetched),
            ]
        );
        assert!(!records.contains_key("gone"), "the engine does not have it any more");
    }

    #[test]
    fn the_time_without_need_begins_again_after_each_need() {
        let mut records = fetched(&[("a", &["web:1"]), ("b", &["web:2"])]);
        let images = || vec![image("a", &["web:1"]), image("b", &["web:2"])];
        let mut due = |references: &[&str], hour: u64, time: u64| -> Vec<String> {
            let now = Timestamp(hour * HOUR);
            let reviewed = review(images(), &mut records, &needed(references), now);
            let time = Duration::from_millis(time * HOUR);
            let lifetimes = ImageLifetimes { replaceable: time, irreplaceable: Duration::MAX };
            let due = find_unneeded(reviewed, lifetimes, now);
            due.into_iter().map(|image| image.id).collect()
        };
        assert_eq!(due(&["web:1"], 0, 24), [""; 0]);
        assert_eq!(due(&["web:2"], 1, 24), [""; 0], "a rollback may need it soon");
        assert_eq!(due(&[], 20, 0), ["a", "b"], "the oldest first");
        assert_eq!(due(&[], 25, 24), ["a"]);
    }

    #[test]
    fn an_image_without_a_registry_stays_longer_and_goes_last() {
        let mut records = fetched(&[("pulled", &["db:1"]), ("sent", &["web:1"]), ("moved", &[])]);
        for id in ["sent", "moved"] {
            records.get_mut(id).unwrap().origin = ImageOrigin::Sent;
        }
        let images =
            || vec![image("sent", &["web:1"]), image("moved", &[]), image("pulled", &["db:1"])];
        // Nothing has needed the sent image for an hour more than the pulled one.
        review(images(), &mut records, &needed(&["db:1"]), Timestamp(0));
        let hours = |hours: u64| Duration::from_millis(hours * HOUR);
        let lifetimes = ImageLifetimes { replaceable: hours(2), irreplaceable: hours(4) };
        let mut due = |hour: u64| -> Vec<String> {
            let now = Timestamp(hour * HOUR);
            let due =
                find_unneeded(review(images(), &mut records, &needed(&[]), now), lifetimes, now);
            due.into_iter().map(|image| image.id).collect()
        };
        assert_eq!(due(1), [""; 0]);
        assert_eq!(due(3), ["moved", "pulled"], "nothing can name the first one any more");
        assert_eq!(due(4), ["moved", "pulled", "sent"]);
    }

    #[test]
    fn an_image_without_a_registry_stays_until_no_rollback_can_need_it() {
        let at = Timestamp(HOUR);
        let irreplaceable = || ImageUse::Unneeded { since: at, is_irreplaceable: true };
        let rollback = || ImageUse::Rollback("shop".to_owned());
        let restorable = NeededImages { restorable: needed(&["web:1"]).kept, ..needed(&[]) };
        for (origin, before_use, while_restorable, after_use) in [
            (ImageOrigin::Registry, unneeded(at), unneeded(at), unneeded(at)),
            (ImageOrigin::Cluster, irreplaceable(), rollback(), irreplaceable()),
            (ImageOrigin::Client, ImageUse::Unused, rollback(), irreplaceable()),
        ] {
            let mut records = ImageRecords::new();
            record(&mut records, "web:1", origin, &[], vec![image("a", &["web:1"])]);
            let mut find = |needed: &NeededImages| {
                review(vec![image("a", &["web:1"])], &mut records, needed, at).remove(0).1
            };
            assert_eq!(find(&needed(&[])), before_use, "{origin:?}");
            assert_eq!(find(&needed(&["web:1"])), ImageUse::Deployment("shop".to_owned()));
            assert_eq!(find(&restorable), while_restorable, "{origin:?}");
            assert_eq!(find(&needed(&[])), after_use, "{origin:?}");
        }
        // Another image has got the name of one that was never used.
        let mut records = ImageRecords::new();
        record(&mut records, "web:1", ImageOrigin::Client, &[], vec![image("a", &["web:1"])]);
        let reviewed = review(vec![image("a", &[])], &mut records, &needed(&[]), at);
        assert_eq!(reviewed[0].1, unneeded(at));
    }

    #[test]
    fn an_image_that_was_there_before_is_not_recorded_and_a_digest_may_be_a_tag() {
        let digest = "0f".repeat(32);
        let name = format!("web:1@sha256:{digest}");
        let loaded = || vec![image("a", &[format!("web:sha256-{digest}").as_str()])];
        let mut records = ImageRecords::new();
        record(&mut records, &name, ImageOrigin::Cluster, &loaded(), loaded());
        assert!(records.is_empty());
        record(&mut records, &name, ImageOrigin::Cluster, &[], loaded());
        record(&mut records, &name, ImageOrigin::Registry, &loaded(), loaded());
        assert_eq!(records["a"].origin, ImageOrigin::Cluster);
        for (references, expected) in [
            (vec![name.as_str()], ImageUse::Deployment("shop".to_owned())),
            (Vec::new(), ImageUse::Unneeded { since: Timestamp(0), is_irreplaceable: true }),
        ] {
            let reviewed = review(loaded(), &mut records, &needed(&references), Timestamp(0));
            assert_eq!(reviewed[0].1, expected);
        }
    }

    #[test]
    fn an_image_that_was_pulled_by_its_tag_is_also_known_by_its_digest() {
        let digests = ["web@sha256:00", "shop.web@sha256:00"].map(str::to_owned).to_vec();
        let pulled = || vec![EngineImage { digests: digests.clone(), ..image("a", &["web:1"]) }];
        for (origin, expected) in [
            (ImageOrigin::Registry, &["web:1", "web@sha256:00"][..]),
            (ImageOrigin::Client, &["web:1"][..]),
        ] {
            let mut records = ImageRecords::new();
            record(&mut records, "web:1", origin, &[], pulled());
            let names: Vec<String> = records["a"].names.iter().cloned().collect();
            let expected: Vec<String> = expected.iter().map(|name| full_reference(name)).collect();
            assert_eq!(names, expected);
        }
    }
}
