//! The calls that share `TransferOptions` honour or refuse each option.

#![allow(deprecated, reason = "these tests are about the deprecated calls")]

use std::io;

use bytes::Bytes;
use futures::{Stream, stream};
use jaco_client::{
    Client, Error, ErrorCode, TransferOptions,
    model::Timestamp,
    testing::{FakeCluster, pb},
};

const OPTIONS: [&str; 6] = ["from", "to", "copy", "dry_run", "at", "partial"];
pub(crate) const COPY: &str = "5f2c01d9a7e3";

/// Returns a cluster in which `shop/data` is on `node-a`, and has a copy on `node-b`.
pub(crate) fn cluster_with_volume() -> FakeCluster {
    let volume = pb::VolumeSummary {
        id: "shop/data".into(),
        name: "jaco_shop_data".into(),
        deployment: "shop".into(),
        node: "node-a".into(),
        ..Default::default()
    };
    let copy = pb::VolumeCopy {
        id: COPY.into(),
        role: "standing".into(),
        node: "node-b".into(),
        consistency: "pause".into(),
        ..Default::default()
    };

    let fake = FakeCluster::default();
    fake.edit(|tables| tables.volumes.push(volume));
    fake.edit_transfers(|tables| {
        tables.copies.push(copy);
        tables.archives.insert("shop/data".into(), b"old".into());
    });
    fake
}

pub(crate) fn archive() -> impl Stream<Item = io::Result<Bytes>> {
    stream::iter([Ok(Bytes::from("new"))])
}

fn options_with(option: &str) -> TransferOptions {
    let mut options = TransferOptions::default();
    match option {
        "from" => options.from = Some("node-a".parse().unwrap()),
        "to" => options.to = Some("node-b".parse().unwrap()),
        "copy" => options.copy = Some(COPY.into()),
        "at" => options.at = Some(Timestamp(1)),
        "partial" => options.partial = true,
        _ => options.dry_run = true,
    }
    options
}

async fn call(client: &Client, name: &str, options: &TransferOptions) -> Result<(), Error> {
    let volume = "shop/data";
    match name {
        "move" => client.move_volume(volume, options).await.map(drop),
        "evacuate" => client.move_volumes_from(&"node-a".parse()?, options).await.map(drop),
        "clone" => client.clone_volume(volume, "staging/data", options).await.map(drop),
        "export" => client.export_volume(volume, options, |_| ()).await.map(drop),
        "import" => client.import_volume(volume, options, archive()).await.map(drop),
        "restore" => client.restore_volume(volume, None, options).await.map(drop),
        _ => client.promote_volume(volume, options).await.map(drop),
    }
}

#[track_caller]
fn assert_refuses(result: Result<(), Error>, option: &str) {
    let error = result.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::ValidationFailed));
    assert!(error.to_string().contains(&format!("`{option}`")), "{error}");
}

/// The fake accepts every option, like a node of 0.1.2.
#[tokio::test]
async fn an_option_that_a_call_does_not_honour_is_refused_before_anything_is_sent() {
    for (name, honoured) in [
        ("move", &["from", "to", "dry_run"][..]),
        ("evacuate", &["from", "to", "dry_run"]),
        ("clone", &["from", "to", "copy", "dry_run"]),
        ("export", &["from", "copy"]),
        ("import", &["to", "dry_run"]),
        ("restore", &["to", "dry_run", "at", "partial"]),
        ("promote", &["dry_run"]),
    ] {
        for option in OPTIONS {
            let fake = cluster_with_volume();
            let result = call(&fake.client(), name, &options_with(option)).await;

            if honoured.contains(&option) {
                assert!(result.is_ok(), "{name} with {option}: {result:?}");
            } else {
                assert_refuses(result, option);
                assert!(fake.calls().is_empty(), "{name} with {option}");
            }
        }
    }
}

#[tokio::test]
async fn a_dry_run_changes_nothing() {
    for name in ["move", "evacuate", "clone", "import", "restore", "promote"] {
        let fake = cluster_with_volume();
        call(&fake.client(), name, &options_with("dry_run")).await.unwrap();

        fake.edit_transfers(|tables| {
            assert_eq!(tables.transfers, [], "{name}");
            assert_eq!(tables.archives["shop/data"], b"old", "{name}");
        });
    }
}

#[tokio::test]
async fn a_source_node_that_contradicts_the_call_is_refused() {
    let client = cluster_with_volume().client();
    let mut options = TransferOptions::default();
    options.from = Some("node-c".parse().unwrap());
    assert_refuses(call(&client, "evacuate", &options).await, "from");

    options.copy = Some(COPY.into());
    assert_refuses(call(&client, "clone", &options).await, "from");
    assert_refuses(call(&client, "export", &options).await, "from");

    options.from = Some("node-b".parse().unwrap());
    call(&client, "export", &options).await.unwrap();
}
