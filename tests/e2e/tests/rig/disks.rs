//! Tests that the images of many versions do not fill the disk of a host.

use std::{fs, path::Path};

use jaco_e2e::{Bench, Outcome, is_long_run, times};
use jaco_harness::{ReleaseRegistry, Timeout, run, until};

use crate::stacks::{FOREVER, named};

/// Returns the sizes in MiB of the disk, of other files on it, and of the random file in each image.
fn sizes() -> (usize, usize, usize) {
    (times(240, 2048), times(120, 512), times(10, 40))
}

/// Returns the number of versions, whose images need more space than the disk has. In a long run, it is that of an hour with
/// a deployment each minute.
fn versions() -> usize {
    times(12, 60)
}

pub(crate) fn many_versions_do_not_fill_the_disk(bench: &mut Bench) -> Outcome {
    let (disk_mib, other_mib, _) = sizes();
    let disk = bench.host().directory().join("small-disk");
    fs::create_dir_all(&disk)?;
    let target = disk.display().to_string();
    // The engine only sees mounts that existed at its start.
    bench.host_mut().stop_engine()?;
    mount_disk(&target, disk_mib)?;
    fs::write(disk.join("other-files"), vec![0; other_mib << 20])?;
    bench.host_mut().start_engine_with(&format!("--data-root {target}/docker"))?;
    bench.host().wait_for_engine()?;
    bench.cluster()?;
    let outcome = deploy_versions(bench, &disk);
    drop(bench.node_mut().stop());
    bench.engine().remove_everything();
    bench.host_mut().stop_engine()?;
    run("umount", &["-l", &target])?;
    outcome
}

/// Mounts an empty disk. In a long run, it has ext4 on a loop device, with the journal and the reserved blocks of a real disk.
/// Otherwise it is in memory.
fn mount_disk(target: &str, mib: usize) -> Outcome {
    if !is_long_run() {
        run("mount", &["-t", "tmpfs", "-o", &format!("size={mib}m"), "tmpfs", target])?;
        return Ok(());
    }
    let file = format!("{target}.img");
    run("mkfs.ext4", &["-q", &file, &format!("{mib}m")])?;
    run("mount", &["-o", "loop", &file, target])?;
    // The loop device keeps the content until the disk is unmounted.
    Ok(fs::remove_file(file)?)
}

fn deploy_versions(bench: &mut Bench, disk: &Path) -> Outcome {
    let registry = ReleaseRegistry::start(bench.gateway(), &bench.scratch()?.join("registry"))?;
    let stack = bench.stack(&named("app"), "")?;
    let cli = bench.cli();
    let (_, _, random_mib) = sizes();
    let versions = versions();
    let mut images = Vec::new();
    let mut highest = 0_u8;
    for version in 1..=versions {
        let image = registry.release(version, random_mib)?;
        stack.put("compose.yml", compose(&image))?;
        cli.run(&["apply", &stack.manifest(), "--wait=60s"])?;
        highest = highest.max(used_percent(disk)?);
        images.push(image);
        if version == 2 {
            prune_by_hand(bench)?;
        }
    }
    bench.record("highest use of the disk in percent", highest);
    let log = bench.node().tail(usize::MAX);
    assert!(!log.contains("less than 5%"), "the disk was full, at the end to {highest} %");

    // Without the registry, the images of the last three versions are still there.
    drop(registry);
    let list = cli.json(&["get", "deployments"])?;
    let newest = list[0]["revision"].as_u64().ok_or("no revision")?;
    let oldest = (newest - 2).to_string();
    for (further, image) in [(vec![], versions - 2), (vec!["--to", &oldest], versions - 3)] {
        cli.run(&[&["rollback", "app", "--wait=60s"][..], &further].concat())?;
        let running = bench.container("app")?.image;
        assert!(running.starts_with(&format!("{}@sha256:", images[image])), "{running}");
    }
    Ok(())
}

/// Removes all images with the engine's own command, which costs the deployment only another pull.
fn prune_by_hand(bench: &Bench) -> Outcome {
    bench.cli().run(&["stop", "app", "--wait=60s"])?;
    let engine = bench.engine();
    // The last container may still be going.
    until(Timeout::NORMAL, "the images to be gone", || {
        let pruned = engine.docker(&["system", "prune", "--all", "--force"]);
        match pruned.and_then(|_| engine.docker(&["images", "--quiet"])) {
            Ok(left) if left.is_empty() => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })?;
    bench.cli().run(&["start", "app", "--wait=60s"])?;
    Ok(())
}

fn compose(image: &str) -> String {
    format!(
        "services:\n  app:\n    image: {image}\n    stop_grace_period: 1s\n    \
         command: [\"sh\", \"-c\", {FOREVER:?}]\n"
    )
}

fn used_percent(disk: &Path) -> Outcome<u8> {
    let text = run("df", &["--output=pcent".as_ref(), disk.as_os_str()])?;
    let percent = text.lines().last().unwrap_or_default().trim().trim_end_matches('%');
    Ok(percent.parse()?)
}
