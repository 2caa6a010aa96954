//! Follows "All hosts are lost" in `docs/operations/recovery.md`, with the example stack and MinIO.

use std::{
    process::Command,
    time::{Instant, UNIX_EPOCH},
};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{ApplicationImage, Process, Run as _, Timeout, until};
use rustix::process::Signal;

use super::{
    journey::{copy_example, read_summary},
    manual::{check_with_restic, run_script},
    project::{Project, WAIT},
    testbed::{Testbed, assert_mentions},
};
use crate::restores::text;

pub(super) const BUILD: &[&str] = &["--build", "--wait=240s"];

const ACCESS_KEY: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "jaco"), ("AWS_SECRET_ACCESS_KEY", "password")];

pub(crate) struct Minio {
    process: Process,
    pub(crate) bucket: String,
}

impl Minio {
    /// Returns whether the server is not installed, and records that.
    pub(crate) fn is_missing(fleet: &Fleet) -> bool {
        let is_missing = Command::new("minio").arg("--version").text().is_err();
        if is_missing {
            fleet.skip("minio is not in PATH; conda-forge has it as minio-server");
        }
        is_missing
    }

    pub(crate) fn start(fleet: &Fleet) -> Outcome<Self> {
        let address = format!("{}:9000", fleet.cluster().rig().gateway());
        let directory = fleet.scratch()?.join("minio");
        let mut server = Command::new("minio");
        server
            .args(["server", "--quiet", "--address", &address])
            .arg(&directory)
            .env("HOME", fleet.scratch()?);
        server.envs([
            ("MINIO_UPDATE", "off"),
            ("MINIO_BROWSER", "off"),
            ("MINIO_ROOT_USER", "jaco"),
            ("MINIO_ROOT_PASSWORD", "password"),
        ]);
        let minio = Self {
            process: Process::start(&mut server, &directory.with_extension("log"))?,
            bucket: format!("http://{address}/backups"),
        };
        until(Timeout::LONG, "MinIO", || {
            minio.call("", &["-X", "PUT"]).map_err(|error| error.to_string())
        })?;
        Ok(minio)
    }

    /// Makes the bucket the target of the cluster, and waits for a backup in it.
    pub(crate) fn receive_backup(&self, fleet: &Fleet) -> Outcome {
        self.become_target(fleet, &fleet.cli(0))?;
        fleet.cli(0).run(&["cluster", "set", "backup_schedule", "* * * * *"])?;
        Ok(until(Timeout(std::time::Duration::from_mins(2)), "a backup", || {
            self.download_cluster_backup(fleet).map(drop).map_err(|error| error.to_string())
        })?)
    }

    fn become_target(&self, fleet: &Fleet, cli: &jaco_harness::Cli) -> Outcome {
        let setup = format!(
            "echo jaco:password | jaco secret set backup-store --deployments none
             jaco cluster set backup_credentials backup-store
             jaco cluster set backup_target s3+{0}/cluster
             jaco cluster set volume_backup_target s3+{0}/volumes
             jaco backup --test-target",
            self.bucket
        );
        run_script(cli, &fleet.scratch()?, &setup).map(drop)
    }

    fn call(&self, path: &str, flags: &[&str]) -> Outcome<String> {
        let signed = [
            "-fsS",
            "--noproxy",
            "*",
            "--aws-sigv4",
            "aws:amz:us-east-1:s3",
            "-u",
            "jaco:password",
            "-H",
            "x-amz-content-sha256: UNSIGNED-PAYLOAD",
        ];
        Ok(Command::new("curl")
            .args(signed)
            .args(flags)
            .arg(format!("{}{path}", self.bucket))
            .text()?)
    }

    fn list_keys(&self, prefix: &str) -> Outcome<Vec<String>> {
        let listing = self.call(&format!("?prefix={prefix}"), &[])?;
        let keys = listing.split("<Key>").filter_map(|rest| rest.split_once("</Key>"));
        Ok(keys.map(|(key, _)| key.to_owned()).collect())
    }

    /// Deletes the files whose paths contain a text.
    pub(super) fn remove_objects(&self, part: &str) -> Outcome {
        for key in self.list_keys("")?.iter().filter(|key| key.contains(part)) {
            self.call(&format!("/{key}"), &["-X", "DELETE"])?;
        }
        Ok(())
    }

    /// Downloads the files whose paths have this beginning, and returns their local paths.
    fn download(&self, fleet: &Fleet, prefix: &str) -> Outcome<Vec<String>> {
        let mut paths = Vec::new();
        for key in self.list_keys(prefix)? {
            let path = fleet.scratch()?.join(&key).display().to_string();
            self.call(&format!("/{key}"), &["--create-dirs", "-o", &path])?;
            paths.push(path);
        }
        if paths.is_empty() {
            return Err(format!("the bucket has no file below {prefix}").into());
        }
        Ok(paths)
    }

    /// Downloads the newest backup of the cluster, and returns its local path.
    fn download_cluster_backup(&self, fleet: &Fleet) -> Outcome<String> {
        let paths = self.download(fleet, "cluster")?;
        // The repository of the images is stored beside the backups.
        let newest = paths.into_iter().rfind(|path| path.ends_with(".tar.gz"));
        Ok(newest.ok_or("the bucket has no backup of the cluster")?)
    }
}

pub(crate) fn the_example_stack_returns_from_a_bucket_after_the_loss_of_all_hosts(
    fleet: &mut Fleet,
) -> Outcome {
    if Minio::is_missing(fleet) {
        return Ok(());
    }
    fleet.cluster().rig().load_applications(&ApplicationImage::EXAMPLE)?;
    let mut minio = Minio::start(fleet)?;
    let project = copy_example(fleet, "laptop", "orders")?;
    let mut testbed = Testbed::form(fleet)?;
    testbed.laptop = testbed.laptop.with_engine(&testbed.fleet.engine(0));
    project.apply_with(&testbed.laptop, BUILD)?;
    let backup = back_up_overnight(&testbed, &project, &minio)?;
    let summary = read_summary(&testbed.connect_database(&project)?)?;
    assert!(summary["orders"] == 100_000 && summary["consistent"] == true, "{summary}");

    let before = project.find_container("db")?;
    // The store hangs for longer than one request may take.
    minio.process.signal(Signal::STOP);
    let hung = testbed.laptop.try_run(&["volume", "backup", "orders/pgdata", "--wait=45s"]);
    minio.process.signal(Signal::CONT);
    assert_mentions(&hung?, &["the backup continues"]);
    testbed.fleet.cluster().wait_everywhere(
        &[0],
        Timeout::LONG,
        "the end of the backup",
        &["volume", "transfers"],
        |all| {
            all.as_array().is_some_and(|all| all.iter().all(|transfer| transfer["phase"] == "done"))
        },
    )?;
    project.assert_untouched("db", &before)?;

    // The second time, a single host with a new name replaces all three.
    for (name, hosts) in [("node1", 3), ("rescue", 1)] {
        destroy_hosts(testbed.fleet, name)?;
        let began = Instant::now();
        restore_cluster(&mut testbed, &["--input", &backup], name, hosts)?;
        let cli = &testbed.laptop;
        assert!(project.list_running("db")?.is_empty(), "the database has started empty");
        assert_mentions(
            &cli.run(&["volume", "backups"])?,
            &["orders/pgdata", "orders/redis.1:/data"],
        );
        cli.run(&["volume", "restore", "orders/pgdata", WAIT])?;
        let database_time = began.elapsed();
        cli.run(&["volume", "restore", "orders/redis.1:/data", WAIT])?;
        for lost in ["node1", "node2", "node3"].into_iter().filter(|_| hosts == 1) {
            cli.run(&["node", "remove", lost, "--force"])?;
        }
        project.apply_with(cli, BUILD)?;
        let host = testbed.fleet.cluster().rig().host(hosts - 1);
        let page = until(Timeout::NORMAL, "the site", || {
            host.http_get(&format!("http://{}:8080/summary", host.address()))
                .map_err(|error| error.to_string())
        })?;
        testbed.fleet.record(
            name,
            format!("database after {database_time:.0?}, site after {:.0?}", began.elapsed()),
        );
        assert_eq!(
            (&page.parse::<serde_json::Value>()?, &*project.run("redis", "redis-cli get kept")?),
            (&summary, "yes")
        );
        testbed.connect_database(&project)?.check_integrity()?;

        let repository =
            text(&cli.json(&["volume", "backup", "orders/pgdata", WAIT])?["backup"], "repository");
        let own = repository.split_once("/backups/").ok_or("it is elsewhere")?.1;
        minio.download(testbed.fleet, "volumes")?;
        for repository in
            [own, own.split_once('.').ok_or("it writes to the original repository")?.0]
        {
            check_with_restic(
                &testbed.fleet.scratch()?,
                repository,
                &testbed.recovery_key,
                "/pgdata",
                "test -s restored/pgdata/PG_VERSION",
            )?;
        }
    }
    Ok(())
}

/// Schedules daily backups for a moment later, and adds rows after the first ones. Returns the downloaded backup of the cluster.
fn back_up_overnight(testbed: &Testbed<'_>, project: &Project, minio: &Minio) -> Outcome<String> {
    let fleet = &*testbed.fleet;
    let cli = &testbed.laptop;
    let schedule = |setting| -> Outcome {
        let at = UNIX_EPOCH.elapsed()?.as_secs() + 5;
        Ok(cli
            .run(&[
                "cluster",
                "set",
                setting,
                &format!("{} {} {} * * *", at % 60, at / 60 % 60, at / 3600 % 24),
            ])
            .map(drop)?)
    };
    let wait_for = |count| {
        fleet.cluster().wait_everywhere(
            &[0],
            Timeout::LONG,
            "backups",
            &["volume", "backups"],
            |all| all.as_array().is_some_and(|all| all.len() >= count),
        )
    };
    minio.become_target(fleet, cli)?;
    cli.run(&["cluster", "set", "volume_backup_schedule", "0 3 29 2 *"])?;
    wait_for(2)?;
    schedule("backup_schedule")?;
    let backup = until(Timeout::NORMAL, "the cluster's backup", || {
        minio.download_cluster_backup(fleet).map_err(|error| error.to_string())
    })?;
    testbed.connect_database(project)?.query("call fill_orders(100000)")?;
    project.run("redis", "redis-cli set kept yes; redis-cli save")?;
    schedule("volume_backup_schedule")?;
    wait_for(4)?;
    Ok(backup)
}

/// Leaves nothing on the hosts but the images of registries. The first host gets this name.
pub(super) fn destroy_hosts(fleet: &mut Fleet, name: &str) -> Outcome {
    fleet.cluster_mut().nodes_mut().iter_mut().try_for_each(|node| node.kill())?;
    for (host, node) in fleet.cluster().rig().hosts().iter().zip(fleet.cluster().nodes()) {
        node.delete_state()?;
        host.engine().remove_everything();
        host.remove_cluster_state()?;
        for image in host
            .engine()
            .docker(&["images", "--format={{.Repository}}:{{.Tag}}"])?
            .lines()
            .filter(|image| image.contains("orders") || image.contains("jaco"))
            // Another scenario has pulled these by digest.
            .filter(|image| !image.ends_with(":<none>"))
        {
            host.engine().docker(&["rmi", "-f", image])?;
        }
    }
    let config = fleet.cluster().node(0).config();
    Ok(std::fs::write(
        config,
        std::fs::read_to_string(config)?.replace("node_name: node1", &format!("node_name: {name}")),
    )?)
}

/// Restores the cluster from a `source`, which are options of `jaco restore`, and joins hosts.
pub(super) fn restore_cluster(
    testbed: &mut Testbed<'_>,
    source: &[&str],
    name: &str,
    hosts: usize,
) -> Outcome {
    let cluster = testbed.fleet.cluster_mut();
    let mut restore = cluster.cli(0).command(&[&["restore", "--name", name], source].concat());
    restore
        .envs(ACCESS_KEY)
        .env("JACO_DATA_DIR", cluster.node(0).data_dir())
        .env("JACO_RECOVERY_KEY", &testbed.recovery_key)
        .text()?;
    cluster.start()?;
    cluster.wait_voters(&[0], Timeout::NORMAL, 1)?;
    (1..hosts).try_for_each(|host| cluster.join(host, 0).map(drop))?;
    let are_ready = |nodes: &serde_json::Value| {
        nodes.as_array().into_iter().flatten().filter(|node| node["status"] == "ready").count()
            == hosts
    };
    Ok(cluster.wait_everywhere(
        &[0],
        Timeout::NORMAL,
        "ready nodes",
        &["node", "list"],
        are_ready,
    )?)
}
