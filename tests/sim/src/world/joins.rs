//! Joins hosts like an operator who can repeat an interrupted command.

use std::{collections::BTreeMap, sync::Mutex};

use jaco_client::{Client, Error, JoinToken, Joined};
use jaco_model::sync::LockExt as _;

/// The tokens that each host has been given since it last joined.
#[derive(Default)]
pub(super) struct JoinHistory(Mutex<BTreeMap<usize, Vec<String>>>);

impl JoinHistory {
    /// Joins a host with a new token, or with an earlier one if the refusal advises that.
    pub(super) async fn join(
        &self,
        host: usize,
        client: &Client,
        issued: &JoinToken,
    ) -> Result<Joined, Error> {
        let earlier = self.0.lock_anyway().get(&host).cloned().unwrap_or_default();
        self.0.lock_anyway().entry(host).or_default().push(issued.token.clone());

        let mut result = client.join(&issued.peer, &issued.token).await;
        if result.as_ref().is_err_and(advises_repetition) {
            for token in earlier {
                if let Ok(joined) = client.join(&issued.peer, &token).await {
                    result = Ok(joined);
                    break;
                }
            }
        }
        if result.is_ok() {
            self.0.lock_anyway().remove(&host);
        }
        result
    }
}

fn advises_repetition(error: &Error) -> bool {
    let Error::Api(error) = error else { return false };
    error.hint().is_some_and(|hint| hint.contains("with the same token"))
}
