//! Takes a database through commands and mishaps, and checks what it finds after each of them.

use jaco_client::MoveOptions;
use jaco_model::model::Availability;
use jaco_runtime::{ContainerRuntime as _, container::VolumeRequest};

use super::{
    super::{directories::HOME, *},
    manifests::{Edit, Storage},
};

/// The time in which the nodes start what a command has asked for.
const REACTION_TIME: Duration = Duration::from_secs(10);
const BACKED_UP: &str = "backed up";

/// A command or a mishap. The node is the one that has had the data last.
#[derive(Debug, Clone, Copy)]
pub(super) enum Step {
    Apply(Edit),
    /// An apply on a machine that is no node.
    ApplyElsewhere,
    Delete,
    Stop,
    Start,
    Move,
    Restore,
    DrainByForce,
    Uncordon,
    RemoveNode,
    LoseNode,
    /// Loses the node, and removes it by force.
    GiveUpNode,
    /// The host of the node that was given up joins again, with its data.
    Rejoin,
    /// The same with a new disk.
    Reinstall,
    /// Somebody empties the directory while the database is stopped.
    EmptyDirectory,
}

pub(super) struct Play {
    shop: Shop,
    storage: Storage,
    id: String,
    host: usize,
    /// What the database must find.
    rows: String,
}

impl Play {
    /// Starts a database whose last write is in no backup.
    pub(super) async fn start(storage: Storage) -> Self {
        let shop = Shop::start().await;
        fs::create_dir_all(shop.locate_directory()).unwrap();
        if storage == Storage::External {
            let request = VolumeRequest { name: "data".to_owned(), ..VolumeRequest::default() };
            shop.site.cluster.host(HOME).engine().create_volume(&request).await.unwrap();
        }

        let mut play = Self { shop, storage, id: String::new(), host: HOME, rows: String::new() };
        for edit in [Edit::Pinned("b"), Edit::Unchanged] {
            play.apply(edit, Some(HOME)).await.unwrap();
            play.shop.settle().await;
        }
        let state = play.shop.site.state();
        play.id = state.volume_id(state.volume_records().next().unwrap()).to_string();

        play.write(BACKED_UP);
        play.shop.back_up(&play.id).await;
        play.write("newer rows");
        play
    }

    /// Takes the steps, and returns whether the database runs in the end. A step may be refused.
    pub(super) async fn take(&mut self, steps: &[Step]) -> bool {
        for (number, step) in steps.iter().enumerate() {
            let result = self.run(*step).await;
            sleep(REACTION_TIME).await;
            self.shop.site.connect();

            let read = |(_, file): &(usize, PathBuf)| fs::read_to_string(file).unwrap_or_default();
            let found = Vec::from_iter(self.list_files().iter().map(read));
            assert!(
                found.is_empty() || found == [self.rows.clone()],
                "{:?} has {found:?} after {:?}: {result:?}",
                self.storage,
                &steps[..=number]
            );
            self.write(&format!("rows of step {number}"));
        }
        !self.list_files().is_empty()
    }

    async fn run(&mut self, step: Step) -> Result<(), Error> {
        let client = self.shop.client();
        let volume = self.shop.volume(&self.id);
        let deployment = name("shop");
        let node = host_name(self.host);
        match step {
            Step::Apply(edit) => {
                return self.apply(edit, self.shop.site.is_up(HOME).then_some(HOME)).await;
            }
            Step::ApplyElsewhere => return self.apply(Edit::Unchanged, None).await,
            Step::Delete => self.shop.delete(false).await,
            Step::Stop => _ = client.stop(&deployment).await?,
            Step::Start => _ = client.start(&deployment).await?,
            Step::Move => {
                let away = MoveOptions::new().with_target_node(host_name(2));
                _ = volume.start_move(&away).await?;
            }
            Step::Restore => {
                volume.start_restore(&RestoreOptions::new()).await?;
                BACKED_UP.clone_into(&mut self.rows);
            }
            Step::DrainByForce => {
                _ = client.set_availability(&node, Availability::Draining, true).await?;
            }
            Step::Uncordon => {
                _ = client.set_availability(&node, Availability::Active, false).await?;
            }
            Step::RemoveNode => client.remove_node(&node, false).await?,
            Step::LoseNode => self.shop.lose(&node).await,
            Step::GiveUpNode => {
                self.shop.lose(&node).await;
                self.shop.give_up(&node).await;
            }
            Step::Rejoin => self.join().await,
            Step::Reinstall => {
                self.shop.site.destroy_disk(self.host).await;
                self.join().await;
            }
            Step::EmptyDirectory => {
                fs::remove_dir_all(self.shop.locate_directory()).unwrap();
                fs::create_dir(self.shop.locate_directory()).unwrap();
            }
        }
        Ok(())
    }

    async fn apply(&self, edit: Edit, host: Option<usize>) -> Result<(), Error> {
        let compose = self.storage.describe(edit);
        let rules = self.storage.describe_rules(edit);
        let files = self.shop.resolve_project(host.map(host_name), compose, &rules);
        self.shop.client().apply(files).await.map(drop)
    }

    async fn join(&mut self) {
        self.shop.site.switch_on(self.host).await;
        sleep(REACTION_TIME).await;
        self.shop.join(&host_name(self.host)).await;
    }

    /// Writes through the database, if it runs.
    fn write(&mut self, rows: &str) {
        for (host, file) in self.list_files() {
            fs::write(file, rows).unwrap();
            rows.clone_into(&mut self.rows);
            self.host = host;
        }
    }

    /// Returns the host of each running database, and the file that it has in `/data`.
    fn list_files(&self) -> Vec<(usize, PathBuf)> {
        let site = &self.shop.site;
        let mut files = Vec::new();
        for at in site.hosts().filter(|at| site.is_up(*at)) {
            let engine = site.cluster.host(at).engine();
            let running = engine.containers().into_iter().filter(|own| own.status.is_alive());
            for mount in running.flat_map(|container| engine.mounts(&container.id)) {
                if let MountSource::Volume { name, .. } | MountSource::Bind { path: name, .. } =
                    &mount.source
                    && mount.target == "/data"
                {
                    files.push((at, site.locate_host(at).join(name).join("file")));
                }
            }
        }
        files
    }
}
