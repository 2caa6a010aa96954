//! Refuses requests that a cluster with a node before 0.1.3 would accept, and carry out differently.

use jaco_model::error::{ApiError, ErrorCode};

use crate::{Client, Error};

impl Client {
    /// Fails if the cluster has a node before 0.1.3. `consequence` says what it would do wrong.
    pub(crate) async fn refuse_old_cluster(&self, consequence: &str) -> Result<(), Error> {
        // Every role may list the trash, which exists only if all members run 0.1.3 or later.
        match self.trash().await {
            Ok(_) => Ok(()),
            Err(error) if error.code() == Some(ErrorCode::VersionMismatch) => {
                let message = format!("a node is older than 0.1.3, so {consequence}");
                Err(ApiError::new(ErrorCode::VersionMismatch, message).into())
            }
            Err(error) => Err(error),
        }
    }
}
