//! Defines why a notification was not sent.

use std::error::Error;

use http::StatusCode;
use jaco_https::HttpsError;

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
    /// This build has no mail sender.
    #[error("the node cannot send e-mail: it was built without the feature `mail` of jaco-engine")]
    MailLeftOut,
    /// The target is too slow.
    #[error("it did not respond in time")]
    TimedOut,
}

impl ChannelError {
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
