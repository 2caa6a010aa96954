//! Injects faults into each phase of a move. The engines are on small XFS disks, which also have reflinks.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use jaco_e2e::{Fleet, Outcome, observe, times};
use jaco_harness::{
    Cluster, Container, NodeOptions, Rig, RigOptions, Stack, Timeout, busybox_image, run,
};
use serde_json::Value;

/// Counts its starts and stops in the volume. It takes a second to stop.
pub(super) const COMPOSE: &str = r#"services:
  db:
    image: busybox:rig
    pull_policy: never
    command: [sh, -c, "trap 'sleep 1; echo -n . >>/data/log; exit' TERM; echo -n + >>/data/log; sleep 1d & wait"]
    volumes: ["data:/data"]
volumes: {data: {}}
"#;
const PHASES: [&str; 4] = ["copying", "stopped", "installing", "retiring"];
const FAULTS: [&str; 6] =
    ["kill source", "kill target", "kill leader", "cut source", "cut target", "fill target"];

/// A cluster with the service, and its recovery key.
pub(super) struct MoveRig(pub(super) Cluster, pub(super) String);

pub(crate) fn a_move_survives_a_fault_in_every_phase(fleet: &mut Fleet) -> Outcome {
    let mut rig = MoveRig::start(fleet)?;
    let cases = PHASES.into_iter().flat_map(|phase| FAULTS.map(|fault| (phase, fault)));
    for (phase, fault) in cases.step_by(times(5, 1)) {
        let (source, before) = rig.locate()?;
        let table = before.run(&["sh", "-c", "dd if=/dev/urandom of=/data/table bs=1M count=64; echo -n + >/data/log; md5sum /data/table"])?;
        let (seen, transfer) = rig.disturb_move(source, phase, fault)?;
        let (host, after) = rig.locate()?;
        let is_done = transfer["phase"] == "done";
        fleet.record(
            &format!("{fault} while {seen}"),
            format!("{} {}", transfer["phase"], transfer["reason"]),
        );
        assert!(is_done || fault == "fill target", "{transfer}");
        assert_eq!(
            (host, after.run(&["sh", "-c", "md5sum /data/table"])?),
            ((source + usize::from(is_done)) % 3, table)
        );
        let log = after.run(&["cat", "/data/log"])?;
        assert!(
            log.replace("+.", "") == "+" && (log != "+" || after.id == before.id),
            "a write at the stop is lost: {log}"
        );
        for node in (0..3).filter(|other| *other != host) {
            rig.0.cli(host).try_run(&[
                "volume",
                "remove",
                "shop/data",
                "--node",
                rig.0.node(node).name(),
            ])?;
        }
    }
    let (host, container) = rig.locate()?;
    container.run(&["sh", "-c", "echo cloned >/data/table"])?;
    assert!(rig.0.cli(host).run(&["volume", "export", "shop/data"])?.stdout.contains("cloned"));
    Ok(())
}

impl MoveRig {
    pub(super) fn start(fleet: &Fleet) -> Outcome<Self> {
        Self::start_with(fleet, "")
    }

    /// Also runs a script on each host's disk, which is `$0`, before the engine uses it.
    pub(super) fn start_with(fleet: &Fleet, script: &str) -> Outcome<Self> {
        let mut rig = Self(
            Cluster::on(
                Rig::up(&RigOptions { hosts: 3, ..RigOptions::default() })?,
                fleet.cluster().binaries().clone(),
            ),
            String::new(),
        );
        for n in 0..3 {
            let disk = rig.disk(n).display().to_string();
            let host = rig.0.rig_mut().host_mut(n);
            host.stop_engine()?;
            run(
                "sh",
                &[
                    "-ec",
                    "truncate -s 600M $0.img; mkfs.xfs -q $0.img; mount -o loop $0.img $0; rm $0.img",
                    &disk,
                ],
            )?;
            run("sh", &["-ec", script, &disk])?;
            host.start_engine()?;
            host.wait_for_engine()?;
        }
        let directory = rig.0.rig().directory();
        let cluster = &mut rig.0;
        cluster.rig().load_image(&busybox_image(&directory)?, "busybox:rig", &["ENV PATH=/bin"])?;
        cluster.prepare(&NodeOptions::default())?;
        cluster.start()?;
        rig.1 = crate::restores::text(&cluster.form()?, "recovery_key");
        cluster.cli(0).run(&[
            "apply",
            &Stack::write(directory.join("shop"), "deployment: shop", COMPOSE)?.manifest(),
            "--wait",
        ])?;
        Ok(rig)
    }

    pub(super) fn disk(&self, host: usize) -> PathBuf {
        self.0.rig().host(host).directory().join("docker")
    }

    fn list_running(&self) -> Result<Vec<(usize, Container)>, String> {
        let mut running = Vec::new();
        for (n, host) in self.0.rig().hosts().iter().enumerate() {
            let containers = host
                .engine()
                .containers(Some("jaco.service=db"))
                .map_err(|error| error.to_string())?;
            running.extend(
                containers
                    .into_iter()
                    .filter(|container| container.status == "running")
                    .map(|container| (n, container)),
            );
        }
        Ok(running)
    }

    pub(super) fn locate(&self) -> Outcome<(usize, Container)> {
        let runs = |replicas: &Value| replicas[0]["state"] == "running";
        self.0.wait_everywhere(
            &[0, 1, 2],
            Timeout::LONG,
            "the service",
            &["get", "replicas"],
            runs,
        )?;
        let [only] = self.list_running()?.try_into().map_err(|all| format!("{all:?}"))?;
        Ok(only)
    }

    pub(super) fn wait_for_phase(&self, witness: usize, phases: &[&str]) -> Outcome<Value> {
        Ok(self.0.until(Timeout::LONG, &phases.join(" or "), || {
            let all = self
                .0
                .cli(witness)
                .json(&["volume", "transfers"])
                .map_err(|error| error.to_string())?;
            let last = all.as_array().and_then(|all| all.last()).cloned().unwrap_or_default();
            if phases.iter().any(|phase| last["phase"] == *phase) {
                Ok(last)
            } else {
                Err(last.to_string())
            }
        })?)
    }

    /// Returns the phase in which the fault began, and the ended transfer.
    fn disturb_move(&mut self, source: usize, phase: &str, fault: &str) -> Outcome<(Value, Value)> {
        let target = (source + 1) % 3;
        let witness = (source + 2) % 3;
        let leader = self.0.leader(&[0, 1, 2])?;
        // The target may still report the full disk of the previous case.
        let start = ["volume", "move", "shop/data", "--to", self.0.node(target).name()];
        self.0.until(Timeout::NORMAL, "the move to start", || {
            self.0.cli(witness).run(&start).map_err(|error| error.to_string())
        })?;
        let mut seen = self.wait_for_phase(witness, &PHASES[usize::from(phase != "copying")..])?;
        // The last two phases are short, unless the engine of their node hangs.
        for (next, host) in [("installing", target), ("retiring", source)]
            .into_iter()
            .take_while(|_| PHASES[2..].contains(&phase))
        {
            if seen["phase"] != phase {
                self.0.rig_mut().host_mut(host).hang_engine(true);
                self.0.rig_mut().host_mut(source + target - host).hang_engine(false);
                seen = self.wait_for_phase(witness, &[next])?;
            }
        }
        let (action, whom) = fault.split_once(' ').ok_or("no victim")?;
        let victim = match whom {
            "source" => source,
            "target" => target,
            _ => leader,
        };
        let ballast = self.disk(victim).join("ballast");
        match action {
            "kill" => self.0.node_mut(victim).kill()?,
            "cut" => self.0.rig().host(victim).cut()?,
            _ => fill_disk(&ballast),
        }
        (0..3).for_each(|n| self.0.rig_mut().host_mut(n).hang_engine(false));
        observe(Duration::from_secs(if action == "cut" { 7 } else { 2 }), || Ok(()))?;
        match action {
            "kill" => self.0.node_mut(victim).start()?,
            "cut" => self.0.rig().host(victim).heal()?,
            _ => fs::remove_file(ballast)?,
        }
        let transfer = self.wait_for_phase(witness, &["done", "failed"])?;
        self.0.wait_ready(Timeout::LONG)?;
        Ok((seen["phase"].take(), transfer))
    }
}

/// Creates a file that takes all free space.
pub(super) fn fill_disk(ballast: &Path) {
    drop(run(
        "sh",
        &[
            "-c",
            "fallocate -l $(($(df -k --output=avail $(dirname $0) | tail -1) - 9000))K $0; cat /dev/zero >>$0",
            &ballast.display().to_string(),
        ],
    ));
}
