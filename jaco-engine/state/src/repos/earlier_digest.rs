//! Recognises a manifest by the digest that 0.1.3 has stored for it.
//!
//! That digest leaves out the rules for updates, requests and anonymous volumes. If it counted as a
//! change, any commit would undo a manual rollback. If it counted as equal, a commit that changes
//! only these rules would be ignored. So they are compared with the applied revision.

use std::{collections::BTreeMap, mem};

use jaco_model::model::{
    AnonymousPolicies, DeploymentDefinition, Digest, ServiceDefinition, ServiceName, UpdateRules,
};

use crate::state::{AppliedCommit, StoredRevision};

/// The rules of a service that the digest leaves out.
#[derive(Debug, Clone, PartialEq, Eq)]
struct OmittedRules {
    updates: UpdateRules,
    ignores_requests: bool,
    anonymous_policies: AnonymousPolicies,
}

impl OmittedRules {
    fn take(service: &mut ServiceDefinition) -> Self {
        Self {
            updates: mem::take(&mut service.updates),
            ignores_requests: mem::take(&mut service.ignores_requests),
            anonymous_policies: mem::take(&mut service.anonymous_policies),
        }
    }
}

/// The digest that 0.1.3 would have stored for a manifest, and the rules that it leaves out.
#[derive(Debug, Clone)]
pub struct EarlierDigest {
    digest: Digest,
    rules: BTreeMap<ServiceName, OmittedRules>,
}

impl EarlierDigest {
    /// Computes it with the keyed `digest` of the repository.
    pub fn new(
        mut document: DeploymentDefinition,
        digest: impl FnOnce(&DeploymentDefinition) -> Digest,
    ) -> Self {
        let services = document.services.iter_mut();
        let rules =
            services.map(|(name, (service, _))| (name.clone(), OmittedRules::take(service)));
        Self { rules: rules.collect(), digest: digest(&document) }
    }

    /// Returns the stored digest if a commit that 0.1.3 has applied had this manifest. `revision` is
    /// absent once it has been pruned, and then only the digest can be compared.
    pub(super) fn recognise(
        &self,
        applied: &AppliedCommit,
        revision: Option<&StoredRevision>,
    ) -> Option<Digest> {
        let mut services = revision.into_iter().flat_map(|revision| &revision.services);
        let has_same_rules = services.all(|(name, service)| {
            self.rules.get(name) == Some(&OmittedRules::take(&mut service.schedule.clone()))
        });
        applied.fingerprint.manifest.filter(|stored| *stored == self.digest && has_same_rules)
    }
}

#[cfg(test)]
mod tests {
    use jaco_model::model::{ContainerSpec, GitCommit};

    use super::*;
    use crate::{
        state::{StackFingerprint, StackKey},
        testing::world::{World, name, service},
    };

    fn describe_web(ignores_requests: bool) -> ServiceDefinition {
        ServiceDefinition { ignores_requests, ..service(1) }
    }

    fn digest_shop(web: ServiceDefinition) -> EarlierDigest {
        let document = DeploymentDefinition {
            deployment: name("shop"),
            services: [(name("web"), (web, ContainerSpec::default()))].into(),
            networks: BTreeMap::new(),
            volumes: BTreeMap::new(),
            routes: Vec::new(),
            acme_email: None,
        };
        EarlierDigest::new(document, |document| Digest::of(format!("{document:?}").as_bytes()))
    }

    #[test]
    fn a_manifest_is_the_applied_one_only_with_the_same_rules() {
        let mut world = World::new(&["a"]);
        world.deploy("shop", &[("web", describe_web(true), "web:1")]);
        let revision = world.state().active_revision(&name("shop")).map(|revision| &**revision);
        let stored = digest_shop(describe_web(true)).digest;
        let applied = AppliedCommit {
            key: StackKey { preview: None, path: "shop".to_owned() },
            commit: GitCommit::new("first", "Ann", "Add the shop"),
            fingerprint: StackFingerprint { inputs: stored, manifest: Some(stored) },
            images: BTreeMap::new(),
            revision: 1,
            has_succeeded: true,
        };

        let recognise = |web| digest_shop(web).recognise(&applied, revision);
        assert_eq!(recognise(describe_web(true)), Some(stored));
        assert_eq!(recognise(describe_web(false)), None);
        assert_eq!(recognise(ServiceDefinition { replicas: 2, ..describe_web(true) }), None);
    }
}
