//! Measures copies and moves of 2 GiB, of which 1% changes, and compares the first copy with `rsync`.

use std::{
    cell::Cell,
    fs::{self, File},
    io::{self, Read as _},
    os::unix::fs::FileExt as _,
    path::Path,
    time::Instant,
};

use jaco_harness::{Cluster, Process, Result, Run as _, Stack, Timeout, run, until};
use serde_json::Value;

use crate::{
    Measure::Cost,
    Samples,
    ingress::{failed, write},
};

const PAGE_BYTES: u64 = 8192;
const TABLE_PAGES: u64 = (2 << 30) / PAGE_BYTES;
/// After the first copy, the service keeps touching its table, so that every pass must read all of it.
pub(crate) const COMPOSE: &str = "services:
  db:
    image: busybox:rig
    pull_policy: never
    stop_signal: SIGKILL
    command: [sh, -c, 'while sleep 0.5; do test -e /data/active && touch /data/table; done']
    volumes: ['data:/data']
volumes: {data: {}}
";

macro_rules! name_measures {
    ($files:literal) => {
        [
            concat!("First copy, ", $files, " files (s)"),
            concat!("Pause of a copy, ", $files, " files (s)"),
            concat!("Downtime of a move, ", $files, " files (s)"),
            concat!("Bytes sent per changed byte, ", $files, " files"),
            concat!("Memory added to a daemon, ", $files, " files (MiB)"),
        ]
    };
}

/// Measures a formed cluster of two nodes.
///
/// # Errors
/// Fails if a transfer fails.
pub fn compare_volumes(cluster: &mut Cluster, rounds: u8) -> Result<Samples> {
    let mut samples = Samples::default();
    for (files, measures) in (0..rounds)
        .flat_map(|_| [(5_000, name_measures!("5,000")), (50_000, name_measures!("50,000"))])
    {
        let daemons = cluster.nodes_mut().iter_mut().filter_map(|node| Some(node.process()?.pid()));
        let daemons = daemons.map(|pid| (pid, read_memory(pid))).collect();
        let (own, rsync) =
            VolumeRound { cluster, daemons, growth: Cell::new(0.0) }.measure(files)?;
        measures
            .into_iter()
            .zip(own)
            .for_each(|(measure, value)| samples.add(Cost(measure), "JACO", value));
        samples.add(Cost(measures[0]), "rsync", rsync);
    }
    Ok(samples)
}

/// Returns the anonymous memory of a process in MiB.
pub(crate) fn read_memory(pid: i32) -> f64 {
    crate::usage::read_mebibytes(pid, "RssAnon")
}

fn fill(volume: &Path, files: u32) -> io::Result<()> {
    io::copy(
        &mut File::open("/dev/urandom")?.take(TABLE_PAGES * PAGE_BYTES),
        &mut File::create(volume.join("table"))?,
    )?;
    (0..files).try_for_each(|number| {
        let directory = volume.join((number / 1000).to_string());
        fs::create_dir_all(&directory)
            .and_then(|()| fs::write(directory.join(number.to_string()), [b'x'; 2000]))
    })
}

pub(crate) fn change_pages(volume: &Path, first: u64) -> Result<()> {
    let table =
        File::options().write(true).open(volume.join("table")).map_err(failed("open", volume))?;
    (first..TABLE_PAGES)
        .step_by(100)
        .try_for_each(|page| table.write_all_at(b"changed", page * PAGE_BYTES))
        .map_err(failed("write", volume))
}

struct VolumeRound<'a> {
    cluster: &'a Cluster,
    /// The daemons with their memory at the start.
    daemons: Vec<(i32, f64)>,
    growth: Cell<f64>,
}

impl VolumeRound<'_> {
    fn apply(&self, hosts: &str, interval: &str) -> Result<()> {
        let jaco = format!(
            "deployment: shop\nservices: [{{name: db, placement: hosts, hosts: [{hosts}]}}]\nvolumes: {{data: {{copy: {interval}, max_pause: 1m}}}}"
        );
        let stack = Stack::write(self.cluster.rig().directory().join("shop"), &jaco, COMPOSE)?;
        self.cluster.cli(0).run(&["apply", &stack.manifest(), "--wait"]).map(drop)
    }

    /// Waits for a row of `jaco volume <list>`, and samples the memory meanwhile.
    fn wait_for(&self, list: &str, is_expected: impl Fn(&&Value) -> bool) -> Result<Value> {
        until(Timeout::LONG, list, || {
            self.growth.set(
                self.daemons
                    .iter()
                    .map(|(pid, before)| read_memory(*pid) - before)
                    .fold(self.growth.get(), f64::max),
            );
            let rows =
                self.cluster.cli(0).json(&["volume", list]).map_err(|error| error.to_string())?;
            rows.as_array()
                .into_iter()
                .flatten()
                .find(&is_expected)
                .cloned()
                .ok_or(rows.to_string())
        })
    }

    /// Returns the Unix time of the last event of a kind before a time.
    fn find_event(&self, host: usize, kind: &str, before: f64) -> Result<f64> {
        let times = self.cluster.rig().host(host).engine().docker(&[
            "events",
            "--since=1h",
            "--until=0s",
            &format!("--filter=event={kind}"),
            "--format={{.TimeNano}}",
        ])?;
        let mut times = times.lines().filter_map(|time| Some(time.parse::<f64>().ok()? / 1e9));
        Ok(times.rfind(|time| *time < before).unwrap_or(f64::NAN))
    }

    fn time_rsync(&self, volume: &str) -> Result<f64> {
        let rig = self.cluster.rig();
        let address = self.cluster.rig().host(1).address();
        let config = rig.directory().join("rsyncd.conf");
        let directory = rig.directory().display().to_string();
        write(
            &config,
            &format!(
                "reverse lookup = no\n[rig]\npath = {directory}\nuid = 0\ngid = 0\nread only = no\n"
            ),
        )?;
        let _server = Process::start(
            rig.host(1).command("rsync").args(["--daemon", "--no-detach", "--config"]).arg(&config),
            &config.with_extension("log"),
        )?;
        until(Timeout::SHORT, "rsync", || {
            rig.host(0)
                .command("rsync")
                .arg(format!("{address}::"))
                .text()
                .map_err(|error| error.to_string())
        })?;
        run("sync", &["-f", volume])?;
        let began = Instant::now();
        rig.host(0)
            .command("rsync")
            .args(["-aHAXS", "--numeric-ids", volume, &format!("{address}::rig/rsynced")])
            .text()?;
        run("sync", &["-f", &directory])?;
        let took = began.elapsed().as_secs_f64();
        run("sh", &["-c", "rm -r $0/rsynced; sync -f $0", &directory]).map(|_| took)
    }

    fn measure(&self, files: u32) -> Result<([f64; 5], f64)> {
        self.apply("node1", "off")?;
        let directory = self.cluster.rig().host(0).engine().docker(&[
            "volume",
            "inspect",
            "--format={{.Mountpoint}}",
            "jaco_shop_data",
        ])?;
        let volume = Path::new(&directory);
        let cli = self.cluster.cli(0);
        fill(volume, files).map_err(failed("write", volume))?;
        let rsync = self.time_rsync(&directory)?;
        let began = Instant::now();
        self.apply("node1", "1h")?;
        let first = self.wait_for("copies", |copy| !copy["taken_at"].is_null())?;
        let first_copy = began.elapsed().as_secs_f64();

        write(&volume.join("active"), "")?;
        change_pages(volume, 0)?;
        self.apply("node1", "1s")?;
        self.wait_for("transfers", |transfer| transfer["kind"] == "copy")?;
        self.apply("node1, node2", "1h")?;
        self.wait_for("copies", |copy| copy["taken_at"] != first["taken_at"])?;
        // The next copy may have paused the service again.
        let resumed = self.find_event(0, "unpause", f64::MAX)?;
        let pause = resumed - self.find_event(0, "pause", resumed)?;

        change_pages(volume, 50)?;
        let started = cli.json(&["volume", "move", "shop/data"])?;
        let moved = self.wait_for("transfers", |transfer| {
            transfer["id"] == started["id"] && transfer["phase"] == "done"
        })?;
        self.apply("node2", "off")?;
        let restarted = self.find_event(1, "start", f64::MAX)?;
        let downtime = restarted - self.find_event(0, "kill", restarted)?;
        let sent = moved["sent_bytes"].as_f64().unwrap_or(f64::NAN)
            / (TABLE_PAGES / 100 * PAGE_BYTES) as f64;
        // The standing copy in the other direction may have begun.
        cli.try_run(&["volume", "cancel", "shop/data"])?;
        cli.run(&["delete", "shop", "--volumes", "--wait"])?;
        Ok(([first_copy, pause, downtime, sent, self.growth.get()], rsync))
    }
}
