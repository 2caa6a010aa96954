//! Names every field, variant and required method of the types that programs can construct, match or implement in full,
//! unless another module does. If one of these types grows, this file no longer compiles.

#![allow(dead_code, reason = "most of it only has to compile")]

use std::{collections::BTreeMap, io, ops::Range};

use jaco_api::{
    manifest::{BoundMount, BoundSource, PathProposal},
    model::{AuditKind, PasswordScheme, ResourceKind, ResourceName, ServiceSchedule},
};
use jaco_client::ImageLayers;
use jaco_ingress::route::{AuthEndpoint, PassthroughTarget, RoutePolicies, RoutePolicy};
use jaco_volumes::{PassKind, backup::BackupStore};

pub(crate) fn is_about_access(kind: AuditKind) -> bool {
    match kind {
        AuditKind::Exec
        | AuditKind::TokenIssue
        | AuditKind::TokenRevoke
        | AuditKind::PrivilegedWorkloadAdmitted => true,
        AuditKind::ClusterInit
        | AuditKind::NodeJoin
        | AuditKind::NodeRemove
        | AuditKind::NodeDown
        | AuditKind::NodeUp
        | AuditKind::NodeDrain
        | AuditKind::LeaderElected
        | AuditKind::Apply
        | AuditKind::Rollback
        | AuditKind::Delete
        | AuditKind::Scale
        | AuditKind::Restart
        | AuditKind::Stop
        | AuditKind::Start
        | AuditKind::RegistryCredentialUpsert
        | AuditKind::RegistryCredentialRemove
        | AuditKind::SecretUpsert
        | AuditKind::SecretRemove
        | AuditKind::CertificateIssued
        | AuditKind::CertificateRenewed
        | AuditKind::CertificateFailed
        | AuditKind::CertificateImported
        | AuditKind::CertificateRemoved
        | AuditKind::IsolationRulesetReconciled
        | AuditKind::IsolationUnavailable
        | AuditKind::RolloutCompleted
        | AuditKind::RolloutFailed
        | AuditKind::RolloutInvariantHold
        | AuditKind::RebalanceMoved
        | AuditKind::RebalanceSkipped
        | AuditKind::SubnetAllocated
        | AuditKind::SubnetReleased
        | AuditKind::SubnetPoolLow
        | AuditKind::BackupTaken
        | AuditKind::RestoreCompleted
        | AuditKind::UpgradeSucceeded
        | AuditKind::UpgradeFailed
        | AuditKind::SettingsChanged
        | AuditKind::KeyRotated
        | AuditKind::MeshKeyRotated => false,
    }
}

fn is_weak(scheme: PasswordScheme) -> bool {
    match scheme {
        PasswordScheme::Bcrypt => false,
        PasswordScheme::Apr1 | PasswordScheme::Sha1 => true,
    }
}

fn needs_pause(pass: PassKind) -> bool {
    match pass {
        PassKind::Preliminary => false,
        PassKind::Final => true,
    }
}

fn bind(target: String, proposal: PathProposal) -> Option<BoundMount> {
    let source = match proposal {
        PathProposal::Copy(content) => BoundSource::Copy { content, is_data: false },
        PathProposal::Volume(name) => BoundSource::Volume(name, None),
        PathProposal::Host(node, path) => BoundSource::Host(node, path),
        PathProposal::Stored => return None,
    };
    Some(BoundMount { target, source, volume: None })
}

fn holds_data(source: &BoundSource) -> bool {
    match source {
        BoundSource::Copy { content: _, is_data } => *is_data,
        BoundSource::Volume(_, _) | BoundSource::Host(_, _) => true,
    }
}

fn name_network(name: String) -> ResourceName {
    ResourceName { kind: ResourceKind::Network, name }
}

fn describe_empty_image() -> ImageLayers {
    ImageLayers { config: b"{}".to_vec(), files: BTreeMap::new() }
}

fn build_policies() -> RoutePolicies {
    let mut policy = RoutePolicy::default();
    policy.auth = Some(AuthEndpoint {
        upstreams: Vec::new(),
        path: "/verify".to_owned(),
        copy_headers: Vec::new(),
        except: Vec::new(),
    });
    policy.passthrough = Some(PassthroughTarget {
        upstreams: Vec::new(),
        proxy_header: None,
        redirects_http: false,
    });
    BTreeMap::from([(("shop.test".to_owned(), "/".to_owned()), policy)])
}

fn read_labels(schedule: ServiceSchedule) -> BTreeMap<String, String> {
    let ServiceSchedule {
        image: _,
        replicas: _,
        placement: _,
        constraints: _,
        max_replicas_per_node: _,
        mode: _,
        restart: _,
        update: _,
        rollback: _,
        depends_on: _,
        volumes: _,
        stateful: _,
        files: _,
        networks: _,
        networks_beside: _,
        endpoint: _,
        ports: _,
        platform: _,
        singleton: _,
        reschedule_after: _,
        spread_over: _,
        service_labels,
        reserved_cpu_millis: _,
        reserved_memory_bytes: _,
        cron: _,
        beside: _,
    } = schedule;
    service_labels
}

/// An empty store that cannot be changed.
#[derive(Debug)]
struct EmptyStore;

impl BackupStore for EmptyStore {
    fn list(&self, _directory: &str) -> io::Result<BTreeMap<String, u64>> {
        Ok(BTreeMap::new())
    }

    fn read(&self, _path: &str, _range: Option<Range<u64>>) -> io::Result<Vec<u8>> {
        Err(io::ErrorKind::NotFound.into())
    }

    fn write(&self, _path: &str, _bytes: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn remove(&self, _path: &str) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}
