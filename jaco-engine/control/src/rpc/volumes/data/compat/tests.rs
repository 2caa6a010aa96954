//! Pins the bytes that 0.1.2 sends and expects. These strings must never change.

use jaco_model::model::{BackedUpVolume, Span, Timestamp, TransferKind, VolumeRef};

use super::*;

const BACKUP_JSON: &str = concat!(
    r#"{"added_bytes":7,"consistency":"pause","id":"b1","images":["pg:15 (linux/amd64)"],"#,
    r#""is_dump":false,"node":"b","repository":"/backups/shop","#,
    r#""taken_at":"1970-01-01T00:00:01.500Z","volumes":[{"bytes":9,"deployment":"shop","#,
    r#""id":"shop/data","name":"jaco_shop_data","path":"data"}]}"#,
);

const MOVE_JSON: &str = concat!(
    r#"{"changed_at":"1970-01-01T00:00:00.000Z","consistency":"stop","copy":"c1","#,
    r#""destination":null,"expected_downtime":"0s","from":"a","id":"t1","kind":"move","#,
    r#""pause":"0s","phase":"queued","reason":null,"sent_bytes":0,"services":["shop/db"],"#,
    r#""source_copy":null,"started_at":"1970-01-01T00:00:00.000Z","step":0,"to":"b","#,
    r#""total_bytes":0,"volumes":[{"deployment":"shop","id":"shop/data","#,
    r#""name":"jaco_shop_data"}]}"#,
);

fn volume() -> VolumeRef {
    VolumeRef {
        id: "shop/data".to_owned(),
        name: "jaco_shop_data".to_owned(),
        deployment: "shop".parse().unwrap(),
    }
}

fn backup() -> VolumeBackup {
    let mut backup = VolumeBackup::default();
    backup.id = "b1".to_owned();
    backup.taken_at = Timestamp(1500);
    backup.volumes = vec![BackedUpVolume { volume: volume(), path: "data".to_owned(), bytes: 9 }];
    backup.added_bytes = 7;
    backup.images = vec!["pg:15 (linux/amd64)".to_owned()];
    backup.repository = "/backups/shop".to_owned();
    backup.node = Some("b".parse().unwrap());
    backup
}

fn planned_move() -> VolumeTransfer {
    let from = "a".parse().unwrap();
    let to = "b".parse().unwrap();
    let mut transfer = VolumeTransfer::new("", TransferKind::Move, vec![volume()], from, to);
    transfer.id = "t1".to_owned();
    transfer.copy = "c1".to_owned();
    transfer.services = vec!["shop/db".to_owned()];
    transfer
}

/// Returns a restore, which has the fields that other transfers leave out.
fn planned_restore() -> (VolumeTransfer, String) {
    let mut transfer = planned_move();
    transfer.kind = TransferKind::Restore;
    transfer.backup = Some(Box::new(backup()));
    transfer.is_partial = true;

    let json = MOVE_JSON
        .replace(r#"{"changed_at""#, &format!(r#"{{"backup":{BACKUP_JSON},"changed_at""#))
        .replace(r#""kind":"move""#, r#""is_partial":true,"kind":"restore""#);
    (transfer, json)
}

/// One call: the request, its bytes, and the chunks with which [`FixedData`] responds.
struct PinnedCall {
    request: JsonRequest,
    sent: String,
    response: Vec<String>,
}

fn pin(request: JsonRequest, sent: &str, response: &[&str]) -> PinnedCall {
    let response = response.iter().map(ToString::to_string).collect();
    PinnedCall { request, sent: sent.to_owned(), response }
}

fn list_pinned_calls() -> Vec<PinnedCall> {
    let (restore, restore_json) = planned_restore();
    let measured = MOVE_JSON
        .replace(r#""expected_downtime":"0s""#, r#""expected_downtime":"3s""#)
        .replace(r#""reason":null"#, r#""reason":"inexact""#)
        .replace(r#""total_bytes":0"#, r#""total_bytes":9"#);
    let in_progress = MOVE_JSON
        .replace(r#""reason":null,"sent_bytes":0"#, r#""reason":"waiting","sent_bytes":4"#);

    vec![
        pin(
            JsonRequest::Measure(Box::new(planned_move())),
            &format!(r#"{{"measure":{MOVE_JSON}}}"#),
            &[&measured, ""],
        ),
        pin(
            JsonRequest::CheckTarget(Box::new(restore)),
            &format!(r#"{{"check_target":{restore_json}}}"#),
            &[&restore_json, ""],
        ),
        pin(JsonRequest::Progress("t1".into()), r#"{"progress":"t1"}"#, &[&in_progress, ""]),
        pin(JsonRequest::Mirror("t1".into()), r#"{"mirror":"t1"}"#, &["digest"]),
        pin(JsonRequest::Unpack("t1".into()), r#"{"unpack":"t1"}"#, &[MOVE_JSON, ""]),
        pin(
            JsonRequest::Pack { copy: "c1".into(), volume: "jaco_shop_data".into() },
            r#"{"pack":{"copy":"c1","volume":"jaco_shop_data"}}"#,
            &["jaco_shop_data in c1", ""],
        ),
        pin(JsonRequest::RunDump("t1".into()), r#"{"run_dump":"t1"}"#, &["dump of t1", ""]),
        pin(
            JsonRequest::ReadDump(Box::new(backup())),
            &format!(r#"{{"read_dump":{BACKUP_JSON}}}"#),
            &["dump in b1", ""],
        ),
        pin(
            JsonRequest::ListBackups { deployments: vec!["shop".into()], in_bucket: true },
            r#"{"list_backups":{"deployments":["shop"],"in_bucket":true}}"#,
            &[&format!(r#"{{"backups":[{BACKUP_JSON}],"problems":["damaged"]}}"#), ""],
        ),
        pin(
            JsonRequest::ListRepository("/backups/shop".into(), "index".into()),
            r#"{"list_repository":["/backups/shop","index"]}"#,
            &[r#"{"index of /backups/shop":5}"#, ""],
        ),
        pin(
            JsonRequest::ReadRepository("/backups/shop".into(), "config".into(), Some(2..5)),
            r#"{"read_repository":["/backups/shop","config",{"end":5,"start":2}]}"#,
            &["Some(2..5) of /backups/shop/config", ""],
        ),
        pin(
            JsonRequest::ReadRepository("/backups/shop".into(), "config".into(), None),
            r#"{"read_repository":["/backups/shop","config",null]}"#,
            &["None of /backups/shop/config", ""],
        ),
        pin(JsonRequest::TestTargets, r#""test_targets""#, &[r#"["/backups"]"#, ""]),
    ]
}

/// Responds to each call with a value that shows its arguments.
struct FixedData;

fn one_chunk(content: String) -> Result<VolumeChunks, ApiError> {
    Ok(stream::iter([Ok(content.into())]).boxed())
}

#[async_trait]
impl VolumeData for FixedData {
    async fn measure(&self, _: &VolumeTransfer) -> Result<TransferEstimate, ApiError> {
        let warning = Some("inexact".to_owned());
        Ok(TransferEstimate { total_bytes: 9, expected_downtime: Span::secs(3), warning })
    }

    async fn check_target(&self, _: &VolumeTransfer) -> Result<(), ApiError> {
        Ok(())
    }

    async fn read_progress(&self, _: &str) -> Result<ReportedProgress, ApiError> {
        Ok(ReportedProgress { sent_bytes: 4, reason: Some("waiting".to_owned()) })
    }

    async fn fill_copy(
        self: Arc<Self>,
        _: &str,
        _: VolumeChunks,
    ) -> Result<VolumeChunks, ApiError> {
        one_chunk("digest".to_owned())
    }

    async fn unpack_archive(self: Arc<Self>, _: &str, _: VolumeChunks) -> Result<(), ApiError> {
        Ok(())
    }

    async fn pack_volume(&self, copy: &str, volume: &str) -> Result<VolumeChunks, ApiError> {
        one_chunk(format!("{volume} in {copy}"))
    }

    async fn run_dump(&self, transfer: &str) -> Result<VolumeChunks, ApiError> {
        one_chunk(format!("dump of {transfer}"))
    }

    async fn read_dump(&self, backup: &VolumeBackup) -> Result<VolumeChunks, ApiError> {
        one_chunk(format!("dump in {}", backup.id))
    }

    async fn list_backups(&self, _: &BackupListQuery) -> Result<VolumeBackupList, ApiError> {
        let mut list = VolumeBackupList::default();
        list.backups.push(backup());
        list.problems.push("damaged".to_owned());
        Ok(list)
    }

    async fn list_repository(
        &self,
        repository: &str,
        directory: &str,
    ) -> Result<BTreeMap<String, u64>, ApiError> {
        Ok([(format!("{directory} of {repository}"), 5)].into())
    }

    async fn read_repository(
        &self,
        repository: &str,
        path: &str,
        range: Option<Range<u64>>,
    ) -> Result<VolumeChunks, ApiError> {
        one_chunk(format!("{range:?} of {repository}/{path}"))
    }

    async fn test_targets(&self) -> Result<Vec<String>, ApiError> {
        Ok(vec!["/backups".to_owned()])
    }
}

#[test]
fn requests_have_the_bytes_of_0_1_2() {
    for call in list_pinned_calls() {
        assert_eq!(String::from_utf8_lossy(&write_json(&call.request)), call.sent);
        assert_eq!(parse_json(call.sent.as_bytes()), Ok(call.request));
    }
}

#[tokio::test]
async fn responses_have_the_bytes_of_0_1_2() {
    for call in list_pinned_calls() {
        let input = stream::empty().boxed();
        let output = dispatch(Arc::new(FixedData), call.request, input, |_| Ok(planned_move()));
        let chunks: Vec<_> = output.await.unwrap().try_collect().await.unwrap();

        let response: Vec<_> = chunks.iter().map(|chunk| String::from_utf8_lossy(chunk)).collect();
        assert_eq!(response, call.response, "{}", call.sent);
    }
}
