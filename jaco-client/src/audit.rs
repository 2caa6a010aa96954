//! The audit log.

use futures::{Stream, StreamExt as _, TryStreamExt as _, future::BoxFuture};
use jaco_model::{
    model::{AuditRecord, AuditType, Identity, Timestamp},
    pb,
};

use crate::{
    Client, Error,
    again::{Cursor, Opened, open_resumable},
    call::MAX_MESSAGE_BYTES,
    retry::Idempotent,
};

/// Selects the events of [`Client::audit_log`]. The default selects all that the cluster keeps.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AuditQuery {
    /// Only events at or after this time.
    pub since: Option<Timestamp>,
    /// Only events at or before this time.
    pub until: Option<Timestamp>,
    /// Only events whose exact or broad type is one of these. Empty means every type.
    pub types: Vec<AuditType>,
    /// Only events that this identity caused.
    pub identity: Option<Identity>,
    /// Keeps the stream open for new events.
    pub follow: bool,
}

impl AuditQuery {
    /// Selects only events at or after this time.
    #[must_use]
    pub fn with_since(self, time: impl Into<Option<Timestamp>>) -> Self {
        Self { since: time.into(), ..self }
    }

    /// Selects only events at or before this time.
    #[must_use]
    pub fn with_until(self, time: impl Into<Option<Timestamp>>) -> Self {
        Self { until: time.into(), ..self }
    }

    /// Selects only events whose exact or broad type is one of these.
    #[must_use]
    pub fn with_types(self, types: impl IntoIterator<Item = AuditType>) -> Self {
        Self { types: types.into_iter().collect(), ..self }
    }

    /// Selects only events that this identity caused.
    #[must_use]
    pub fn with_identity(self, identity: impl Into<Option<Identity>>) -> Self {
        Self { identity: identity.into(), ..self }
    }

    /// Sets whether the stream stays open for new events.
    #[must_use]
    pub fn with_follow(self, follow: bool) -> Self {
        Self { follow, ..self }
    }
}

/// Resumes behind the last event that was read.
struct AuditCursor(pb::AuditRequest);

impl AuditCursor {
    fn new(query: &AuditQuery) -> Self {
        Self(pb::AuditRequest {
            since: query.since.map(|time| time.0),
            until: query.until.map(|time| time.0),
            types: query.types.iter().map(ToString::to_string).collect(),
            identity: query.identity.as_ref().map(ToString::to_string).unwrap_or_default(),
            follow: query.follow,
            after: 0,
        })
    }
}

impl Cursor for AuditCursor {
    type Item = pb::AuditEvent;

    fn open(&self, client: Client) -> BoxFuture<'static, Result<Opened<Self::Item>, Error>> {
        let request = self.0.clone();
        Box::pin(async move {
            let stream = client
                .call(Idempotent::Yes, &request, |c, r| async move {
                    pb::audit_client::AuditClient::new(c)
                        .max_decoding_message_size(MAX_MESSAGE_BYTES)
                        .stream(r)
                        .await
                })
                .await?;
            Ok(stream.map_err(Error::from).boxed())
        })
    }

    fn note(&mut self, event: &Self::Item) {
        self.0.after = event.sequence;
    }
}

/// # Audit log
impl Client {
    /// Streams the audit events that the caller may see, oldest first. With `follow`, the stream
    /// reconnects and continues where it was.
    ///
    /// ```no_run
    /// use futures::TryStreamExt as _;
    /// use jaco_client::{AuditQuery, Client, model::AuditType};
    ///
    /// # async fn example(client: Client) -> Result<(), jaco_client::Error> {
    /// let query = AuditQuery::default().with_types([AuditType::VolumeDownload]);
    /// let mut downloads = client.audit_log(&query).await?;
    /// while let Some(event) = downloads.try_next().await? {
    ///     println!("{} by {}", event.payload["volume"], event.actor.identity);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `validation_failed` for a type that the node does not know.
    pub async fn audit_log(
        &self,
        query: &AuditQuery,
    ) -> Result<impl Stream<Item = Result<AuditRecord, Error>> + Send + Unpin + use<>, Error> {
        let messages = open_resumable(self.clone(), AuditCursor::new(query)).await?;
        Ok(messages.map(|message| message?.try_into().map_err(Error::answer)))
    }
}
