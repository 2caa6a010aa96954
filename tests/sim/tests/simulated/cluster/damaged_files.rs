//! Damages each file in the data directory of a stopped node, and starts the node.
//!
//! The files of the raft log are not here: the tests of its storage damage them.

use std::{
    error::Error,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use jaco_sim::scenario::Deployment;
use tokio::time::sleep;

use crate::cluster::support::Sim;

const VICTIM: usize = 2;
/// The simulated time for which a node that has started may act on the damage.
const OBSERVATION_TIME: Duration = Duration::from_secs(10);

/// What crashes and failing disks leave of a file.
#[derive(Debug, Clone, Copy)]
enum FileDamage {
    Emptied,
    Halved,
    Zeroed,
    FlippedBit,
    Removed,
}

impl FileDamage {
    const ALL: [Self; 5] =
        [Self::Emptied, Self::Halved, Self::Zeroed, Self::FlippedBit, Self::Removed];

    fn inflict(self, file: &Path) {
        let mut bytes = fs::read(file).unwrap();
        let middle = bytes.len() / 2;
        match self {
            Self::Emptied => bytes.clear(),
            Self::Halved => bytes.truncate(middle),
            Self::Zeroed => bytes.fill(0),
            Self::FlippedBit => bytes[middle] ^= 1,
            Self::Removed => return fs::remove_file(file).unwrap(),
        }
        fs::write(file, bytes).unwrap();
    }
}

/// Lists the files that have content, below a directory.
fn list_files(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(list_files(&path));
        } else if path.metadata().unwrap().len() > 0 {
            files.push(path);
        }
    }
    files.sort();
    files
}

fn describe_chain(error: &dyn Error) -> String {
    match error.source() {
        Some(cause) => format!("{error}: {}", describe_chain(cause)),
        None => error.to_string(),
    }
}

async fn start_cluster() -> Sim {
    let mut sim = Sim::of(3).await;
    sim.deploy(Deployment::Web, 3).await;
    // The replica of the victim must stay its own.
    sim.client(0).set_setting("node_down_grace", "1h").await.unwrap();
    sim.wait_same_state(&[0, 1, 2]).await;
    sim.stop(VICTIM).await;
    sim
}

fn list_containers(sim: &Sim) -> Vec<String> {
    let containers = sim.host(VICTIM).engine().containers().into_iter();
    containers
        .filter(|container| container.status.is_alive())
        .map(|container| container.id)
        .collect()
}

/// Checks one damage, and returns what went wrong.
async fn try_damage(relative: &Path, damage: FileDamage) -> Result<(), String> {
    let mut sim = start_cluster().await;
    let containers = list_containers(&sim);
    assert!(!containers.is_empty());

    let file = sim.host(VICTIM).data_dir().join(relative);
    let original = fs::read(&file).unwrap();
    damage.inflict(&file);

    match sim.start(VICTIM).await {
        Ok(()) => sleep(OBSERVATION_TIME).await,
        Err(error) => {
            let message = describe_chain(&error);
            if !message.contains(&*file.parent().unwrap().to_string_lossy()) {
                return Err(format!("the error does not say where the damage is: {message}"));
            }

            // A refusal must change nothing, so that the file's backup is enough.
            fs::write(&file, original).unwrap();
            sim.start(VICTIM).await.map_err(|error| describe_chain(&error))?;
            sleep(OBSERVATION_TIME).await;
        }
    }

    if list_containers(&sim) != containers {
        return Err("the containers have changed".to_owned());
    }
    let works = sim.host(VICTIM).status().is_some_and(|status| status.caught_up);
    if !works && sim.client(0).problems().await.unwrap().is_empty() {
        return Err("the node does not work, and no problem says so".to_owned());
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_damaged_file_is_refused_or_harmless_and_never_costs_a_container() {
    let sample = start_cluster().await;
    let directory = sample.host(VICTIM).data_dir();
    let files = list_files(directory);
    assert!(files.len() >= 5, "{files:?}");

    let mut failures = Vec::new();
    for file in files.iter().map(|file| file.strip_prefix(directory).unwrap()) {
        for damage in FileDamage::ALL {
            if let Err(failure) = Box::pin(try_damage(file, damage)).await {
                failures.push(format!("{} {damage:?}: {failure}", file.display()));
            }
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}
