//! Finds out which builds the tags of a manifest stand for: asks the nodes, and then the registries.
//!
//! A registry is only asked about images that come from one, and about those that no node has. Otherwise, an image that was
//! built here could be replaced by an unrelated one with the same name.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Node, Principal, RegistryPath},
};
use jaco_state::state::State;
use tokio::time::{Instant, timeout_at};

use super::{
    OwnImages,
    held::{self, HeldImage},
    members::{FoundImage, ImageSearch, ask},
};
use crate::{
    admission::{
        TagMeaning, TagMeanings, TagUse, TaggedImage, add_fallback_platforms, permit_unlimited,
    },
    rpc::{Api, Membership},
};

/// Maximum time for all answers together.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(8);
/// The same if perhaps no registry has the image. Hosts without access to the internet wait that long at each apply.
const DOUBTFUL_ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of builds on the nodes about which a registry is asked.
const MAX_CHECKED_BUILDS: usize = 4;

/// Returns the builds that tags stand for. Returns nothing if this node cannot find out.
pub(crate) async fn resolve_tags(
    api: &Api,
    membership: &Membership,
    who: &Principal,
    images: BTreeMap<TaggedImage, TagUse>,
) -> TagMeanings {
    let state = membership.state.newest();
    let own = api.images();
    let Some(own) = own.ok() else {
        return TagMeanings::new();
    };
    let nodes: Vec<Arc<Node>> = state.nodes().cloned().collect();
    let shows_logins = permit_unlimited(who).is_ok();
    let registries =
        Registries { own, shows_logins, began: Instant::now(), state: Arc::clone(&state) };
    let meanings = images.iter().map(|(image, tag_use)| {
        let nodes = nodes.clone();
        let registries = &registries;
        async move {
            let platform = image.platform.as_deref().unwrap_or_default();
            let ImageSearch { found, silent } = ask(api, nodes, &image.name, platform).await;
            let held: Vec<HeldImage> =
                found.into_iter().map(|found| held_image(&image.name, found)).collect();
            // A registry must not replace a build of the nodes whose first tag is gone or out of reach.
            let is_of_nodes = image.is_local || tag_use.has_pinned_build;
            if (held.is_empty() && is_of_nodes)
                || (!silent.is_empty() && held::is_hidden(&held, tag_use))
            {
                return TagMeaning::Unknown(None);
            }
            let meaning = if image.is_local {
                TagMeaning::OnNodes
            } else {
                registries.resolve(&image.name, &held, tag_use).await
            };
            let build = held::describe_build(&image.name, &held);
            build.filter(|_| meaning == TagMeaning::OnNodes).map_or(meaning, TagMeaning::Build)
        }
    });
    let meanings = join_all(meanings).await;
    images.into_keys().zip(meanings).collect()
}

/// Returns the platforms of the builds that tags stand for, and of `built` images, by the references that containers get. Omits unknown ones.
pub(crate) async fn find_platforms(
    api: &Api,
    state: &State,
    tags: &TagMeanings,
    built: BTreeSet<String>,
) -> BTreeMap<String, BTreeSet<String>> {
    let of_built = built.into_iter().map(|name| async move {
        let ImageSearch { found, .. } = ask(api, state.nodes().cloned().collect(), &name, "").await;
        (name, found.into_iter().map(|found| found.image.platform).collect())
    });
    let mut platforms: BTreeMap<_, BTreeSet<_>> = join_all(of_built).await.into_iter().collect();
    for (image, meaning) in tags {
        match (meaning, api.images()) {
            (TagMeaning::InRegistry { digest, .. }, Ok(own)) => {
                let mut listed = own.registry_platforms(digest).await;
                add_fallback_platforms(&mut listed);
                platforms.insert(format!("{}@{digest}", image.name), listed);
            }
            (TagMeaning::Build(build), _) => {
                platforms.insert(build.reference.clone(), [build.platform.clone()].into());
            }
            _ => {}
        }
    }
    platforms.retain(|_, listed| listed.iter().any(|platform| !platform.is_empty()));
    platforms
}

fn held_image(name: &str, found: FoundImage) -> HeldImage {
    let FoundImage { node, image, in_registry, sent, tagged_at } = found;
    let repository = RegistryPath::of_image(name);
    let own = image.digests.iter().filter(|other| RegistryPath::of_image(other) == repository);
    let digests =
        own.filter_map(|reference| Some(reference.split_once('@')?.1.to_owned())).collect();
    let node = node.id;
    let created = image.created;
    let layers = image.layers;
    HeldImage {
        node,
        id: image.id,
        platform: image.platform,
        created,
        layers,
        digests,
        in_registry,
        sent,
        tagged_at,
    }
}

/// The registries, as this node reaches them.
struct Registries {
    own: Arc<dyn OwnImages>,
    /// True if the caller may see the logins of the cluster.
    shows_logins: bool,
    /// Time of the first question to a node.
    began: Instant,
    state: Arc<State>,
}

impl Registries {
    /// Returns the build that a tag stands for. `found` are the images that the nodes have under it.
    async fn resolve(&self, name: &str, found: &[HeldImage], tag_use: &TagUse) -> TagMeaning {
        if let Some(sent) = held::interpret_sent(found, tag_use) {
            return sent;
        }
        let is_from_registry = !tag_use.digests.is_empty() || held::is_from_registry(found);
        if !is_from_registry && held::has_no_digest(found) {
            return TagMeaning::OnNodes;
        }
        let is_doubtful = !is_from_registry && !found.is_empty();
        let timeout = if is_doubtful { DOUBTFUL_ANSWER_TIMEOUT } else { ANSWER_TIMEOUT };
        let deadline = self.began + timeout;
        // Another node may have got a newer answer, so an old one must not replace replicas.
        let remembered =
            self.own.remembered_digest(name).filter(|digest| !self.state.has_tag_left(digest));
        let answer = match remembered.filter(|digest| held::is_in_force(found, tag_use, digest)) {
            Some(digest) => Ok(Some(digest)),
            None => self.find_digest(name, deadline).await,
        };
        let current = match answer {
            Ok(Some(digest)) => digest,
            Ok(None) => return TagMeaning::Unknown(None),
            Err(_) if is_doubtful => return TagMeaning::OnNodes,
            Err(error) => return TagMeaning::Unknown(Some(self.describe(error))),
        };
        let known = if is_from_registry && !tag_use.without_digest {
            BTreeSet::new()
        } else {
            self.find_known(name, found, &current, deadline).await
        };
        held::interpret(found, current, &known, is_from_registry)
    }

    /// Returns those digests of the nodes that the registry also has.
    async fn find_known(
        &self,
        name: &str,
        found: &[HeldImage],
        current: &str,
        deadline: Instant,
    ) -> BTreeSet<String> {
        let digests: BTreeSet<&String> = found.iter().flat_map(|image| &image.digests).collect();
        let others = digests.into_iter().filter(|digest| digest.as_str() != current);
        let answers = others.take(MAX_CHECKED_BUILDS).map(|digest| async move {
            let build = format!("{name}@{digest}");
            let is_known = self.own.remembered_digest(&build).is_some()
                || matches!(self.find_digest(&build, deadline).await, Ok(Some(_)));
            is_known.then(|| digest.clone())
        });
        join_all(answers).await.into_iter().flatten().collect()
    }

    async fn find_digest(&self, name: &str, deadline: Instant) -> Result<Option<String>, ApiError> {
        let answer = timeout_at(deadline, self.own.registry_digest(name)).await;
        answer.unwrap_or_else(|_| {
            let repository = RegistryPath::of_image(name);
            let message = format!("{} did not respond in time", repository.host());
            Err(ApiError::new(ErrorCode::RegistryUnreachable, message))
        })
    }

    /// Returns the words of a registry, and with which login it was asked if the caller may know that.
    fn describe(&self, error: ApiError) -> String {
        match error.details.get("login").filter(|_| self.shows_logins) {
            Some(login) => format!("{} ({login})", error.message),
            None => error.message,
        }
    }
}
