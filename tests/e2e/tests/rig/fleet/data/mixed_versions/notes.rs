//! Provides the deployment whose volume is moved, backed up and restored during the upgrade.

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::Cli;

use super::super::{
    project::{Project, WAIT, render_service},
    testbed::Testbed,
};

const VOLUME: &str = "notes/data";
const FILE: &str = "/data/note";

/// A service with one file in a volume.
pub(super) struct Notes {
    project: Project,
    /// The number of writes so far, which makes each content unique.
    writes: u32,
}

impl Notes {
    /// Starts the service on the last host.
    pub(super) fn deploy(testbed: &Testbed<'_>, cli: &Cli) -> Outcome<Self> {
        let compose = render_service("notes", &["data:/data"]) + "volumes: {data: {}}\n";
        let project = testbed.write_project("notes", &compose)?;
        project.place(&["notes"], testbed.fleet.cluster().node(super::LAST).name())?;
        project.apply(cli)?;

        // The service stays with its data, and may now move anywhere.
        project.put("jaco.yaml", "deployment: notes\n")?;
        project.apply(cli)?;
        Ok(Self { project, writes: 0 })
    }

    /// Gives the file a new content, and returns it.
    fn write(&mut self) -> Outcome<String> {
        self.writes += 1;
        let note = format!("note {}", self.writes);
        self.project.run("notes", &format!("echo {note} >{FILE}"))?;
        Ok(note)
    }

    /// Moves the volume, and asserts that the service finds its last write on the other host.
    pub(super) fn move_to(&mut self, fleet: &Fleet, cli: &Cli, host: usize) -> Outcome {
        let note = self.write()?;
        cli.run(&["volume", "move", VOLUME, "--to", fleet.cluster().node(host).name(), WAIT])?;

        assert_eq!(self.project.locate("notes")?.0, host);
        assert_eq!(self.project.read("notes", FILE)?, note);
        Ok(())
    }

    /// Backs the volume up to another node, overwrites the file, and restores it from there.
    pub(super) fn back_up_and_restore(&mut self, cli: &Cli) -> Outcome {
        let note = self.write()?;
        let backup = cli.json(&["volume", "backup", VOLUME, WAIT])?;
        assert_ne!(backup["from"], backup["to"], "{backup}");

        self.write()?;
        let restore = cli.json(&["volume", "restore", VOLUME, WAIT])?;
        assert_eq!(restore["backup"]["node"], backup["to"], "{restore}");
        assert_eq!(self.project.read("notes", FILE)?, note);
        Ok(())
    }
}
