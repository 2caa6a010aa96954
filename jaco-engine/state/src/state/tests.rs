use std::{collections::BTreeMap, sync::Arc};

use jaco_model::{
    model::{
        AuditKind, CertificateSource, Digest, Domain, IssuanceProgress, JoinToken, NodeId,
        ReplicaState, Timestamp,
    },
    pb,
};
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage};

use super::{
    DataLoss, Issuance, State,
    snapshot::{self, SnapshotError},
};
use crate::{
    command::{
        AdvanceIssuance, Command, IssueToken, KeepAccount, NoteVolumes, RecordAudit, SetFile,
        SetStopped,
    },
    testing::builders::{Scenario, Stack, certificate, name, sealed, token},
};

/// Builds a state with a row in every table.
fn full() -> State {
    let mut s = Scenario::new().with_nodes(2);
    for (secret, rotate) in [("one", false), ("two", true)] {
        s.run(Command::IssueToken(IssueToken { token: token("ci", secret), rotate }));
    }
    let stack = |image| {
        Stack::new("shop").service("web", image, 2).stateful("db", "db:1").route(
            "shop.example",
            "/",
            "web",
        )
    };
    let ids = s.deploy(stack("web:1"));
    s.observe(&ids[0], ReplicaState::Degraded);
    s.run(stack("web:2"));
    s.run_as(
        Some("r1"),
        Command::HoldDeployment(SetStopped { deployment: name("shop"), stopped: false }),
    );
    s.run(Command::SetFile(SetFile {
        id: name("secret/db"),
        content: sealed(b"content"),
        size: 7,
        deployments: vec!["shop".into()],
    }));
    s.run(Command::RecordAudit(RecordAudit {
        kind: AuditKind::Exec,
        payload: BTreeMap::from([("replica".into(), "shop.web.1".into())]),
    }));
    let domain = name::<Domain>("shop.example");
    let row = IssuanceProgress::new(Timestamp(0));
    s.run(Command::AdvanceIssuance(Box::new(AdvanceIssuance {
        issuance: Issuance { domain, row, challenges: Vec::new(), version: 0 },
        certificate: Some(certificate("shop.example", CertificateSource::Acme)),
    })));
    s.run(Command::KeepAccount(KeepAccount {
        directory: "https://ca.example".into(),
        email: "ops@example.com".into(),
        credentials: Some(sealed(b"account")),
    }));
    let replica = s.state.replicas().next().expect("the deployment has replicas").clone();
    let volumes = BTreeMap::from([("/data".to_owned(), "unnamed".into())]);
    let replicas = BTreeMap::from([(replica.id.clone(), volumes)]);
    s.run(Command::NoteVolumes(NoteVolumes { node: replica.node, replicas, removal: None }));
    let join = JoinToken {
        hash: Digest::of(b"join"),
        issued_at: Timestamp(1),
        expires_at: Timestamp(2),
        consumed_by: Some(name("node-2")),
    };
    s.state.join_tokens.put(join.hash, Arc::new(join));
    let planned = s.state.service_of_replica(&replica).unwrap().clone();
    s.state.tasks.put(name("shop.web.run.1"), Arc::new(crate::testing::builders::task(planned)));
    s.state
        .inactive_services
        .put(name("shop"), Arc::new(crate::testing::builders::inactive_services()));
    let transfer = crate::testing::builders::transfer();
    let copy = jaco_model::model::VolumeCopy::new(
        &transfer.copy,
        Default::default(),
        &transfer.to,
        &transfer.volumes,
    );
    let status = jaco_model::model::VolumeBackupStatus::new(transfer.volumes[0].clone());
    s.state.volume_backups.put(status.volume.name.clone(), Arc::new(status));
    Arc::make_mut(&mut s.state.monitoring).filling_disks.insert(NodeId(1), Default::default());
    let drill = Some(jaco_model::model::Drill::new(name("shop"), Timestamp(8)));
    let preview = Some(super::PreviewLease { of: name("base"), expires_at: Timestamp(9) });
    s.state.modes.put(
        name("shop"),
        Arc::new(super::DeploymentMode {
            drill,
            maintenance: Some(Vec::new()),
            maintenance_since: Some(Timestamp(7)),
            preview,
        }),
    );
    let cause = jaco_model::model::DeletionCause::Expired;
    let tombstone = super::Tombstone { node: name("a"), directory: "c1".into(), cause };
    s.state.tombstones.put((name("a"), "c1".into()), Arc::new(tombstone));
    let protection = super::VolumeProtection {
        deployment: name("shop"),
        name: "shop_data".into(),
        policy: Default::default(),
        writers: [name("db")].into(),
        alias: Some("pgdata".into()),
    };
    s.state.protections.put((name("shop"), "shop_data".into()), Arc::new(protection));
    let history = crate::testing::builders::data_history();
    s.state.data_histories.put(history.lineage.clone(), Arc::new(history));
    s.state.copies.put(copy.id.clone(), Arc::new(copy));
    s.state.transfers.put(transfer.id.clone(), Arc::new(transfer));
    let key = s.state.virtual_addresses().next().unwrap().key.clone();
    let row = jaco_model::model::VirtualAddress { key, address: [10, 242, 0, 99].into() };
    let released = super::ReleasedAddress { row, at: Timestamp(7) };
    s.state.released_addresses.put(released.row.address, Arc::new(released));
    s.state.volumes_left_at.put(name("shop.db.9"), Arc::new(4));
    s.state.failed_replicas.put((replica.id.clone(), replica.generation), replica);
    let closed = BTreeMap::from([("80/tcp".to_owned(), "in use".to_owned())]);
    s.state.closed_listeners.put(NodeId(1), Arc::new(closed));
    let loss = DataLoss {
        description: "shop/data was forgotten".to_owned(),
        at: Timestamp(3),
        successor: Some((Digest::of(b"container"), 2)),
        intact_on: Some(NodeId(2)),
    };
    s.state.data_losses.put((name("shop"), name("db")), Arc::new(loss));
    s.state.inventoried_nodes.put(NodeId(1), Arc::new(()));
    s.state.owners.put("network:proxy".to_owned(), Arc::new(name("shop")));
    let access = s.state.access_settings.with("shared_resources", "network:proxy").unwrap();
    s.state.access_settings = Arc::new(access);
    Arc::make_mut(&mut s.state.edge).records.insert([192, 0, 2, 1].into());
    s.state.repos.put(name("infra"), Arc::new(crate::repos::tests::create_repo()));
    let updates = super::UpdateRecord { pending: Some(Default::default()), ..Default::default() };
    s.state.updates.put(name("shop"), Arc::new(updates));
    Arc::make_mut(&mut s.state.update_settings).exceptions.push("shop/db".to_owned());
    s.state.traefik_config = Some(Arc::new(crate::testing::builders::traefik_config("http: {}")));
    s.state
}

#[test]
fn a_snapshot_has_every_table() {
    let pool = DescriptorPool::decode(pb::DESCRIPTORS).unwrap();
    let descriptor = pool.get_message_by_name("jaco.v1.Snapshot").unwrap();
    let bytes = snapshot::write(&full());
    let message = DynamicMessage::decode(descriptor.clone(), bytes.as_slice()).unwrap();
    for table in descriptor.fields() {
        assert!(message.has_field(&table), "{} is empty in a full state", table.name());
    }
    let read = snapshot::read(&bytes).unwrap();
    let again = DynamicMessage::decode(descriptor, snapshot::write(&read).as_slice()).unwrap();
    assert_eq!(message, again, "reading and writing changes no table");
}

#[test]
fn states_are_the_same_if_their_snapshots_are() {
    let state = full();
    let bytes = snapshot::write(&state);
    assert!(state.has_same_snapshot(&snapshot::read(&bytes).unwrap()));
    let pool = DescriptorPool::decode(pb::DESCRIPTORS).unwrap();
    let descriptor = pool.get_message_by_name("jaco.v1.Snapshot").unwrap();
    for table in descriptor.fields() {
        let mut message = DynamicMessage::decode(descriptor.clone(), bytes.as_slice()).unwrap();
        message.clear_field(&table);
        let without = message.transcode_to::<pb::Snapshot>().unwrap().encode_to_vec();
        let other = snapshot::read(&without).unwrap();
        let is_same = snapshot::write(&other) == bytes;
        assert_eq!(state.has_same_snapshot(&other), is_same, "without {}", table.name());
    }
}

#[test]
fn a_snapshot_replaces_what_was_there() {
    let empty = snapshot::read(&snapshot::write(&State::default())).unwrap();
    assert_eq!(empty.deployments().count(), 0);
    assert_eq!(snapshot::write(&empty), snapshot::write(&State::default()));
}

#[test]
fn damage_and_newer_versions_are_told_apart() {
    let bytes = snapshot::write(&full());
    for cut in 1..bytes.len() {
        if let Ok(state) = snapshot::read(&bytes[..cut]) {
            // A cut between two rows gives a shorter valid snapshot. The checksum of the storage
            // detects that.
            assert_ne!(snapshot::write(&state), bytes);
        }
    }
    let mut newer = pb::Snapshot::decode(bytes.as_slice()).unwrap();
    newer.version += 1;
    let error = snapshot::read(&newer.encode_to_vec()).unwrap_err();
    assert!(matches!(error, SnapshotError::Newer { found: 2 }), "{error}");
    let mut unknown = bytes;
    prost::encoding::string::encode(99, &"a table to come".to_owned(), &mut unknown);
    assert!(matches!(snapshot::read(&unknown).unwrap_err(), SnapshotError::UnknownContent));
}
