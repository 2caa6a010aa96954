//! Combines the images of all nodes into one list. Pure.

use std::collections::BTreeMap;

use jaco_model::model::{ImageName, ImageSummary, NodeName, StoredImage, Timestamp};

use crate::admission::{VisibleDeployments, unpin};

/// Returns the named images with their nodes, sorted by name, the newest first. A caller that is limited to some deployments
/// gets only their images.
pub(super) fn images(
    found: Vec<(NodeName, Vec<StoredImage>)>,
    visible: &VisibleDeployments,
) -> Vec<ImageSummary> {
    let mut summaries = BTreeMap::<_, ImageSummary>::new();
    for (node, images) in found {
        for image in images {
            for name in
                image.names.iter().map(|name| unpin(name)).filter(|name| is_visible(name, visible))
            {
                // Engines with different image stores have different ids for the same image.
                let age = u64::MAX - image.created.unwrap_or(Timestamp(0)).0;
                let key = (name.to_owned(), image.platform.clone(), age);
                let summary = summaries.entry(key).or_insert_with(|| ImageSummary {
                    name: name.to_owned(),
                    platform: image.platform.clone(),
                    size: image.size,
                    created: image.created,
                    nodes: Vec::new(),
                });
                if summary.nodes.last() != Some(&node) {
                    summary.nodes.push(node.clone());
                }
            }
        }
    }
    summaries.into_values().collect()
}

fn is_visible(name: &str, visible: &VisibleDeployments) -> bool {
    let is_theirs =
        |name: ImageName| name.deployment().is_some_and(|name| visible.includes_part(name));
    visible.includes_all() || name.parse().is_ok_and(is_theirs)
}

#[cfg(test)]
mod tests {
    use jaco_model::model::Principal;

    use super::*;
    use crate::admission::tests::deployer;

    fn image(id: &str, names: &[&str], created: u64) -> StoredImage {
        StoredImage {
            id: id.to_owned(),
            names: names.iter().map(|name| (*name).to_owned()).collect(),
            platform: "linux/amd64".to_owned(),
            created: Some(Timestamp(created)),
            ..StoredImage::default()
        }
    }

    /// Returns each name with its nodes.
    fn listed(who: &Principal) -> Vec<(String, String)> {
        let node = |name: &str| name.parse::<NodeName>().unwrap();
        let found = vec![
            (node("a"), vec![image("1", &["shop.web:1", "web:1"], 5), image("2", &["nginx:1"], 3)]),
            (node("b"), vec![image("other store", &["shop.web:1"], 5), image("3", &[], 1)]),
            (node("c"), vec![image("4", &["shop.web:1"], 9)]),
        ];
        let summaries = images(found, &VisibleDeployments::of(who)).into_iter();
        let nodes = |nodes: Vec<NodeName>| {
            nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
        };
        summaries.map(|summary| (summary.name, nodes(summary.nodes))).collect()
    }

    #[test]
    fn an_image_is_listed_once_with_its_nodes_and_another_one_with_its_name_before_it() {
        let row = |name: &str, nodes: &str| (name.to_owned(), nodes.to_owned());
        let shop = [row("shop.web:1", "c"), row("shop.web:1", "a b")];
        assert_eq!(
            listed(&deployer()),
            [&[row("nginx:1", "a")][..], &shop, &[row("web:1", "a")]].concat()
        );
        let limited = |glob: &str| Principal { deployments: vec![glob.to_owned()], ..deployer() };
        assert_eq!(listed(&limited("shop")), shop);
        assert!(listed(&limited("blog")).is_empty());
    }
}
