//! The main gRPC services of the fake cluster.

use std::collections::BTreeMap;

use futures::{StreamExt as _, stream, stream::BoxStream};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{AuditClassifier, AuditType, DeploymentName, Timestamp},
    pb::*,
};
use tokio_stream::wrappers::WatchStream;
use tonic::{Request, Response, Status};

use super::{
    FakeCluster, Tables,
    deployments::{check_hazards, check_services, encode_warnings, new_deployment},
    streams::skip_read_lines,
};

pub(super) type Answer<T> = Result<Response<T>, Status>;
pub(super) type Rows<T> = BoxStream<'static, Result<T, Status>>;

impl FakeCluster {
    /// Records the call and answers it from the tables, or with the next error of `refusals`.
    pub(super) fn answer<Req, T>(
        &self,
        request: &Request<Req>,
        call: String,
        from: impl FnOnce(&mut Tables) -> Result<T, ApiError>,
    ) -> Answer<T> {
        let header = request.metadata().get("authorization");
        let header = header.and_then(|v| v.to_str().ok()).map(str::to_owned);
        self.edit(|t| {
            t.calls.push(call);
            t.authorizations.push(header);
            match t.refusals.pop_front() {
                Some(error) => Err(error),
                None => from(t),
            }
        })
        .map(Response::new)
        .map_err(Status::from)
    }

    /// Returns the changes since `sent` as one round.
    fn next_batch(&self, query: &StatusRequest, sent: &mut SentRows) -> Option<StatusBatch> {
        self.read(|t| {
            let selected =
                |d: &DeploymentName| query.deployment.is_empty() || *d == *query.deployment;
            let deployments: BTreeMap<String, DeploymentStatus> = t
                .deployments
                .values()
                .filter(|d| selected(&d.name))
                .map(|d| (d.name.to_string(), d.clone().into()))
                .collect();
            let replicas: BTreeMap<String, ReplicaStatus> = t
                .replicas
                .values()
                .filter(|r| selected(&r.id.deployment))
                .filter(|r| query.service.is_empty() || r.id.service == *query.service)
                .map(|r| (r.id.to_string(), r.clone().into()))
                .collect();
            let uses = |c: &&CertificateSummary| {
                query.deployment.is_empty() || c.deployments.contains(&query.deployment)
            };
            let certificates: BTreeMap<String, CertificateSummary> = t
                .certificates
                .values()
                .filter(uses)
                .map(|c| (c.domain.clone(), c.clone()))
                .collect();
            let batch = StatusBatch {
                deployments: changed(&sent.deployments, &deployments),
                replicas: changed(&sent.replicas, &replicas),
                removed_deployments: removed(&sent.deployments, &deployments),
                removed_replicas: removed(&sent.replicas, &replicas),
                certificates: changed(&sent.certificates, &certificates),
                removed_certificates: removed(&sent.certificates, &certificates),
                synced: true,
                index: t.cluster.applied_index,
                stale: false,
            };
            let changes = batch.deployments.len()
                + batch.replicas.len()
                + batch.removed_deployments.len()
                + batch.removed_replicas.len()
                + batch.certificates.len()
                + batch.removed_certificates.len();
            let first = !std::mem::replace(&mut sent.any, true);
            sent.deployments = deployments;
            sent.replicas = replicas;
            sent.certificates = certificates;
            (first || changes > 0).then_some(batch)
        })
    }
}

#[derive(Default)]
struct SentRows {
    any: bool,
    deployments: BTreeMap<String, DeploymentStatus>,
    replicas: BTreeMap<String, ReplicaStatus>,
    certificates: BTreeMap<String, CertificateSummary>,
}

fn changed<T: Clone + PartialEq>(old: &BTreeMap<String, T>, new: &BTreeMap<String, T>) -> Vec<T> {
    new.iter().filter(|(k, v)| old.get(*k) != Some(v)).map(|(_, v)| v.clone()).collect()
}

fn removed<T>(old: &BTreeMap<String, T>, new: &BTreeMap<String, T>) -> Vec<String> {
    old.keys().filter(|k| !new.contains_key(*k)).cloned().collect()
}

pub(super) fn rows<T: Send + 'static>(rows: Vec<T>) -> Rows<T> {
    stream::iter(rows).map(Ok).boxed()
}

pub(super) fn not_found(code: ErrorCode, what: &str) -> ApiError {
    ApiError::new(code, format!("there is no {what}"))
}

fn deployment<'a>(
    t: &'a mut Tables,
    name: &str,
) -> Result<&'a mut jaco_model::model::DeploymentStatus, ApiError> {
    t.deployments
        .values_mut()
        .find(|d| d.name == *name)
        .ok_or_else(|| not_found(ErrorCode::DeploymentNotFound, &format!("deployment {name}")))
}

/// Increases the revision of a deployment, as every change does.
fn next_revision(t: &mut Tables, name: &str) -> Result<ChangeResponse, ApiError> {
    let deployment = deployment(t, name)?;
    deployment.revision += 1;
    Ok(ChangeResponse { revision: deployment.revision, changed: true, warnings: Vec::new() })
}

#[tonic::async_trait]
impl deploy_server::Deploy for FakeCluster {
    async fn apply(&self, r: Request<ApplyRequest>) -> Answer<ApplyResponse> {
        let request = r.get_ref().clone();
        self.answer(&r, format!("apply {}", request.request_id), |t| {
            t.last_apply = Some(request.clone());
            // The fake does not parse the manifest: it takes the first word after `deployment:`.
            let name = request.jaco.split("deployment:").nth(1).unwrap_or_default();
            let name = name.split_whitespace().next().unwrap_or_default();
            let name = name.trim_matches('"').to_owned();
            let known = deployment(t, &name).map(|d| d.revision).unwrap_or_default();
            let response = ApplyResponse {
                deployment: name.clone(),
                revision: known,
                changed: true,
                differences: t.differences.clone(),
                warnings: encode_warnings(t),
                images_to_fetch: Vec::new(),
            };
            if request.dry_run {
                return Ok(response);
            }
            check_hazards(t, &request.allow)?;
            let revision = match known {
                0 => {
                    if let Ok(name) = name.parse::<DeploymentName>() {
                        t.deployments.insert(name.clone(), new_deployment(name, &request));
                    }
                    1
                }
                _ => {
                    let state = &mut deployment(t, &name)?.state;
                    if *state == jaco_model::model::DeploymentState::Stopped {
                        *state = jaco_model::model::DeploymentState::Active;
                    }
                    next_revision(t, &name)?.revision
                }
            };
            t.compose = request.compose;
            Ok(ApplyResponse { revision, ..response })
        })
    }
    async fn rollback(&self, r: Request<RollbackRequest>) -> Answer<RollbackResponse> {
        let request = r.get_ref().clone();
        self.answer(&r, format!("rollback {} {}", request.deployment, request.to), |t| {
            let deployment = deployment(t, &request.deployment)?;
            let restored = if request.to == 0 { deployment.revision - 1 } else { request.to };
            deployment.revision += 1;
            Ok(RollbackResponse {
                restored,
                revision: deployment.revision,
                warnings: encode_warnings(t),
            })
        })
    }
    async fn delete(&self, r: Request<DeleteRequest>) -> Answer<DeleteResponse> {
        let request = r.get_ref().clone();
        self.answer(&r, format!("delete {} {}", request.deployment, request.volumes), |t| {
            let deployment = deployment(t, &request.deployment)?;
            deployment.state = jaco_model::model::DeploymentState::Deleting;
            let name = deployment.name.clone();
            // Without replicas, there is nothing to stop.
            if !t.replicas.keys().any(|id| id.deployment == name) {
                t.deployments.remove(&name);
            }
            Ok(DeleteResponse { volumes: vec![format!("jaco_{}_data", request.deployment)] })
        })
    }
    async fn scale(&self, r: Request<ScaleRequest>) -> Answer<ChangeResponse> {
        let request = r.get_ref().clone();
        self.answer(&r, format!("scale {} {:?}", request.deployment, request.replicas), |t| {
            let deployment = deployment(t, &request.deployment)?;
            check_services(deployment, request.replicas.keys())?;
            for service in &mut deployment.services {
                if let Some(replicas) = request.replicas.get(service.name.as_str()) {
                    // A service that has failed does not run with another size either.
                    if service.running == service.desired {
                        service.running = *replicas;
                    }
                    service.desired = *replicas;
                    service.updated = *replicas;
                }
            }
            Ok(ChangeResponse {
                warnings: encode_warnings(t),
                ..next_revision(t, &request.deployment)?
            })
        })
    }
    async fn restart(&self, r: Request<RestartRequest>) -> Answer<ChangeResponse> {
        let request = r.get_ref().clone();
        self.answer(&r, format!("restart {} {:?}", request.deployment, request.services), |t| {
            check_services(deployment(t, &request.deployment)?, request.services.iter())?;
            next_revision(t, &request.deployment)
        })
    }
    async fn stop(&self, r: Request<StopRequest>) -> Answer<ChangeResponse> {
        let name = r.get_ref().deployment.clone();
        self.answer(&r, format!("stop {name}"), |t| {
            let deployment = deployment(t, &name)?;
            let changed = deployment.state != jaco_model::model::DeploymentState::Stopped;
            deployment.state = jaco_model::model::DeploymentState::Stopped;
            Ok(ChangeResponse { revision: deployment.revision, changed, warnings: Vec::new() })
        })
    }
    async fn start(&self, r: Request<StartRequest>) -> Answer<ChangeResponse> {
        let name = r.get_ref().deployment.clone();
        self.answer(&r, format!("start {name}"), |t| {
            let deployment = deployment(t, &name)?;
            if deployment.state == jaco_model::model::DeploymentState::Stopped {
                deployment.state = jaco_model::model::DeploymentState::Active;
            }
            Ok(ChangeResponse {
                revision: deployment.revision,
                changed: true,
                warnings: Vec::new(),
            })
        })
    }
    async fn get(&self, r: Request<GetDeploymentRequest>) -> Answer<GetDeploymentResponse> {
        let request = r.get_ref().clone();
        self.answer(&r, format!("get {} {}", request.deployment, request.revision), |t| {
            let status = deployment(t, &request.deployment)?.clone();
            let revision = if request.revision == 0 { status.revision } else { request.revision };
            let document = t.revision_documents.get(&(status.name.clone(), revision));
            Ok(GetDeploymentResponse {
                revision,
                document: document.or(t.documents.get(&status.name)).cloned().unwrap_or_default(),
                status: Some(status.into()),
            })
        })
    }
    async fn history(&self, r: Request<HistoryRequest>) -> Answer<HistoryResponse> {
        let name = r.get_ref().deployment.clone();
        self.answer(&r, format!("history {name}"), |t| {
            let name = deployment(t, &name)?.name.clone();
            let revisions = t.history.get(&name).cloned().unwrap_or_default();
            Ok(HistoryResponse { revisions, ..HistoryResponse::default() })
        })
    }
}

#[tonic::async_trait]
impl watch_server::Watch for FakeCluster {
    type StatusStream = Rows<StatusBatch>;
    type EventsStream = Rows<ReplicaEvent>;
    type UsageStream = Rows<UsageReport>;

    async fn status(&self, r: Request<StatusRequest>) -> Answer<Self::StatusStream> {
        let query = r.get_ref().clone();
        let cut = self.answer(&r, format!("status {}", query.deployment), |t| {
            if !query.deployment.is_empty() {
                deployment(t, &query.deployment)?;
            }
            Ok(t.cut)
        })?;
        let cut = cut.into_inner();
        let fake = self.clone();
        let mut sent = SentRows::default();
        if !query.follow {
            let first = fake.next_batch(&query, &mut sent).into_iter().collect();
            return Ok(Response::new(rows(first)));
        }
        let wakes = WatchStream::new(self.version.subscribe());
        let live = {
            let fake = fake.clone();
            wakes.take_while(move |_| std::future::ready(fake.read(|t| t.cut == cut)))
        };
        let batches = live
            .filter_map(move |_| std::future::ready(fake.next_batch(&query, &mut sent)))
            .map(Ok)
            .boxed();
        Ok(Response::new(batches))
    }
    async fn events(&self, r: Request<EventsRequest>) -> Answer<Self::EventsStream> {
        let EventsRequest { follow, after, .. } = *r.get_ref();
        let fresh = move |t: &Tables, read: &ReplicaEvent| {
            let after = after.max(read.sequence);
            let new = t.events.iter().filter(move |e| e.sequence > after);
            new.cloned().map(Into::into).collect()
        };
        self.answer(&r, "events".into(), |_| Ok(()))?;
        Ok(self.stream_items(follow, fresh))
    }
    async fn usage(&self, r: Request<UsageRequest>) -> Answer<Self::UsageStream> {
        let interval = r.get_ref().interval;
        self.answer(&r, format!("usage {interval}"), |t| Ok(rows(t.usage.clone())))
    }
    async fn replica(&self, r: Request<ReplicaRequest>) -> Answer<ReplicaStatus> {
        let id = r.get_ref().id.clone();
        self.answer(&r, format!("replica {id}"), |t| {
            t.replicas
                .values()
                .find(|row| row.id.to_string() == id)
                .cloned()
                .map(Into::into)
                .ok_or_else(|| not_found(ErrorCode::ReplicaNotFound, &format!("replica {id}")))
        })
    }
}

#[tonic::async_trait]
impl logs_server::Logs for FakeCluster {
    type StreamStream = Rows<LogBatch>;
    async fn stream(&self, r: Request<LogsRequest>) -> Answer<Self::StreamStream> {
        let q = r.get_ref().clone();
        let call =
            format!("logs {}/{} {} {} {:?}", q.deployment, q.service, q.replica, q.since, q.tail);
        self.answer(&r, call, |_| Ok(()))?;
        let mut sent = 0;
        let mut read = q.after;
        let fresh = move |t: &Tables, _: &LogBatch| {
            let new =
                t.logs.iter().skip(sent).map(|batch| skip_read_lines(batch, &mut read)).collect();
            sent = t.logs.len();
            new
        };
        Ok(self.stream_items(r.get_ref().follow, fresh))
    }
}

#[tonic::async_trait]
impl token_server::Token for FakeCluster {
    async fn issue(&self, r: Request<IssueTokenRequest>) -> Answer<IssueTokenResponse> {
        let request = r.get_ref().clone();
        self.answer(&r, format!("issue {}", request.identity), |t| {
            let taken = t.tokens.iter().any(|x| x.identity == *request.identity);
            if taken && !request.rotate {
                return Err(ApiError::new(ErrorCode::Conflict, "this identity has a token"));
            }
            let token = OperatorToken {
                identity: request.identity.clone(),
                role: request.role,
                deployments: request.deployments.clone(),
                allow_privileged: request.allow_privileged,
                issued_at: 0,
                expires_at: (request.ttl > 0).then_some(request.ttl),
                revoked_at: None,
            };
            t.tokens.retain(|x| x.identity != *request.identity);
            t.tokens.push(token.clone().try_into()?);
            Ok(IssueTokenResponse { token: "ef".repeat(32), issued: Some(token) })
        })
    }
    async fn revoke(&self, r: Request<RevokeTokenRequest>) -> Answer<RevokeTokenResponse> {
        let name = r.get_ref().identity.clone();
        self.answer(&r, format!("revoke {name}"), |t| {
            let token = t.tokens.iter_mut().find(|x| x.identity == *name);
            let token = token.ok_or_else(|| not_found(ErrorCode::TokenInvalid, "such token"))?;
            token.revoked_at = Some(Timestamp(1));
            Ok(RevokeTokenResponse {})
        })
    }
    async fn list(&self, r: Request<ListTokensRequest>) -> Answer<ListTokensResponse> {
        self.answer(&r, "tokens".into(), |t| {
            Ok(ListTokensResponse { tokens: t.tokens.iter().cloned().map(Into::into).collect() })
        })
    }
}

#[tonic::async_trait]
impl audit_server::Audit for FakeCluster {
    type StreamStream = Rows<AuditEvent>;
    async fn stream(&self, r: Request<AuditRequest>) -> Answer<Self::StreamStream> {
        let q = r.get_ref().clone();
        self.answer(&r, format!("audit {:?} {}", q.types, q.identity), |_| Ok(()))?;
        let follow = q.follow;
        let fresh = move |t: &Tables, read: &AuditEvent| {
            let after = q.after.max(read.sequence);
            let types =
                Vec::from_iter(q.types.iter().filter_map(|name| name.parse::<AuditType>().ok()));
            let mut classifier = AuditClassifier::default();
            let records = t.audit.iter().map(|event| classifier.read(event));
            let selected =
                records.filter(|record| record.sequence > after && record.is_selected_by(&types));
            selected.map(Into::into).collect()
        };
        Ok(self.stream_items(follow, fresh))
    }
}
