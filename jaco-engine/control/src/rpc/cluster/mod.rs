//! `jaco.v1.Cluster`.

pub(super) mod leader;
pub(super) mod rekey;

use std::{path::PathBuf, sync::Arc, time::Duration};

use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode},
    model::{
        BackupTarget, ClusterStatus, EdgeSettings, MemberStatus, Node, PoolStatus, Principal,
        RaftRole, Timestamp,
    },
    pb::{self, cluster_server},
};
use jaco_raft::pki::{self, JoinSecret};
use jaco_state::{
    state::{State, StoredTraefikConfig},
    summary,
};
use tonic::{Request, Response, Status};

use super::{
    Api, Membership, edge::prove_setting, nodes::overview, status::outdated,
    transport::gate::caller,
};
use crate::{
    admission,
    mount_table::{MountTable, PathRestriction},
};

/// Creates and joins clusters, and shows their status and settings.
pub(crate) struct ClusterService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl cluster_server::Cluster for ClusterService {
    async fn init(
        &self,
        request: Request<pb::InitRequest>,
    ) -> Result<Response<pb::InitResponse>, Status> {
        let who = caller(&request)?;
        let name = request.into_inner().token_name;
        let name = if name.is_empty() { "admin" } else { name.as_str() };
        let holder = parse("token_name", name).map_err(ApiError::from)?;
        let created = self.0.founder.found(&who, holder).await?;
        Ok(Response::new(pb::InitResponse {
            cluster_id: created.cluster.to_string(),
            token: created.token.to_string(),
            ca_fingerprint: created.ca_fingerprint,
            ca_pem: created.ca_pem,
            node: self.0.node.to_string(),
            api_addr: created.api_addr,
        }))
    }

    async fn join(
        &self,
        request: Request<pb::JoinRequest>,
    ) -> Result<Response<pb::JoinResponse>, Status> {
        let message = request.into_inner();
        let token = message
            .token
            .parse::<JoinSecret>()
            .map_err(|e| ApiError::new(ErrorCode::JoinTokenInvalid, e.to_string()))?;
        let joined = self.0.founder.join(message.peer, token).await?;
        Ok(Response::new(pb::JoinResponse {
            cluster_id: joined.cluster.to_string(),
            node: joined.node.to_string(),
            node_id: joined.id.0,
        }))
    }

    async fn transfer_leader(
        &self,
        request: Request<pb::TransferLeaderRequest>,
    ) -> Result<Response<pb::TransferLeaderResponse>, Status> {
        let membership = self.0.membership()?;
        let leader = leader::transfer(&membership, &request.into_inner().node).await?;
        Ok(Response::new(pb::TransferLeaderResponse { leader: leader.to_string() }))
    }

    async fn rotate_key(
        &self,
        request: Request<pb::RotateKeyRequest>,
    ) -> Result<Response<pb::RotateKeyResponse>, Status> {
        let who = caller(&request)?;
        let membership = self.0.membership()?;
        let actor = membership.actor(&who);
        let key_id = rekey::rotate(&membership, actor).await?;
        Ok(Response::new(pb::RotateKeyResponse { key_id }))
    }

    async fn status(
        &self,
        _: Request<pb::ClusterStatusRequest>,
    ) -> Result<Response<pb::ClusterStatusResponse>, Status> {
        if let Some(refusal) = self.0.founder.refusal() {
            return Err(refusal.into());
        }
        let mut status = ClusterStatus {
            node: self.0.node.to_string(),
            version: self.0.version.to_owned(),
            ..ClusterStatus::default()
        };
        if let Ok((membership, state)) = self.0.state() {
            let seen = overview::fetch(&membership).await;
            let outdated = outdated::silent_for(&membership).map(|time| (time, self.0.clock.now()));
            describe(&membership, &state, &seen, outdated, &mut status);
        }
        Ok(Response::new(status.into()))
    }

    async fn get_settings(
        &self,
        request: Request<pb::GetSettingsRequest>,
    ) -> Result<Response<pb::GetSettingsResponse>, Status> {
        let (membership, state) = self.0.state()?;
        let mut response = settings(&state);
        if request.get_ref().with_traefik_config {
            response.traefik_config = admission::show_traefik_config(&state, &membership.keyring)?;
        }
        Ok(Response::new(response))
    }

    async fn set_setting(
        &self,
        request: Request<pb::SetSettingRequest>,
    ) -> Result<Response<pb::GetSettingsResponse>, Status> {
        let who = caller(&request)?;
        let (membership, state) = self.0.state()?;
        let message = request.into_inner();
        if message.key == StoredTraefikConfig::KEY {
            return Ok(Response::new(set_traefik_config(&membership, &who, &message.value).await?));
        }

        let command = admission::set(&state, &who, message.key.clone(), message.value.clone())?;
        if message.key.ends_with("backup_target") {
            check_backup_target(&message.key, &message.value).await?;
        }
        if EdgeSettings::KEYS.contains(&message.key.as_str()) {
            // Nothing outside may be touched for a command that the cluster would refuse.
            let state = membership.raft.present().await?;
            membership.rehearse(&who, command.clone(), self.0.clock.now())?;
            Box::pin(prove_setting(&self.0, &state, &message.key, &message.value)).await?;
        }
        membership.submit(&who, "", command).await?;
        Ok(Response::new(settings(&membership.state.newest())))
    }
}

/// Replaces the setting `traefik_config`, and lists the deployments that must be applied again.
async fn set_traefik_config(
    membership: &Membership,
    who: &Principal,
    text: &str,
) -> Result<pb::GetSettingsResponse, ApiError> {
    let command = admission::set_traefik_config(who, &membership.keyring, text)?;
    membership.submit(who, "", command).await?;

    let state = membership.state.newest();
    let outdated_deployments = state.list_with_outdated_routes().map(ToString::to_string).collect();
    Ok(pb::GetSettingsResponse { outdated_deployments, ..settings(&state) })
}

/// Checks that a new value of `backup_target` can keep backups if this node becomes the leader. This is not part of
/// admission, because it reads the mounts of this host.
async fn check_backup_target(key: &str, value: &str) -> Result<(), ApiError> {
    let Ok(BackupTarget::Directory(path)) = value.parse() else { return Ok(()) };
    let directory = PathBuf::from(&path);
    let find = move || MountTable::from_process().find_restriction(&directory);
    let Ok(Some(restriction)) = tokio::task::spawn_blocking(find).await else { return Ok(()) };
    let hint = if restriction == PathRestriction::ReadOnly {
        "choose a directory such as /var/backups/jaco; or, on every node, create this directory, \
         add it to `ReadWritePaths` with `sudo systemctl edit jaco`, and restart the daemon"
    } else {
        "choose a directory such as /var/backups/jaco"
    };
    let message = format!("`{key}` {path} {restriction}");
    Err(ApiError::new(ErrorCode::ValidationFailed, message).with("hint", hint))
}

fn settings(state: &State) -> pb::GetSettingsResponse {
    let entries = state.setting_entries().into_iter();
    pb::GetSettingsResponse {
        settings: entries.map(|(key, value)| (key.to_owned(), value)).collect(),
        ..pb::GetSettingsResponse::default()
    }
}

fn milliseconds(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the reason why this node no longer applies or writes anything. It cannot write that to the state itself.
fn fault(membership: &Membership, node: &Node) -> Option<String> {
    let fault = membership.raft.status().borrow().fault.clone()?;
    (node.id == membership.id).then(|| fault.to_string())
}

fn describe(
    membership: &Membership,
    state: &State,
    known: &overview::MemberViews,
    outdated: Option<(Duration, Timestamp)>,
    status: &mut ClusterStatus,
) {
    let raft = membership.raft.status().borrow().clone();
    status.initialized = true;
    status.cluster_id = Some(membership.cluster);
    status.ca_fingerprint = state.cluster().and_then(|c| pki::fingerprint(&c.ca_pem).ok());
    let leader = raft.leader.filter(|_| outdated.is_none());
    status.leader = leader.and_then(|id| state.node(id)).map(|n| n.name.clone());
    status.term = raft.term;
    status.commit_index = raft.commit;
    status.applied_index = raft.applied;
    let pools = state.pools().map(|(pool, count)| PoolStatus {
        pool: pool.to_string(),
        used: count.used,
        quarantined: count.quarantined,
        free: count.free(),
    });
    status.address_pools = pools.collect();
    let addresses = state.virtual_address_count();
    status.service_pool = Some(PoolStatus {
        pool: state.settings().service_pool.to_string(),
        used: addresses.used,
        // An address can be given to another service as soon as it is no longer needed.
        quarantined: 0,
        free: addresses.free(),
    });
    status.members = state
        .nodes()
        .map(|node| {
            let seen = raft.members.get(&node.id);
            let view = known.get(&node.id);
            let node = &summary::describe_node(state, node);
            let member = match outdated {
                Some((silent_for, now)) => {
                    summary::member(&summary::outdated_node(node, silent_for, now))
                }
                None => summary::member(node),
            };
            let contact = || membership.raft.last_contact(node.id).map(milliseconds);
            MemberStatus {
                reason: fault(membership, node).or(member.reason),
                role: summary::role(seen.map_or(RaftRole::Learner, |m| m.role), outdated.is_some()),
                lag: view.and_then(|v| v.lag).or(seen.and_then(|m| m.lag)),
                last_contact_ms: view.and_then(|v| v.heard_ms).or_else(contact),
                ..member
            }
        })
        .collect();
}
