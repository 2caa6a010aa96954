//! Tests the commands that run in a volume's writer: dumps, loads and hooks.

use jaco_runtime::container::Container;

use super::*;

impl Shop {
    /// Returns the id of the database's container, and the content of its file `/done`.
    fn inspect_database(&self) -> (String, Option<Vec<u8>>) {
        let engine = self.site.cluster.host(self.locate("shop/data").0).engine();
        let running = |container: &Container| {
            container.status.is_alive() && container.name.starts_with("jaco.shop.")
        };
        let container = engine.containers().into_iter().find(running).unwrap();
        (container.id.clone(), engine.file(&container.id, "/done"))
    }
}

fn dumped(dump: &Value) -> Value {
    json!({"data": {"backup": dump}})
}

#[tokio::test(start_paused = true)]
async fn adding_changing_and_removing_a_dump_restarts_nothing() {
    let compose = database(&["data"]);
    let shop = Shop::with(&compose, &json!({})).await;
    let before = shop.inspect_database();

    for (dump, bytes) in [("echo one", 4), ("echo three", 6)] {
        let applied = shop.apply(&compose, &dumped(&json!({"dump": dump}))).await;
        assert_warns(&applied, "may be unable to load the dump of db");
        assert_warns(&applied, "nothing schedules the backups of shop/data");
        let backup = shop.back_up("shop/data").await;
        assert_eq!((backup.is_dump, backup.bytes()), (true, bytes));
    }

    shop.apply(&compose, &json!({})).await;
    assert!(!shop.back_up("shop/data").await.is_dump);
    assert_eq!(shop.inspect_database(), before);
}

#[tokio::test(start_paused = true)]
async fn a_dump_that_nothing_can_load_is_refused_with_the_way_out() {
    let shop = Shop::with(&database(&["data"]), &dumped(&json!({"dump": "echo rows"}))).await;
    shop.back_up("shop/data").await;

    let refusal = shop.volume("shop/data").start_restore(&RestoreOptions::new()).await;
    let refusal = format!("{:?}", refusal.unwrap_err());
    assert!(refusal.contains("add `load` beside `dump`"), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn a_load_that_fails_changes_nothing_and_leaves_nothing() {
    // The engine's `cat` reads the dump, but no simulated command writes to a volume.
    for (load, reason) in [("false", "has failed with code 1"), ("cat", "not into its volume")] {
        let volumes = dumped(&json!({"dump": "echo rows", "load": load}));
        let shop = Shop::with(&database(&["data"]), &volumes).await;
        shop.back_up("shop/data").await;
        shop.write("shop/data", "kept");
        let before = shop.inspect_database();

        let started = shop.volume("shop/data").start_restore(&RestoreOptions::new()).await;
        let failure = started.unwrap().wait_at_most(WAIT_TIMEOUT).await.unwrap_err();
        assert!(failure.to_string().contains(reason), "{failure}");
        assert_eq!((shop.inspect_database(), shop.read("shop/data")), (before, "kept".to_owned()));

        let engine = shop.site.cluster.host(shop.locate("shop/data").0).engine();
        let is_clean = |_: &State| {
            engine.containers().len() == 1
                && engine.volume_names().iter().all(|name| !name.contains("_load_"))
        };
        shop.wait_until("the removal of the loader", is_clean).await;
        assert_eq!(shop.client().volume_details(false).await.unwrap().len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn the_successor_of_a_container_runs_its_after_hook() {
    let hooks = json!({"data": {"before": "sleep 20", "after": ["sh", "-c", "echo on > /done"]}});
    let mut compose = database(&["data"]);
    let shop = Shop::with(&compose, &hooks).await;
    let (first, _) = shop.inspect_database();
    shop.volume("shop/data").start_backup(&VolumeBackupOptions::new()).await.unwrap();
    sleep(Duration::from_secs(5)).await;

    compose["services"]["db"]["environment"] = json!({"VERSION": "2"});
    shop.apply(&compose, &hooks).await;
    sleep(Duration::from_secs(30)).await;
    let (second, done) = shop.inspect_database();
    assert_ne!(second, first);
    assert_eq!(done.as_deref(), Some(&b"on\n"[..]));
}

#[tokio::test(start_paused = true)]
async fn a_secret_that_a_failing_command_prints_is_masked() {
    let mut compose = database(&["data"]);
    compose["services"]["db"]["environment"] = json!({"POSTGRES_PASSWORD": "hunter2"});
    let failing = json!(["sh", "-c", "echo wrong password hunter2 >&2; exit 1"]);
    let assert_masked = async |started: Result<StartedTransfer, Error>| {
        let failure = started.unwrap().wait_at_most(WAIT_TIMEOUT).await.unwrap_err();
        assert!(failure.to_string().contains("wrong password •••"), "{failure}");
    };

    let shop = Shop::start().await;
    let data = shop.volume("shop/data");
    for options in [
        json!({"before": failing}),
        json!({"after": failing}),
        json!({"backup": {"dump": failing}}),
    ] {
        shop.apply(&compose, &json!({"data": options})).await;
        assert_masked(data.start_backup(&VolumeBackupOptions::new()).await).await;
    }

    shop.apply(&compose, &dumped(&json!({"dump": "echo rows", "load": failing}))).await;
    shop.back_up("shop/data").await;
    assert_masked(data.start_restore(&RestoreOptions::new()).await).await;
}
