//! Records the upgrades of this host in the audit log.
//!
//! In: the record that `jaco self-upgrade` writes. Out: one event for each upgrade, as soon as there is a leader. The record
//! also changes while the daemon runs: the new daemon starts before its upgrade has succeeded, and an upgrade that is refused
//! restarts nothing.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use jaco_control::rpc::Membership;
use jaco_model::{
    build,
    model::{
        Actor, AuditKind, Identity, NodeName, NodeVersion, Timestamp, UpgradeOutcome, UpgradeRecord,
    },
};
use jaco_raft::clock::Clock;
use jaco_state::{
    command::{Command, RecordAudit},
    state::payload,
};
use tokio::sync::watch;

use super::{
    record::{RecordFile, end_interrupted, lock_out_upgrades, read_record},
    version::VersionHold,
};
use crate::node::status::readiness::Readiness;

/// Interval between two looks at the record. The next upgrade replaces it.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Records each finished upgrade once, until the node stops. Every upgrade first holds the node at the version before. When
/// this version is ready, ends that unless the cluster holds the node.
pub(crate) async fn follow_upgrades(
    membership: Arc<Membership>,
    directory: PathBuf,
    version: Arc<VersionHold>,
    readiness: watch::Receiver<Readiness>,
    clock: Arc<dyn Clock>,
) {
    let own = NodeVersion::from(build::full_version());
    let marker = directory.join("audited");
    let mut audited: Option<Timestamp> =
        fs::read_to_string(&marker).ok().and_then(|text| text.parse().ok());
    loop {
        let is_ready = *readiness.borrow() == Readiness::Ready;
        if is_ready && let Err(error) = end_interrupted(&directory, &own, clock.now()) {
            tracing::warn!(%error, "cannot end the record of an interrupted upgrade");
        }
        let finished =
            read_record(&directory).and_then(|record| Some((record.upgrade.finished_at?, record)));
        if let Some((finished_at, record)) = finished {
            if is_ready && !record.held {
                end_hold(&version, &directory);
            }
            if audited != Some(finished_at) && submit_event(&record, finished_at, &membership).await
            {
                audited = Some(finished_at);
                let text = finished_at.to_string();
                if let Err(error) = jaco_durable::write_file(&marker, 0o600, text.as_bytes()) {
                    tracing::warn!(%error, path = %marker.display(), "cannot write a file");
                }
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Ends the hold of the former version, if there is one. An upgrade that runs relies on it, so it ends later then.
fn end_hold(version: &VersionHold, directory: &Path) {
    if version.exists()
        && let Ok(_lock) = lock_out_upgrades(directory)
        && let Err(error) = version.release()
    {
        tracing::error!(%error, "cannot end the hold of the former version");
    }
}

/// Records a finished upgrade, unless it has changed nothing because its version ran already. Returns false if there is no
/// leader now.
async fn submit_event(
    record: &RecordFile,
    finished_at: Timestamp,
    membership: &Membership,
) -> bool {
    let UpgradeRecord { from, to, outcome, .. } = &record.upgrade;
    if *outcome == UpgradeOutcome::Succeeded && from == to {
        return true;
    }
    let (actor, event) = describe(record, finished_at, &membership.name);
    // The daemon may stop before it has written the marker. Then the cluster knows the request.
    let id = format!("upgrade/{}/{}", membership.id.0, finished_at.0);
    let submitted = membership.submitter.submit(actor, Some(id), event).await;
    if let Err(error) = &submitted {
        tracing::debug!(%error, "cannot record the upgrade in the audit log yet");
    }
    submitted.is_ok()
}

/// Returns the event of a finished upgrade, and who has caused it.
fn describe(record: &RecordFile, finished_at: Timestamp, node: &NodeName) -> (Actor, Command) {
    let UpgradeRecord { from, to, url, outcome, message, .. } = record.upgrade.clone();
    let kind = match outcome {
        UpgradeOutcome::Succeeded => AuditKind::UpgradeSucceeded,
        _ => AuditKind::UpgradeFailed,
    };
    let mut facts = payload([
        ("node", node.to_string()),
        ("from", from),
        ("to", to),
        ("url", url.unwrap_or_default()),
        ("message", message),
        ("user", record.user.clone().unwrap_or_default()),
        ("finished_at", finished_at.to_string()),
    ]);
    facts.retain(|_, fact| !fact.is_empty());
    let actor = match record.user {
        Some(_) => Actor { identity: Identity::local(), uid: None, node: Some(node.clone()) },
        None => Actor::system(Some(node.clone())),
    };
    (actor, Command::RecordAudit(RecordAudit { kind, payload: facts }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn described(record: &str) -> (Actor, RecordAudit) {
        let record = serde_json::from_str(record).unwrap();
        match describe(&record, Timestamp(0), &"a".parse().unwrap()) {
            (actor, Command::RecordAudit(event)) => (actor, event),
            (_, other) => panic!("{other:?}"),
        }
    }

    #[test]
    fn an_event_names_the_user_and_both_versions() {
        let (actor, event) = described(
            r#"{"from": "0.1.0", "to": "0.1.1", "url": null, "outcome": "succeeded", "held": false,
                "message": "jaco 0.1.1 runs now", "finished_at": "1970-01-01T00:00:00Z", "user": "alice"}"#,
        );
        assert_eq!((actor.identity.as_str(), event.kind), ("local", AuditKind::UpgradeSucceeded));
        let payload = event.payload;
        let facts = ["from", "to", "user"].map(|key| payload.get(key).map_or("", String::as_str));
        assert_eq!(facts, ["0.1.0", "0.1.1", "alice"]);
        assert!(!payload.contains_key("url"));

        let (actor, event) =
            described(r#"{"from": "0.1.0", "to": "0.1.1", "outcome": "reverted"}"#);
        assert_eq!((actor.identity.as_str(), event.kind), ("system", AuditKind::UpgradeFailed));
    }
}
