//! Takes the example `orders` through an ordinary month.

use std::{fs, path::Path};

use jaco_client::UpdateOptions;
use jaco_runtime::container::label;

use super::*;

const DAY: Duration = Duration::from_hours(24);
const FILES: [&str; 7] = [
    ".env",
    "app/Dockerfile",
    "app/web.py",
    "compose.yml",
    "initdb/10-extensions.sql",
    "nginx.conf",
    "secrets/db_password.txt",
];

fn read_example(file: &str) -> String {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/stacks");
    fs::read_to_string(examples.join("orders").join(file)).unwrap()
}

/// Commits a file of the example with another line at its end.
fn append(git: &RepoSite, file: &str, line: &str) {
    let content = format!("{}{line}\n", read_example(file));
    git.forge.push("main", &[(&format!("orders/{file}"), &content)]);
}

/// Lets each run of the migration succeed.
fn play_migrations(git: &RepoSite) {
    let engines = Vec::from_iter(git.site.cluster.hosts().iter().map(|host| host.engine().clone()));
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            for engine in &engines {
                let mut containers = engine.containers();
                containers.retain(|container| container.labels[label::SERVICE] == "migrate");
                for container in containers.iter().filter(|container| container.status.is_alive()) {
                    engine.exit(&container.id, 0);
                }
            }
        }
    });
}

fn publish_builds(git: &RepoSite, day: u32) {
    for host in git.site.cluster.hosts() {
        for (number, image) in ["postgres:15", "redis:7", "nginx:stable"].into_iter().enumerate() {
            host.engine().move_tag(image, &format!("sha256:{day:032}{number:032}"));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_ordinary_month_of_the_example_asks_nothing() {
    let mut git =
        start(RepoOptions::new().with_allow_builds(true), &[(SHOP, &render_web(1))]).await;
    git.label_builders().await;
    play_migrations(&git);
    publish_builds(&git, 0);
    for file in FILES {
        append(&git, file, "");
    }
    git.sync(SyncOptions::new()).await;
    let orders = named("orders");

    for day in 1..=30 {
        // Every seventh release is reverted.
        let release = if day % 7 == 0 { day - 2 } else { day };
        append(&git, "app/web.py", &format!("# release {release}"));
        match day % 10 {
            3 => append(&git, ".env", &format!("GREETING=day-{day}")),
            6 => append(&git, "nginx.conf", &format!("# day {day}")),
            9 => append(&git, "initdb/10-extensions.sql", &format!("-- day {day}")),
            _ => {}
        }
        git.sync(SyncOptions::new()).await;
        assert_state(&git, "orders", StackState::Deployed, "");
        assert_eq!(git.stack("orders").warnings, [""; 0], "day {day}");

        if day % 5 == 0 {
            publish_builds(&git, day);
            let update = git.site.client().update_images(&orders, &UpdateOptions::new()).await;
            assert!(update.unwrap().revision.is_some());
        }
        assert!(git.wait_until(|| git.is_idle()).await);
        if day % 4 == 0 {
            git.site.client().restart(&orders, &[]).await.unwrap();
        }
        git.pass(Duration::from_mins(1)).await;
        git.site.skip(DAY);
    }
    assert_eq!(git.list_problems().await, []);
}
