//! Replaces the tags in a manifest by the builds that they stand for, so that all replicas of a service run the same one.
//!
//! In: a manifest, the one in force, and what the registries say about the tags. Out: references with a digest, such as
//! `app:1@sha256:9f86…`, in the containers. People still see `app:1`. A service that would only get a digest keeps its
//! containers: they are replaced when the tag has moved. An image that only the nodes have has no digest, and gets a second tag
//! instead, such as `app:1.jaco-9f86d081884c`.

use std::collections::{BTreeMap, BTreeSet};

use jaco_manifest::Diagnostic;
use jaco_model::model::{
    ContainerSpec, DeploymentDefinition, MountSource, NodeId, PullPolicy, Replica,
};
use jaco_state::{seal::Keyring, state::State};

use super::builds::{NodeBuild, has_content_tag, unpin};
use crate::admission::{AdmittedManifest, apply::seal_containers};

/// An image by the tag that a compose file names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TaggedImage {
    /// Reference without a digest, as in the compose file.
    pub(crate) name: String,
    /// Platform on which it must run; absent means that of the node.
    pub(crate) platform: Option<String>,
    /// True if no registry may be asked.
    pub(crate) is_local: bool,
}

impl TaggedImage {
    fn new(name: &str, spec: &ContainerSpec) -> Self {
        let is_local = spec.pull_policy == PullPolicy::Never;
        Self { name: name.to_owned(), platform: spec.platform.clone(), is_local }
    }
}

/// How the services in force refer to the image of a tag.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct TagUse {
    /// The digests that some have. If there are any, the image comes from a registry.
    pub(crate) digests: BTreeSet<String>,
    /// True if one has only the tag.
    pub(crate) without_digest: bool,
    /// True if one has the second tag of a build of the nodes.
    pub(crate) has_pinned_build: bool,
}

/// The build that a tag stands for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum TagMeaning {
    /// That of the nodes. No registry is known for it, so it has no digest that all engines understand.
    OnNodes,
    /// A build of the nodes that can be pinned.
    Build(NodeBuild),
    /// That of the registry.
    InRegistry {
        /// Its digest, `sha256:…`.
        digest: String,
        /// The nodes that have another build of the registry under this tag.
        outdated: BTreeSet<NodeId>,
    },
    /// The registry has not returned a digest. Contains its error message, unless it was not asked.
    Unknown(Option<String>),
}

/// The meanings of tags. Those of all others are unknown.
pub(crate) type TagMeanings = BTreeMap<TaggedImage, TagMeaning>;

/// The references that containers have for tags: with a digest, or the tag itself.
type References = BTreeMap<TaggedImage, BTreeSet<String>>;

/// Returns the references of the images that a container needs: its own, then those it mounts.
pub(crate) fn image_names(spec: &ContainerSpec) -> impl Iterator<Item = &str> {
    let mounted = spec.mounts.iter().filter_map(|mount| match &mount.source {
        MountSource::Image { name, .. } => Some(name.as_str()),
        _ => None,
    });
    std::iter::once(spec.image.as_str()).chain(mounted)
}

/// Returns the images of a container whose tags have to be looked up once. With a policy that pulls again, the nodes
/// follow the tag themselves.
fn tags_of(spec: &ContainerSpec) -> Vec<TaggedImage> {
    let can_move = |name: &&str| match spec.pull_policy {
        PullPolicy::Missing => true,
        PullPolicy::Never => !has_content_tag(name),
        PullPolicy::Always | PullPolicy::Refresh(_) => false,
    };
    let names = image_names(spec).filter(|name| unpin(name) == *name).filter(can_move);
    names.map(|name| TaggedImage::new(name, spec)).collect()
}

/// Returns the references of containers that are in force.
fn references<'a>(specs: impl IntoIterator<Item = &'a ContainerSpec>) -> References {
    let mut references = References::new();
    for spec in specs {
        for reference in image_names(spec) {
            let image = TaggedImage::new(unpin(reference), spec);
            references.entry(image).or_default().insert(reference.to_owned());
        }
    }
    references
}

/// Returns the references of all services of a deployment.
fn all_references(in_force: Option<&DeploymentDefinition>) -> References {
    let services = in_force.into_iter().flat_map(|document| document.services.values());
    references(services.map(|(_, spec)| spec))
}

/// Returns the pinned reference that a tag has.
fn pinned<'a>(references: &'a References, image: &TaggedImage) -> Option<&'a String> {
    references.get(image)?.iter().find(|reference| **reference != image.name)
}

/// Replaces the tags of a container by other references.
fn with_references(
    spec: &ContainerSpec,
    reference: impl Fn(&TaggedImage) -> String,
) -> ContainerSpec {
    let tags = tags_of(spec).into_iter();
    let replaced: BTreeMap<String, String> =
        tags.map(|image| (image.name.clone(), reference(&image))).collect();
    let mut spec = spec.clone();
    let mounted = spec.mounts.iter_mut().filter_map(|mount| match &mut mount.source {
        MountSource::Image { name, .. } => Some(name),
        _ => None,
    });
    for name in mounted.chain([&mut spec.image]) {
        if let Some(reference) = replaced.get(name.as_str()) {
            name.clone_from(reference);
        }
    }
    spec
}

impl AdmittedManifest {
    /// Returns the images whose tags have to be looked up, and how the services in force refer to them.
    pub(crate) fn tagged_images(
        &self,
        in_force: Option<&DeploymentDefinition>,
    ) -> BTreeMap<TaggedImage, TagUse> {
        let known = all_references(in_force);
        let images = self.document.services.values().flat_map(|(_, spec)| tags_of(spec));
        // A commit restarts only what it changes, so the tags that it keeps also keep their builds.
        let images = images.filter(|image| !(self.is_unattended() && known.contains_key(image)));
        let with_use = images.map(|image| {
            let references = known.get(&image).cloned().unwrap_or_default();
            let digests =
                references.iter().filter_map(|reference| Some(reference.split_once('@')?.1));
            let tag_use = TagUse {
                digests: digests.map(str::to_owned).collect(),
                without_digest: references.contains(&image.name),
                has_pinned_build: references
                    .iter()
                    .any(|reference| *reference != image.name && !reference.contains('@')),
            };
            (image, tag_use)
        });
        with_use.collect()
    }

    /// Returns whether a container needs an image.
    pub(crate) fn uses_image(&self, reference: &str) -> bool {
        let mut specs = self.document.services.values();
        specs.any(|(_, spec)| image_names(spec).any(|name| name == reference))
    }

    /// Gives the containers the builds that their tags stand for. If that is unknown, the digest in force stays.
    pub(crate) fn pin_images(
        &mut self,
        state: &State,
        keyring: &Keyring,
        in_force: Option<&DeploymentDefinition>,
        tags: &TagMeanings,
    ) {
        let known = all_references(in_force);
        for (name, (_, spec)) in &mut self.document.services {
            let before = in_force.and_then(|document| document.services.get(name));
            let own = references(before.map(|(_, spec)| spec));
            let replicas = state.replicas_of_service(&self.document.deployment, name);
            let replicas: Vec<&Replica> = replicas.map(|replica| &**replica).collect();
            let moved = tags_of(spec).into_iter().filter(|image| {
                let Some(now) = tags.get(image) else { return false };
                own.get(image)
                    .into_iter()
                    .flatten()
                    .any(|old| has_moved(state, old, now, &replicas))
            });
            let moved: BTreeSet<String> = moved.map(|image| image.name).collect();
            let unchanged = with_references(spec, |image| {
                let before = own.get(image).and_then(BTreeSet::first);
                before.unwrap_or(&image.name).clone()
            });
            let planned = state.active_service(&self.document.deployment, name);
            if moved.is_empty() && planned.is_some_and(|old| unchanged.is_stored_as(old.container))
            {
                *spec = unchanged;
                continue;
            }
            *spec = with_references(spec, |image| match tags.get(image) {
                Some(TagMeaning::InRegistry { digest, .. }) => format!("{}@{digest}", image.name),
                // An image that JACO has not received gets no second tag before its first one moves.
                Some(TagMeaning::Build(build))
                    if build.is_sent
                        || moved.contains(&image.name)
                        || pinned(&known, image).is_some() =>
                {
                    build.reference.clone()
                }
                Some(TagMeaning::OnNodes | TagMeaning::Build(_)) => image.name.clone(),
                // Another service may have an older digest, which the compose file names.
                Some(TagMeaning::Unknown(_)) | None => pinned(&own, image)
                    .or_else(|| pinned(&known, image))
                    .unwrap_or(&image.name)
                    .clone(),
            });
            if !moved.is_empty() {
                self.moved_images.insert(name.clone(), moved);
            }
        }
        self.warnings.extend(tags.iter().filter_map(|(image, meaning)| {
            let TagMeaning::Unknown(Some(reason)) = meaning else { return None };
            let (consequence, hint) = match pinned(&known, image) {
                Some(_) => (
                    "keeping the current digest",
                    "apply the manifest again when the registry is reachable",
                ),
                None => (
                    "the nodes fetch it by its tag",
                    "check the name of the image; `jaco status` shows if the nodes can fetch it",
                ),
            };
            let name = &image.name;
            let message = format!("cannot resolve {name} to a digest: {reason}; {consequence}");
            let warning = Diagnostic::of_cluster(message, Some(hint.to_owned()));
            Some(if pinned(&known, image).is_some() {
                warning
            } else {
                warning.with_missing_image(name)
            })
        }));
        (self.command.services, self.command.documents) =
            seal_containers(state, keyring, &mut self.document);
    }
}

/// Returns whether a tag stands for a different build than the current reference of these replicas.
fn has_moved(state: &State, before: &str, now: &TagMeaning, replicas: &[&Replica]) -> bool {
    match (before.split_once('@'), now) {
        (_, TagMeaning::Build(build)) if unpin(before) != before => before != build.reference,
        (_, TagMeaning::Build(build)) => {
            replicas.iter().any(|replica| build.is_new_to(state, replica))
        }
        (None, TagMeaning::InRegistry { .. }) if unpin(before) != before => true,
        (Some((_, before)), TagMeaning::InRegistry { digest, .. }) => before != digest,
        (None, TagMeaning::InRegistry { outdated, .. }) => {
            replicas.iter().any(|replica| outdated.contains(&replica.node))
        }
        // A client has sent another image with this name.
        (Some(_), TagMeaning::OnNodes) => true,
        (None, TagMeaning::OnNodes) | (_, TagMeaning::Unknown(_)) => false,
    }
}

#[cfg(test)]
mod tests {
    use jaco_manifest::Source;
    use jaco_model::model::Span;
    use jaco_raft::testing::world::{World, name};
    use jaco_state::command::{Command, RestartDeployment};

    use super::*;
    use crate::admission::{
        admit_manifest, describe_effects, open_definition,
        tests::{deployer, world},
    };

    const TAG: &str = "app:latest";
    const WEB: &str = "web: {image: 'app:latest'}";

    /// A cluster with the deployment `shop`.
    struct Shop {
        world: World,
        keyring: Keyring,
    }

    /// The result of an apply.
    #[derive(Debug)]
    struct Applied {
        /// The images in the containers, by the names of their services.
        images: Vec<String>,
        /// The effect on the service `web`.
        effect: String,
        warnings: String,
    }

    impl Shop {
        fn new() -> Self {
            Self { world: world(&["a"]), keyring: Keyring::ephemeral() }
        }

        fn in_force(&self) -> Option<DeploymentDefinition> {
            let state = self.world.state();
            let shop = name("shop");
            let revision = state.active_revision(&shop)?;
            Some(open_definition(state, &self.keyring, &shop, revision).unwrap())
        }

        fn admit(&self, services: &str) -> AdmittedManifest {
            let source = |text: String| Source { name: "file".to_owned(), text };
            let jaco = source("deployment: shop\n".to_owned());
            let compose = source(format!("services: {{{services}}}\n"));
            admit_manifest(self.world.state(), &deployer(), &self.keyring, &jaco, &compose).unwrap()
        }

        /// Applies services while the tag has this meaning.
        fn apply(&mut self, services: &str, meaning: TagMeaning) -> Applied {
            let mut admitted = self.admit(services);
            let in_force = self.in_force();
            let image = TaggedImage { name: TAG.to_owned(), platform: None, is_local: false };
            let tags = TagMeanings::from([(image, meaning)]);
            admitted.pin_images(self.world.state(), &self.keyring, in_force.as_ref(), &tags);
            let mut differences = Vec::new();
            describe_effects(self.world.state(), &admitted, &mut differences);
            let web = differences.into_iter().find(|found| found.subject == "service web");
            let warnings: Vec<String> =
                admitted.warnings.iter().map(|warning| warning.message.clone()).collect();
            self.world.command(admitted.into_command());
            self.world.settle(&[]);
            // The rollout watches the new replica.
            self.world.pass_time(Span::secs(10));
            self.world.settle(&[]);
            let services = self.in_force().unwrap().services;
            Applied {
                images: services.into_values().map(|(_, spec)| spec.image).collect(),
                effect: web.and_then(|found| found.effect).unwrap_or_default(),
                warnings: warnings.join("\n"),
            }
        }
    }

    fn at_registry(digest: &str) -> TagMeaning {
        TagMeaning::InRegistry { digest: digest.to_owned(), outdated: BTreeSet::new() }
    }

    #[test]
    fn a_service_gets_the_build_of_its_tag_and_another_one_only_when_that_has_moved() {
        let mut shop = Shop::new();
        let first = shop.apply(WEB, at_registry("sha256:01"));
        assert_eq!(first.images, ["app:latest@sha256:01"]);
        assert_eq!(shop.apply(WEB, at_registry("sha256:01")).effect, "");
        let moved = shop.apply(WEB, at_registry("sha256:02"));
        assert_eq!(moved.images, ["app:latest@sha256:02"]);
        assert!(moved.effect.starts_with("app:latest moved, 1 replica replaced"), "{moved:?}");
        // A client sends an image with this name.
        let sent = shop.apply(WEB, TagMeaning::OnNodes);
        assert_eq!(sent.images, [TAG]);
        assert!(sent.effect.starts_with("app:latest moved, 1 replica replaced"), "{sent:?}");
        assert_eq!(shop.apply(WEB, TagMeaning::OnNodes).effect, "");
    }

    #[test]
    fn a_container_without_a_digest_stays_until_its_tag_has_moved_or_something_else_changes() {
        let mut shop = Shop::new();
        let node = shop.world.state().nodes().next().unwrap().id;
        assert_eq!(shop.apply(WEB, TagMeaning::Unknown(None)).images, [TAG]);
        let same = shop.apply(WEB, at_registry("sha256:01"));
        assert_eq!((same.images, same.effect.as_str()), (vec![TAG.to_owned()], ""));
        let digest = "sha256:02".to_owned();
        let meaning = TagMeaning::InRegistry { digest, outdated: [node].into() };
        let moved = shop.apply(WEB, meaning);
        assert_eq!(moved.images, ["app:latest@sha256:02"]);
        assert!(moved.effect.starts_with("app:latest moved, "), "{moved:?}");

        let mut shop = Shop::new();
        shop.apply(WEB, TagMeaning::Unknown(None));
        let edited = "web: {image: 'app:latest', user: bob}";
        let changed = shop.apply(edited, at_registry("sha256:01"));
        assert_eq!(changed.images, ["app:latest@sha256:01"]);
        assert!(changed.effect.starts_with("1 replica replaced"), "{changed:?}");
    }

    #[test]
    fn a_build_that_was_sent_after_the_apply_is_pinned_even_if_the_replica_is_newer() {
        for is_sent_later in [false, true] {
            let mut shop = Shop::new();
            let before_apply = shop.world.now();
            shop.apply(WEB, TagMeaning::OnNodes);
            let sent_at = if is_sent_later { shop.world.now() } else { before_apply };

            shop.world.pass_time(Span::secs(1));
            let restart = RestartDeployment { deployment: name("shop"), services: [].into() };
            shop.world.command(Command::RestartDeployment(restart));
            for _ in 0..2 {
                shop.world.settle(&[]);
                shop.world.pass_time(Span::secs(10));
            }
            shop.world.settle(&[]);

            let reference = format!("{TAG}.jaco-9f86d081884c");
            let build = NodeBuild {
                reference: reference.clone(),
                created: None,
                platform: "linux/amd64".to_owned(),
                is_sent: true,
                sent_at: Some(sent_at),
                holders: BTreeMap::new(),
            };
            let expected = if is_sent_later { &reference } else { TAG };
            assert_eq!(shop.apply(WEB, TagMeaning::Build(build)).images, [expected]);
        }
    }

    #[test]
    fn without_the_registry_the_known_build_stays_and_that_is_told() {
        let mut shop = Shop::new();
        shop.apply(WEB, at_registry("sha256:01"));
        let silent = || TagMeaning::Unknown(Some("no route to host".to_owned()));
        let same = shop.apply(WEB, silent());
        assert_eq!(same.effect, "");
        let expected =
            "cannot resolve app:latest to a digest: no route to host; keeping the current digest";
        assert!(same.warnings.ends_with(expected), "{same:?}");
        // A new service with the image runs the same build.
        let both = shop.apply(&format!("{WEB}, worker: {{image: '{TAG}', user: bob}}"), silent());
        assert_eq!(both.images, ["app:latest@sha256:01"; 2]);
        // The digest that another service has in the compose file does not count.
        let fixed = "a: {image: 'app:latest@sha256:00'}";
        shop.apply(&format!("{fixed}, {WEB}"), at_registry("sha256:01"));
        let edited = format!("{fixed}, web: {{image: '{TAG}', user: bob}}");
        let images = shop.apply(&edited, silent()).images;
        assert_eq!(images, ["app:latest@sha256:00", "app:latest@sha256:01"]);

        let first = Shop::new().apply(WEB, silent());
        assert_eq!(first.images, [TAG]);
        assert!(first.warnings.ends_with("the nodes fetch it by its tag"), "{first:?}");
    }

    #[test]
    fn only_tags_that_the_nodes_do_not_follow_themselves_are_looked_up() {
        let mut shop = Shop::new();
        let services = "a: {image: 'a:1', pull_policy: always}, b: {image: 'b:1', pull_policy: never}, \
                        c: {image: 'c:1@sha256:00'}, d: {image: 'd:1', pull_policy: daily}, \
                        e: {image: 'e', volumes: [{type: image, source: 'docs:1', target: /docs}]}";
        let tags = shop.admit(services).tagged_images(None);
        let names: Vec<_> =
            tags.keys().map(|image| (image.name.as_str(), image.is_local)).collect();
        assert_eq!(names, [("b:1", true), ("docs:1", false), ("e", false)]);

        // Another user makes it another container, which gets the digest.
        for (user, meaning, with_digest) in
            [("ann", TagMeaning::OnNodes, false), ("bob", at_registry("sha256:01"), true)]
        {
            let web = format!("web: {{image: '{TAG}', user: {user}}}");
            shop.apply(&web, meaning);
            let tags = shop.admit(&web).tagged_images(shop.in_force().as_ref());
            let digest = with_digest.then(|| "sha256:01".to_owned());
            let digests = digest.into_iter().collect();
            let expected = TagUse { digests, without_digest: !with_digest, ..TagUse::default() };
            assert_eq!(tags.into_values().collect::<Vec<_>>(), [expected]);
        }
    }
}
