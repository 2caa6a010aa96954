//! Kills daemons and fills disks in each phase of a backup and a restore.

use std::fs;

use jaco_e2e::{Fleet, Outcome, times};
use jaco_harness::Timeout;

use super::{
    manual::check_with_restic,
    move_faults::{MoveRig, fill_disk},
    project::WAIT,
};
use crate::restores::text;

const PHASES: [&str; 8] =
    ["queued", "copying", "archiving", "ready", "stopped", "installing", "done", "failed"];
const STEPS: [(&str, &str); 5] = [
    ("backup", "copying"),
    ("backup", "archiving"),
    ("restore", "copying"),
    ("restore", "stopped"),
    ("restore", "installing"),
];
const CHECKSUM: &str = "md5sum </data/table";

pub(crate) fn backups_and_restores_survive_crashes_and_full_disks(fleet: &mut Fleet) -> Outcome {
    let mut rig = MoveRig::start(fleet)?;
    let rewrite = |rig: &MoveRig| -> Outcome<String> {
        Ok(rig.locate()?.1.run(&[
            "sh",
            "-c",
            &format!("dd if=/dev/urandom of=/data/table bs=1M count=40; {CHECKSUM}"),
        ])?)
    };
    let source = rig.locate()?.0;
    let back_up = ["volume", "backup", "shop/data", WAIT];
    let target = rig.0.place(&text(&rig.0.cli(0).json(&back_up)?, "to")).ok_or("no target")?;
    let witness = 3 - source - target;
    let mut saved = rewrite(&rig)?;
    let cli = rig.0.cli(witness);
    // The repository is on a third disk, so that it can fill up while the copy has room.
    cli.run(&[
        "cluster",
        "set",
        "volume_backup_target",
        &rig.disk(witness).join("backups").display().to_string(),
    ])?;
    let repository = text(&cli.json(&back_up)?["backup"], "repository");

    let cases = STEPS
        .into_iter()
        .flat_map(|step| ["kill source", "kill target", "fill"].map(|fault| (step, fault)));
    for ((command, phase), fault) in cases.step_by(times(2, 1)) {
        let written = rewrite(&rig)?;
        rig.0.until(Timeout::NORMAL, command, || {
            cli.run(&["volume", command, "shop/data"]).map_err(|error| error.to_string())
        })?;
        let seen = rig.wait_for_phase(
            witness,
            &Vec::from_iter(PHASES.into_iter().skip_while(|other| *other != phase)),
        )?;
        let ballast = rig
            .disk(if command == "restore" {
                source
            } else if phase == "copying" {
                target
            } else {
                witness
            })
            .join("ballast");
        if fault == "fill" {
            fill_disk(&ballast);
        } else {
            let victim = rig.0.node_mut(if fault == "kill source" { source } else { target });
            victim.kill().and_then(|()| victim.start())?;
        }
        // An exchange of data that has begun waits for space.
        rig.wait_for_phase(witness, &PHASES[4..])?;
        let _ = fs::remove_file(ballast);
        let ended = rig.wait_for_phase(witness, &["done", "failed"])?;
        fleet.record(
            &format!("{command}: {fault} while {}", seen["phase"]),
            format!("{} {}", ended["phase"], ended["reason"]),
        );
        rig.0.wait_ready(Timeout::LONG)?;

        let is_done = ended["phase"] == "done";
        assert!(is_done || ended["reason"].is_string(), "{ended}");
        if is_done && command == "backup" {
            saved.clone_from(&written);
        }
        assert_eq!(
            rig.locate()?.1.run(&["sh", "-c", CHECKSUM])?,
            *if is_done { &saved } else { &written }
        );
        assert_eq!(
            check_with_restic(
                &fleet.scratch()?,
                &repository,
                &rig.1,
                "/data",
                "md5sum <restored/data/table"
            )?,
            saved
        );
        cli.try_run(&["volume", "remove", &text(&ended, "id")])?;
    }

    // The file is longer than the disk.
    rig.locate()?.1.run(&["sh", "-c", "dd of=/data/sparse bs=1M seek=700 count=0"])?;
    cli.run(&back_up)?;
    Ok(cli.run(&["volume", "restore", "shop/data", WAIT]).map(drop)?)
}
