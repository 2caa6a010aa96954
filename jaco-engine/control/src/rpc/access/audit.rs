//! `jaco.v1.Audit`.

use std::{collections::BTreeSet, sync::Arc};

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{AuditClassifier, AuditRecord, AuditType, UnknownAuditKind},
    pb::{self, audit_server},
};
use jaco_raft::watch::StateWatch;
use tonic::{Request, Response, Status};

use crate::{
    admission::VisibleDeployments,
    rpc::{
        Api,
        transport::{
            gate::caller,
            stream::{Answers, Gone, StreamClient, answers},
        },
    },
};

/// The audit log.
pub(crate) struct AuditService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl audit_server::Audit for AuditService {
    type StreamStream = Answers<pb::AuditEvent>;

    async fn stream(
        &self,
        request: Request<pb::AuditRequest>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        let visible = VisibleDeployments::of(&caller(&request)?);
        let filter = AuditSelection::parse(request.into_inner())?;
        let watch = self.0.membership()?.state.subscribe();
        Ok(answers(&self.0, move |reader| Box::pin(run(watch, filter, visible, reader))))
    }
}

async fn run(
    mut watch: StateWatch,
    filter: AuditSelection,
    visible: VisibleDeployments,
    reader: StreamClient<pb::AuditEvent>,
) -> Result<(), Gone> {
    // The type of an event may depend on earlier ones, so every stream reads the log from its
    // beginning, even if it resumes later.
    let mut classifier = AuditClassifier::default();
    let mut last = 0;

    loop {
        let state = watch.newest();
        for event in state.audit_after(last) {
            last = event.sequence;
            let record = classifier.read(event);
            if visible.includes_event(event) && filter.includes(&record) {
                reader.send(record.into()).await?;
            }
        }

        if !filter.follow {
            return Ok(());
        }
        tokio::select! {
            changed = watch.changed() => drop(changed.map_err(|_| Gone)?),
            () = reader.gone() => return Err(Gone),
        }
    }
}

fn refuse_unknown_type(error: UnknownAuditKind) -> ApiError {
    let known: Vec<_> = AuditType::ALL.iter().map(AuditType::as_str).collect();
    ApiError::new(ErrorCode::ValidationFailed, error.to_string()).with("types", known.join(", "))
}

/// The events that a caller has asked for.
struct AuditSelection {
    since: u64,
    until: u64,
    types: Vec<AuditType>,
    identity: String,
    follow: bool,
    /// Only events with a higher sequence.
    after: u64,
}

impl AuditSelection {
    fn parse(message: pb::AuditRequest) -> Result<Self, ApiError> {
        // Each event is compared with the list, so repetitions must not make it longer.
        let names = BTreeSet::from_iter(message.types);
        let types = names.iter().map(|name| name.parse().map_err(refuse_unknown_type));

        Ok(Self {
            since: message.since.unwrap_or(0),
            until: message.until.unwrap_or(u64::MAX),
            types: types.collect::<Result<_, _>>()?,
            identity: message.identity,
            follow: message.follow,
            after: message.after,
        })
    }

    fn includes(&self, record: &AuditRecord) -> bool {
        record.sequence > self.after
            && (self.since..=self.until).contains(&record.at.0)
            && record.is_selected_by(&self.types)
            && (self.identity.is_empty() || record.actor.identity == self.identity.as_str())
    }
}
