//! Fetches the files of manifests that this node needs, and deletes those that no manifest names any more. Deletes the rest
//! of interrupted image transfers, too.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use jaco_control::{
    contents::{ContentStore, needs},
    rpc::{Api, Membership, fetch_content},
};
use jaco_model::model::NodeId;
use jaco_raft::retry::Backoff;
use tokio::time::{Instant, sleep, sleep_until};

/// Changes within this time are handled together.
const COALESCE_DELAY: Duration = Duration::from_millis(20);
/// Uploaded files are kept for this long, even if no apply uses them.
const UNUSED_FILE_LIFETIME: Duration = Duration::from_secs(3600);

/// Follows the newest state until the state machine stops.
pub(crate) async fn sync_contents(
    api: Arc<Api>,
    contents: Arc<ContentStore>,
    membership: Arc<Membership>,
) {
    let mut state = membership.state.subscribe();
    let mut pauses = Backoff::new(Duration::from_millis(200), Duration::from_secs(30));
    let mut next_cleanup = Instant::now() + UNUSED_FILE_LIFETIME;
    loop {
        let voters: BTreeSet<NodeId> = membership.raft.status().borrow().voters().collect();
        let required = needs(&state.newest(), membership.id, &voters);
        let mut is_complete = true;
        for content in required.here.iter().filter(|content| !contents.has(content)) {
            if let Err(error) = fetch_content(&api, &membership, *content).await {
                tracing::warn!(%content, %error,
                    "cannot fetch a file of a manifest from other nodes; trying again");
                is_complete = false;
            }
        }
        if Instant::now() >= next_cleanup {
            next_cleanup = Instant::now() + UNUSED_FILE_LIFETIME;
            contents.tidy(UNUSED_FILE_LIFETIME, |content| required.named.contains(content));
            if let Some(images) = api.containers.own_images() {
                images.tidy().await;
            }
        }
        let retry_at = if is_complete {
            pauses.reset();
            next_cleanup
        } else {
            next_cleanup.min(Instant::now() + pauses.pause())
        };
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            () = sleep_until(retry_at) => {}
        }
        sleep(COALESCE_DELAY).await;
    }
}
