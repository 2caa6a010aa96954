//! Defines why a notification was not sent.

use std::error::Error;

use http::StatusCode;
use jaco_https::HttpsError;
use jaco_model::model::NotificationKind;

/// The reason why a channel is invalid or has not accepted a message. It contains neither the URL,
/// which is a secret, nor the body of a response.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ChannelError {
    /// The URL does not have the form of this example.
    #[error("the URL must look like {0}")]
    Url(&'static str),
    /// The signing key of a webhook is invalid.
    #[error("the secret of a webhook is `whsec_` followed by 24 to 64 bytes in Base64")]
    Secret,
    /// The sender or a recipient is invalid.
    #[error("{0:?} is not an e-mail address")]
    Address(String),
    /// Telegram has no chat, several, or an invalid one.
    #[error(
        "Telegram needs one chat: its id, such as -1001234567890, or `@` and the name of a channel"
    )]
    Chat,
    /// The request has failed.
    #[error("{}", .0.describe())]
    Https(#[from] HttpsError),
    /// The target has refused the request.
    #[error("it responded with {0}")]
    Status(StatusCode),
    /// The mail could not be built, or the mail server has not accepted it.
    #[error(transparent)]
    Mail(Box<dyn Error + Send + Sync>),
    /// The mail server has responded with a permanent error, for example to the login.
    #[error(transparent)]
    MailRefused(Box<dyn Error + Send + Sync>),
    /// This build has no mail sender.
    #[error("the node cannot send e-mail: it was built without the feature `mail` of jaco-engine")]
    MailLeftOut,
    /// The target is too slow.
    #[error("it did not respond in time")]
    TimedOut,
}

impl ChannelError {
    /// Returns whether a target of this kind will refuse every attempt until a person changes
    /// something. Servers ban the addresses of clients that keep trying.
    #[must_use]
    pub fn is_refusal(&self, kind: NotificationKind) -> bool {
        use NotificationKind::{Discord, Heartbeat, Slack, Telegram};
        match self {
            Self::MailRefused(_) | Self::Status(StatusCode::UNAUTHORIZED) => true,
            // A pause of the heartbeats would raise an alarm of its own.
            Self::Status(StatusCode::FORBIDDEN | StatusCode::GONE) => kind != Heartbeat,
            // A server of one's own may be behind a proxy that lacks its route during a restart.
            Self::Status(StatusCode::NOT_FOUND) => matches!(kind, Slack | Discord | Telegram),
            _ => false,
        }
    }

    /// Returns whether the target will never take this message, but may take the next.
    #[must_use]
    pub fn is_about_message(&self) -> bool {
        matches!(
            self,
            Self::Status(
                StatusCode::BAD_REQUEST
                    | StatusCode::PAYLOAD_TOO_LARGE
                    | StatusCode::UNPROCESSABLE_ENTITY
            )
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_a_status_that_no_retry_changes() {
        use NotificationKind::{Discord, Heartbeat, Ntfy, Slack, Webhook};
        for (kind, status, expected) in [
            (Webhook, 401, true),
            (Ntfy, 403, true),
            (Slack, 410, true),
            (Discord, 404, true),
            (Heartbeat, 401, true),
            (Webhook, 404, false),
            (Slack, 429, false),
            (Webhook, 503, false),
            (Heartbeat, 403, false),
        ] {
            let error = ChannelError::Status(StatusCode::from_u16(status).unwrap());
            assert_eq!(error.is_refusal(kind), expected, "{kind} {status}");
        }
    }
}
