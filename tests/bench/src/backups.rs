//! Compares backups and restores with restic: of 2 GiB, after changes, and of many small files.

use std::{
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use jaco_harness::{Cluster, Process, Result, Run as _, Stack, Timeout, run, until};

use crate::{
    Measure::Cost,
    Samples,
    volumes::{COMPOSE, change_pages, read_memory},
};

const LIMIT: Timeout = Timeout(Duration::from_mins(20));

/// Measures a formed cluster of one node.
///
/// # Errors
/// Fails if a backup or a restore does.
pub fn compare_backups(cluster: &mut Cluster, rounds: u8) -> Result<Samples> {
    let mut bench = BackupBench::new(cluster);
    for _ in 0..rounds {
        let copy_seconds = bench.prepare("head -c 2G /dev/urandom >table", 5)?;
        let first = bench.back_up()?;
        bench.add("First backup of 2 GiB (s)", first.map(|cost| cost.seconds));
        bench.add(
            "First backup and first copy (s)",
            [first[0].seconds + copy_seconds, first[1].seconds],
        );
        bench.run_script("head -c 20M /dev/urandom >>table")?;
        let second = bench.back_up()?;
        bench.add("Second backup (s)", second.map(|cost| cost.seconds));
        bench.add("Stored for 20 MiB in one piece (MiB)", second.map(|cost| cost.stored));
        change_pages(Path::new(&bench.volume), 0)?;
        bench.add(
            "Stored for 20 MiB of scattered pages (MiB)",
            bench.back_up()?.map(|cost| cost.stored),
        );
        bench.add("Restore of 2 GiB (s)", bench.restore()?.map(|cost| cost.seconds));
    }
    Ok(bench.samples)
}

/// Measures a formed cluster of one node with 200,000 small files, or a million in the long form.
///
/// # Errors
/// Fails if a backup or a restore does.
pub fn compare_backup_memory(cluster: &mut Cluster, rounds: u8, is_long: bool) -> Result<Samples> {
    let (thousands, measure) = match is_long {
        true => (1000, "Memory for a backup of a million files (MiB)"),
        false => (200, "Memory for a backup of 200,000 files (MiB)"),
    };
    let mut bench = BackupBench::new(cluster);
    for _ in 0..rounds {
        bench.prepare("true", thousands)?;
        bench.add(measure, bench.back_up()?.map(|cost| cost.memory));
        bench.add("Memory for their restore (MiB)", bench.restore()?.map(|cost| cost.memory));
    }
    Ok(bench.samples)
}

#[derive(Clone, Copy)]
struct CommandCost {
    seconds: f64,
    /// The peak of restic, or the growth of the daemon, in MiB.
    memory: f64,
    /// The growth of the repository in MiB.
    stored: f64,
}

struct BackupBench<'a> {
    cluster: &'a Cluster,
    /// The daemon with its memory at the start.
    daemon: (i32, f64),
    volume: String,
    samples: Samples,
}

impl<'a> BackupBench<'a> {
    fn new(cluster: &'a mut Cluster) -> Self {
        let daemon = cluster.node_mut(0).process().map_or(0, |process| process.pid());
        Self {
            cluster,
            daemon: (daemon, read_memory(daemon)),
            volume: String::new(),
            samples: Samples::default(),
        }
    }

    fn add(&mut self, measure: &'static str, [own, restic]: [f64; 2]) {
        self.samples.add(Cost(measure), "JACO", own);
        self.samples.add(Cost(measure), "restic", restic);
    }

    fn path(&self, name: &str) -> String {
        self.cluster.rig().directory().join("backups").join(name).display().to_string()
    }

    fn run_script(&self, script: &str) -> Result<String> {
        Command::new("sh").args(["-ec", script]).current_dir(&self.volume).text()
    }

    fn restic(&self, arguments: &[&str]) -> Command {
        let mut restic = Command::new("restic");
        restic
            .args(["-r", &self.path("restic"), "--no-cache"])
            .args(arguments)
            .env("RESTIC_PASSWORD", "bench");
        restic
    }

    /// Creates empty repositories, and a volume with some `thousands` of files. Returns the seconds for its standing copy.
    fn prepare(&mut self, script: &str, thousands: u32) -> Result<f64> {
        let rig = self.cluster.rig();
        let cli = self.cluster.cli(0);
        let apply = |copy: &str| {
            let jaco = format!("deployment: shop\nvolumes: {{data: {{copy: {copy}}}}}");
            cli.run(&[
                "apply",
                &Stack::write(rig.directory().join("shop"), &jaco, COMPOSE)?.manifest(),
                "--wait",
            ])
        };
        if !self.volume.is_empty() {
            cli.command(&["delete", "shop", "--volumes", "--purge", "--wait"]).text()?;
        }
        run("rm", &["-rf", &self.path("")])?;
        self.restic(&["init"]).text()?;
        cli.run(&["cluster", "set", "volume_backup_target", &self.path("jaco")])?;
        apply("off")?;
        self.volume = rig.host(0).engine().docker(&[
            "volume",
            "inspect",
            "--format={{.Mountpoint}}",
            "jaco_shop_data",
        ])?;
        self.run_script(&format!("{script}; for n in $(seq {thousands}); do mkdir $n; head -c 100000 /dev/urandom | split -b 100 - $n/; done; sync -f ."))?;
        let began = Instant::now();
        apply("24h")?;
        self.cluster.wait_everywhere(&[0], LIMIT, "the copy", &["volume", "copies"], |copies| {
            !copies[0]["taken_at"].is_null()
        })?;
        Ok(began.elapsed().as_secs_f64())
    }

    /// Runs a command, after evicting the large files of all volumes and repositories from the page cache.
    fn measure(&self, mut command: Command, daemon: Option<(i32, f64)>) -> Result<CommandCost> {
        let size = || {
            run("du", &["-sk", &self.path("")]).map(|line| {
                line.split('\t').next().and_then(|kib| kib.parse().ok()).unwrap_or(f64::NAN)
                    / 1024.0
            })
        };
        let before = size()?;
        self.run_script(&format!(
            "sync -f .; find ../.. {} -size +1M -exec dd if={{}} iflag=nocache count=0 ';'",
            self.path("")
        ))?;
        let began = Instant::now();
        let mut memory = 0.0;
        let mut process =
            Process::start(&mut command, &self.cluster.rig().directory().join("backups.log"))?;
        let (pid, idle) = daemon.unwrap_or((process.pid(), 0.0));
        let code = until(LIMIT, "the command", || {
            memory = f64::max(memory, read_memory(pid) - idle);
            process.exit_code().ok_or(String::new())
        })?;
        assert_eq!(code, 0, "{}", process.tail(10));
        self.run_script("sync -f .")?;
        Ok(CommandCost { seconds: began.elapsed().as_secs_f64(), memory, stored: size()? - before })
    }

    fn compare(&self, own: &str, restic: &[&str]) -> Result<[CommandCost; 2]> {
        Ok([
            self.measure(
                self.cluster.cli(0).command(&["volume", own, "shop/data", "--wait"]),
                Some(self.daemon),
            )?,
            self.measure(self.restic(restic), None)?,
        ])
    }

    fn back_up(&self) -> Result<[CommandCost; 2]> {
        self.compare("backup", &["backup", &self.volume])
    }

    fn restore(&self) -> Result<[CommandCost; 2]> {
        self.compare("restore", &["restore", "latest", "--target", &self.path("restored")])
    }
}
