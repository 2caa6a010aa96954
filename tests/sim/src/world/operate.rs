//! Carries out operations through a node's API, like an operator.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jaco_client::{Client, Error, IssueToken};
use jaco_engine::testing::cluster::host_name;
use jaco_model::{
    error::ErrorCode,
    model::{AuditKind, Availability, DeploymentName, Identity, NodeName, Role},
};
use tokio::time::Instant;

use super::{
    acks::Fact,
    joins::JoinHistory,
    manifest::{manifest, traefik_config},
};
use crate::scenario::{Deployment, Operation};

/// Maximum time for which an operator waits for a response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(25);
/// Maximum time for a refusal of the first attempt. A later attempt may be refused because an earlier one has succeeded.
const FIRST_ATTEMPT_TIME: Duration = Duration::from_secs(1);

/// The clients for an operation.
pub struct Operator {
    /// The client of the node that gets the request.
    pub through: Client,
    /// The name of that node.
    pub node: NodeName,
    /// The client of the node on the host that the operation names, if it runs.
    pub there: Option<Client>,
    /// The number of hosts.
    pub hosts: usize,
    /// The earlier attempts to join.
    pub(super) joins: Arc<JoinHistory>,
    /// The nodes that have not joined since the restore.
    pub former_members: Vec<NodeName>,
    /// True if every apply allows the hazard `volume-shared`.
    pub ignores_hazards: bool,
    /// The recorded volumes that their nodes no longer have.
    pub missing_volumes: Vec<(String, NodeName)>,
}

/// The result of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// It was acknowledged, with the event that the audit log must contain, if any.
    Done(Option<Fact>),
    /// An apply was acknowledged with the warning that a node did not answer.
    DoneWithoutAllNodes,
    /// It had no effect.
    Refused(String),
    /// The result is unknown.
    Failed(String),
}

impl Operator {
    async fn is_last_member(&self, node: &NodeName) -> Result<bool, Error> {
        let nodes = self.through.nodes().await?;
        let mut names = nodes.iter().map(|summary| &summary.node.name);
        Ok(nodes.len() <= 1 || names.all(|name| name == node || self.former_members.contains(name)))
    }

    /// Carries out the operation and returns the result.
    pub async fn perform(self, operation: Operation) -> Answer {
        let began = Instant::now();
        let Ok(result) = tokio::time::timeout(REQUEST_TIMEOUT, self.attempt(operation)).await
        else {
            return Answer::Failed("no answer".to_owned());
        };
        result.unwrap_or_else(|error| match error.code() {
            Some(code) if is_refusal(code, began.elapsed()) => {
                Answer::Refused(code.as_str().to_owned())
            }
            Some(code) => Answer::Failed(code.as_str().to_owned()),
            None => Answer::Failed("connection".to_owned()),
        })
    }

    async fn attempt(&self, operation: Operation) -> Result<Answer, Error> {
        let client = &self.through;
        let fact = match operation {
            Operation::ApplyLayout(d, layout) => return self.apply_layout(d, &layout).await,
            Operation::RemoveVolume(d, source) => return self.remove_volume(d, source).await,
            Operation::AdoptSpare(d, source) => return self.adopt_spare(d, source).await,
            Operation::ForgetMissingVolumes => return self.forget_missing_volumes().await,
            Operation::Apply(..)
            | Operation::Scale(..)
            | Operation::Rollback(_)
            | Operation::Restart(_)
            | Operation::Stop(_)
            | Operation::Start(_)
            | Operation::Delete(..) => self.change(operation).await,
            Operation::Avail(host, requested, forced) => {
                let node = host_name(host);
                match requested {
                    // The last node would take the cluster with it, and there is nothing to repair then.
                    Availability::Leaving if self.is_last_member(&node).await? => {
                        return Ok(Answer::Refused("last node".to_owned()));
                    }
                    Availability::Leaving => client.remove_node(&node, forced).await?,
                    _ => drop(client.set_availability(&node, requested, forced).await?),
                }
                Ok(None)
            }
            Operation::Join(host) => self.join(host).await,
            Operation::Label(host, disk) => {
                let set = BTreeMap::from([("disk".to_owned(), disk.to_string())]);
                client.label_node(&host_name(host), set, Vec::new()).await.map(|_| None)
            }
            Operation::Set(which, number) => self.set(which, number).await,
            Operation::AdmitUser(user) => {
                client.set_setting("traefik_config", &traefik_config(user)).await.map(|_| None)
            }
            Operation::Token(number) => self.issue(number).await,
            Operation::Rotate => {
                let key = client.rotate_key().await?;
                Ok(Some(Fact::new(AuditKind::KeyRotated, [("key", key.to_string())])))
            }
            Operation::Transfer(host) => {
                client.transfer_leader(Some(&host_name(host))).await.map(|_| None)
            }
        };
        fact.map(Answer::Done)
    }

    async fn change(&self, operation: Operation) -> Result<Option<Fact>, Error> {
        let client = &self.through;
        let of = |d: Deployment| -> (DeploymentName, (&'static str, String)) {
            let name = d.name().parse().expect("our names are valid");
            (name, ("deployment", d.name().to_owned()))
        };
        let revision = |n: u64| ("revision", n.to_string());
        Ok(match operation {
            Operation::Apply(d, recipe) => {
                let done = client.apply(manifest(d, &recipe, self.hosts)).await?;
                let fact = Fact::new(AuditKind::Apply, [of(d).1, revision(done.revision)]);
                done.changed.then_some(fact)
            }
            Operation::Scale(d, count) => {
                let counts = BTreeMap::from([("app".parse().expect("a valid name"), count)]);
                let done = client.scale(&of(d).0, &counts).await?;
                let fact = Fact::new(AuditKind::Scale, [of(d).1, revision(done.revision)]);
                done.changed.then_some(fact)
            }
            Operation::Rollback(d) => {
                let allow = [jaco_client::Hazard::VolumeDetached];
                let (done, _) = client.rollback_with_warnings(&of(d).0, None, &allow).await?;
                Some(Fact::new(AuditKind::Rollback, [of(d).1, revision(done.revision)]))
            }
            Operation::Restart(d) => {
                let done = client.restart(&of(d).0, &[]).await?;
                done.changed.then(|| Fact::new(AuditKind::Restart, [of(d).1]))
            }
            Operation::Stop(d) => {
                let done = client.stop(&of(d).0).await?;
                done.changed.then(|| Fact::new(AuditKind::Stop, [of(d).1]))
            }
            Operation::Start(d) => {
                let done = client.start(&of(d).0).await?;
                done.changed.then(|| Fact::new(AuditKind::Start, [of(d).1]))
            }
            Operation::Delete(d, volumes) => {
                client.delete(&of(d).0, volumes).await?;
                None
            }
            _ => None,
        })
    }

    async fn join(&self, host: usize) -> Result<Option<Fact>, Error> {
        let Some(there) = &self.there else { return Ok(None) };
        let issued = self.through.issue_join_token(None).await?;
        let joined = self.joins.join(host, there, &issued).await?;
        let node: NodeName = host_name(host);
        let facts = [("node", node.to_string()), ("number", joined.node_id.to_string())];
        Ok(Some(Fact::new(AuditKind::NodeJoin, facts)))
    }

    async fn set(&self, which: u32, number: u32) -> Result<Option<Fact>, Error> {
        let (key, value) = match which {
            0 => ("revision_retention", (2 + number % 9).to_string()),
            1 => ("node_down_grace", format!("{}s", number % 4)),
            _ => ("voter_replace_after", format!("{}s", 10 + number % 50)),
        };
        self.through.set_setting(key, &value).await.map(|_| None)
    }

    async fn issue(&self, number: u32) -> Result<Option<Fact>, Error> {
        let holder: Identity = format!("holder-{number}").parse().expect("a valid name");
        let request = IssueToken {
            identity: holder.clone(),
            role: Role::Viewer,
            deployments: Vec::new(),
            allow_privileged: false,
            ttl: None,
            rotate: false,
        };
        self.through.issue_token(&request).await?;
        Ok(Some(Fact::new(AuditKind::TokenIssue, [("token", holder.to_string())])))
    }
}

/// Returns whether an error that has arrived after this time means that the operation had no effect.
fn is_refusal(code: ErrorCode, after: Duration) -> bool {
    match code {
        ErrorCode::NoLeader | ErrorCode::QuorumLost | ErrorCode::Internal | ErrorCode::DiskFull => {
            false
        }
        _ => after <= FIRST_ATTEMPT_TIME,
    }
}

/// Returns the host that an operation names.
#[must_use]
pub fn host_of(operation: &Operation) -> Option<usize> {
    match operation {
        Operation::Avail(host, ..)
        | Operation::Join(host)
        | Operation::Label(host, _)
        | Operation::Transfer(host) => Some(*host),
        _ => None,
    }
}
