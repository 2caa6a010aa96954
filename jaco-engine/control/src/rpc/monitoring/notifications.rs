//! Manages the targets of notifications. They learn of every deployment, and make nodes send requests, so they need an unlimited administrator.

use globset::Glob;
use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode, ErrorSubcode},
    model::{
        FileName, Notification, NotificationChannel, NotificationFilter, NotificationKind,
        OperatorAction, Principal, ProblemKind, ProblemSubject,
    },
    pb::{self, notifications_server::Notifications},
};
use jaco_state::{
    command::UpdateMonitoring, seal, state::StoredTarget, summary::problems::Symptom,
};
use tonic::{Request, Response, Status};

use super::MonitoringService;
use crate::{
    admission::permit_unlimited,
    rpc::{Membership, transport::gate::caller},
};

const MAX_CHANNEL_BYTES: usize = 8 << 10;
const MAX_GLOBS: usize = 50;
const MAX_GLOB_BYTES: usize = 200;

type Targets = Result<Response<pb::NotificationTargets>, Status>;

/// Decrypts the channel of a target.
///
/// # Errors
/// `internal` if this node lacks the data key.
pub fn open_channel(
    membership: &Membership,
    target: &StoredTarget,
) -> Result<NotificationChannel, ApiError> {
    let json = membership.keyring.open(seal::NOTIFICATION, &target.channel).ok();
    json.and_then(|json| jaco_model::json::decode_stored(&json).ok())
        .ok_or_else(|| ApiError::new(ErrorCode::Internal, "the target cannot be decrypted"))
}

fn authorize<T>(request: Request<T>) -> Result<(Principal, T), Status> {
    let who = caller(&request)?;
    permit_unlimited(&who)?;
    Ok((who, request.into_inner()))
}

/// Refuses a filter that is invalid or has no effect.
fn check_filter(kind: NotificationKind, filter: &NotificationFilter) -> Result<(), ApiError> {
    let is_filtered = *filter != NotificationFilter::default();

    let invalid = |message: String| ApiError::new(ErrorCode::ValidationFailed, message);
    if is_filtered && kind == NotificationKind::Heartbeat {
        return Err(invalid("a heartbeat gets no messages, so it cannot have a filter".to_owned()));
    }
    if filter.deployments.len() > MAX_GLOBS {
        return Err(invalid(format!("a target has at most {MAX_GLOBS} deployment globs")));
    }

    // A glob that no name can match would lose every message without a word.
    let is_possible =
        |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_*?[]{},!".contains(c);
    for glob in &filter.deployments {
        let has_valid_length = (1..=MAX_GLOB_BYTES).contains(&glob.len());
        if !has_valid_length || !glob.chars().all(is_possible) || Glob::new(glob).is_err() {
            let error = invalid(format!("no deployment can match the glob {glob:.80?}"));
            return Err(error.with("hint", "write names in lower case, such as shop or 'team-a*'"));
        }
    }
    Ok(())
}

impl MonitoringService {
    fn list_targets(&self) -> Targets {
        let (_, state) = self.0.state()?;
        let targets =
            state.monitoring().targets.iter().map(|(name, target)| pb::NotificationTarget {
                name: name.clone(),
                kind: target.kind.to_string(),
                host: target.host.clone(),
                pending: target.outbox.len() as u32,
                error: target.failure.clone().map(|(_, error)| error),
                filter: Some(target.filter.clone().into()),
            });
        Ok(Response::new(pb::NotificationTargets { targets: targets.collect() }))
    }

    async fn change(&self, who: &Principal, request_id: &str, change: UpdateMonitoring) -> Targets {
        self.0.membership()?.submit(who, request_id, change.into()).await?;
        self.list_targets()
    }
}

#[tonic::async_trait]
impl Notifications for MonitoringService {
    async fn add(&self, request: Request<pb::AddNotificationTargetRequest>) -> Targets {
        let (who, request) = authorize(request)?;
        let name: FileName = parse("name", &request.name).map_err(ApiError::from)?;
        let mut channel = NotificationChannel::new(
            parse("kind", &request.kind).map_err(ApiError::from)?,
            request.url.trim(),
        );
        channel.secret = request.secret;
        channel.sender = request.sender;
        channel.recipients = request.recipients;
        let filter = request.filter.unwrap_or_default().into();
        check_filter(channel.kind, &filter)?;
        let json = serde_json::json!(channel).to_string();
        if json.len() > MAX_CHANNEL_BYTES {
            return Err(ApiError::new(
                ErrorCode::ValidationFailed,
                "the URL and the addresses of a target have at most 8 KiB",
            )
            .into());
        }
        let target = StoredTarget {
            kind: channel.kind,
            host: self.0.monitoring()?.check_channel(&channel)?,
            channel: self.0.membership()?.keyring.seal(seal::NOTIFICATION, json.as_bytes()),
            outbox: Default::default(),
            failure: None,
            filter,
        };
        self.change(&who, "", UpdateMonitoring::SetTarget(name.to_string(), Some(target))).await
    }

    async fn list(&self, request: Request<pb::ListNotificationTargetsRequest>) -> Targets {
        authorize(request).and_then(|_| self.list_targets())
    }

    async fn test(&self, request: Request<pb::NotificationTargetRequest>) -> Targets {
        let (who, pb::NotificationTargetRequest { name, .. }) = authorize(request)?;
        let (membership, state) = self.0.state()?;
        let at = self.0.clock.now();
        let target = state.monitoring().targets.get(&name).ok_or_else(|| {
            ApiError::from_subcode(
                ErrorSubcode::NotificationTargetNotFound,
                format!("there is no notification target {name}"),
            )
            .with("hint", "`jaco notify list` shows the targets")
        })?;
        let test = Symptom::new(
            ProblemKind::Other,
            ProblemSubject::TestMessage,
            "Test message".to_owned(),
            at,
        )
        .with_advice(
            format!("{} has sent it from {}", who.identity, self.0.node),
            OperatorAction::ListProblems,
        );
        self.0
            .monitoring()?
            .notify(
                &state,
                &open_channel(&membership, target)?,
                &Notification { at, is_resolved: false, problem: test.problem },
            )
            .await?;
        self.change(&who, "", UpdateMonitoring::Attempt { target: name, done: None, error: None })
            .await
    }

    async fn remove(&self, request: Request<pb::NotificationTargetRequest>) -> Targets {
        let (who, request) = authorize(request)?;
        let removal = UpdateMonitoring::SetTarget(request.name, None);

        // A removal is invalid only if the target does not exist.
        self.change(&who, &request.request_id, removal).await.map_err(|status| {
            ApiError::from(status).or_subcode(ErrorSubcode::NotificationTargetNotFound).into()
        })
    }
}
