//! Writing and reading a backup of 100 deployments with 10,000 replicas: time and memory.
//!
//! `cargo bench -p jaco-engine --features testing --bench backup`

use std::{
    io::{self, Cursor},
    sync::Arc,
};

use jaco_backup::{BackupArchive, RecoveryKey, RecoverySecret};
use jaco_control::contents::ContentStore;
use jaco_engine::{
    backup::BackupSource,
    testing::world::{World, service},
};
use jaco_state::{seal::Keyring, state::snapshot};

const NODES: usize = 50;
const DEPLOYMENTS: usize = 100;
const REPLICAS_EACH: u32 = 100;

/// Counts the memory that a backup needs.
#[global_allocator]
static ALLOCATOR: divan::AllocProfiler = divan::AllocProfiler::system();

fn main() {
    divan::main();
}

/// Returns the cluster.
fn ten_thousand_replicas() -> BackupSource {
    let nodes: Vec<_> = (0..NODES).map(|n| format!("n-{n}")).collect();
    let mut world = World::new(&nodes.iter().map(String::as_str).collect::<Vec<_>>());
    for n in 0..DEPLOYMENTS {
        world.deploy(&format!("d-{n}"), &[("web", service(REPLICAS_EACH), "web:1")]);
        world.step_of(&format!("d-{n}"));
    }
    world.agents(&[]);
    assert_eq!(world.state().replicas().count(), 10_000);
    BackupSource {
        cluster: world.state().cluster().expect("the world has a cluster").id,
        state: Arc::clone(world.state()),
        keyring: Keyring::ephemeral(),
        contents: Arc::new(ContentStore::new("/nonexistent".into())),
        recipients: vec![RecoveryKey::generate().recipient()],
        term: 1,
        leader: None,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        taken_at: world.now(),
        stale: false,
    }
}

#[divan::bench]
fn write(bencher: divan::Bencher<'_, '_>) {
    let source = ten_thousand_replicas();
    bencher.bench(|| source.write(io::sink()));
}

/// Checks the backup and reads its state, as the first start after a restoration does.
#[divan::bench]
fn read(bencher: divan::Bencher<'_, '_>) {
    let mut file = Vec::new();
    let key = RecoveryKey::generate();
    let source = BackupSource { recipients: vec![key.recipient()], ..ten_thousand_replicas() };
    source.write(&mut file).expect("memory can be written");
    let secret = RecoverySecret::Key(key);
    bencher.bench(|| {
        let archive = BackupArchive::open(Cursor::new(&file)).expect("a complete backup");
        archive.open_keys(&secret).expect("its own key");
        snapshot::read(archive.snapshot()).expect("a state")
    });
}
