//! Defines the operations of operators.

use jaco_model::model::Availability;
use rand::{RngExt as _, rngs::StdRng};

use super::{DataSource, Layout, weighted};

/// The deployments of a scenario. Each represents one kind of workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Deployment {
    /// Stateless replicas with start-first updates.
    Web,
    /// Stateless replicas that are replaced in place, two at a time.
    Pool,
    /// One replica with a volume.
    Db,
    /// One replica on each node.
    Agent,
    /// A job that completes.
    Batch,
    /// A singleton.
    Cron,
    /// A service that waits until its database is healthy.
    Shop,
    /// A job with a schedule.
    Timed,
    /// A service whose Traefik labels take its password from the setting `traefik_config`.
    Wiki,
    /// Services with data, in scenarios about data.
    Prod,
    /// A second deployment with data, which often copies the first.
    Staging,
}

impl Deployment {
    /// The deployments of scenarios about workloads, except [`Self::Timed`] and [`Self::Wiki`],
    /// which have their own generators.
    pub const ALL: [Self; 7] =
        [Self::Web, Self::Pool, Self::Db, Self::Agent, Self::Batch, Self::Cron, Self::Shop];

    /// The deployments of scenarios about data.
    pub const WITH_DATA: [Self; 2] = [Self::Prod, Self::Staging];

    /// Returns whether scenarios have a deployment of this name.
    #[must_use]
    pub fn exists(name: &str) -> bool {
        let mut all = Self::ALL.into_iter().chain(Self::WITH_DATA).chain([Self::Timed, Self::Wiki]);
        all.any(|own| own.name() == name)
    }

    /// Returns the name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Web => "web",
            Self::Pool => "pool",
            Self::Db => "db",
            Self::Agent => "agent",
            Self::Batch => "batch",
            Self::Cron => "cron",
            Self::Shop => "shop",
            Self::Timed => "timed",
            Self::Wiki => "wiki",
            Self::Prod => "prod",
            Self::Staging => "staging",
        }
    }

    /// Returns true if the first service can be scaled.
    #[must_use]
    pub const fn scales(self) -> bool {
        matches!(self, Self::Web | Self::Pool | Self::Batch | Self::Shop)
    }
}

/// The behaviour of an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Image {
    /// It runs.
    Good,
    /// It exits at once with an error.
    Broken,
    /// It does not exist.
    Missing,
    /// Its health check fails.
    Sick,
    /// It stops slowly.
    Stubborn,
}

/// The parameters of a deployment's manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recipe {
    /// The behaviour of its image.
    pub image: Image,
    /// The value of an environment variable. A change replaces the containers.
    pub greeting: u32,
    /// The number of replicas.
    pub replicas: u32,
    /// Selects the action after a failed rollout: pause, continue or roll back.
    pub on_failure: u32,
    /// Selects the placement: the default, spread, pack or hosts.
    pub placement: u32,
}

/// An operation. Hosts are identified by number.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Operation {
    /// Applies a manifest.
    Apply(Deployment, Recipe),
    /// Changes the number of replicas.
    Scale(Deployment, u32),
    /// Restores the previous revision.
    Rollback(Deployment),
    /// Recreates the containers.
    Restart(Deployment),
    /// Stops a deployment.
    Stop(Deployment),
    /// Starts a stopped deployment.
    Start(Deployment),
    /// Deletes a deployment; with `true`, also its volumes.
    Delete(Deployment, bool),
    /// Changes the availability of a host's node, with or without force.
    Avail(usize, Availability, bool),
    /// Adds a host's node to the cluster.
    Join(usize),
    /// Sets a label of a host's node.
    Label(usize, u32),
    /// Changes a setting: its index, and a number for the value.
    Set(u32, u32),
    /// Sets `traefik_config` to admit only one of [`Self::USERS`].
    AdmitUser(&'static str),
    /// Issues an operator token.
    Token(u32),
    /// Rotates the data key.
    Rotate,
    /// Transfers the leadership.
    Transfer(usize),
    /// Applies the manifest of a deployment with data.
    ApplyLayout(Deployment, Layout),
    /// Removes a volume that no service uses.
    RemoveVolume(Deployment, DataSource),
    /// Lets the services use a spare of a volume, if there is one.
    AdoptSpare(Deployment, DataSource),
    /// Forgets all volumes that their nodes no longer have.
    ForgetMissingVolumes,
}

impl Operation {
    /// The number of kinds.
    pub const KINDS: usize = 19;
    /// The users that `traefik_config` may admit.
    pub const USERS: [&str; 3] = ["ann", "bob", "cy"];

    pub(super) fn draw(rng: &mut StdRng, hosts: usize) -> Self {
        let deployment = Deployment::ALL[rng.random_range(0..Deployment::ALL.len())];
        let host = rng.random_range(0..hosts);
        let number = rng.random_range(0..1_000_000);
        let kinds =
            [(30, 0), (10, 1), (5, 2), (6, 3), (3, 4), (5, 5), (3, 6), (12, 7), (8, 8), (3, 9)];
        let rarer = [(5, 10), (3, 11), (2, 12), (2, 13)];
        match weighted(rng, &[&kinds[..], &rarer].concat()) {
            0 => Self::Apply(deployment, Recipe::draw(rng)),
            1 => Self::Scale(deployment, rng.random_range(0..=6)),
            2 => Self::Rollback(deployment),
            3 => Self::Restart(deployment),
            4 => Self::Stop(deployment),
            5 => Self::Start(deployment),
            6 => Self::Delete(deployment, rng.random_bool(0.5)),
            7 => {
                let requested = [
                    (4, Availability::Active),
                    (3, Availability::Cordoned),
                    (3, Availability::Draining),
                    (2, Availability::Leaving),
                ];
                let requested = weighted(rng, &requested);
                Self::Avail(host, requested, rng.random_bool(0.5))
            }
            8 => Self::Join(host),
            9 => Self::Label(host, rng.random_range(0..2)),
            10 => Self::Set(rng.random_range(0..3), number),
            11 => Self::Token(number),
            12 => Self::Rotate,
            _ => Self::Transfer(host),
        }
    }
}

impl Operation {
    /// Returns a random operation on the deployment with a schedule.
    pub(super) fn draw_timed(rng: &mut StdRng) -> Self {
        let timed = Deployment::Timed;
        match weighted(rng, &[(6, 0), (2, 1), (3, 2), (1, 3), (1, 4)]) {
            0 => Self::Apply(timed, Recipe { image: Image::Good, ..Recipe::draw(rng) }),
            1 => Self::Stop(timed),
            2 => Self::Start(timed),
            3 => Self::Restart(timed),
            _ => Self::Delete(timed, false),
        }
    }

    /// Returns a random operation on the deployment with labels, or on the setting that they use.
    pub(super) fn draw_labelled(rng: &mut StdRng) -> Self {
        let wiki = Deployment::Wiki;
        let user = Self::USERS[rng.random_range(0..Self::USERS.len())];
        let choices = [
            (6, Self::AdmitUser(user)),
            (8, Self::Apply(wiki, Recipe::draw(rng))),
            (3, Self::Rollback(wiki)),
            (2, Self::Scale(wiki, rng.random_range(0..=3))),
            (1, Self::Restart(wiki)),
            (1, Self::Stop(wiki)),
            (2, Self::Start(wiki)),
            (1, Self::Delete(wiki, false)),
        ];
        weighted(rng, &choices)
    }
}

impl Recipe {
    fn draw(rng: &mut StdRng) -> Self {
        let images = [
            (12, Image::Good),
            (2, Image::Broken),
            (1, Image::Missing),
            (2, Image::Sick),
            (2, Image::Stubborn),
        ];
        Self {
            image: weighted(rng, &images),
            greeting: rng.random_range(0..4),
            replicas: rng.random_range(1..=6),
            on_failure: rng.random_range(0..4),
            placement: rng.random_range(0..6),
        }
    }

    /// Returns a recipe with an image that runs.
    #[must_use]
    pub fn good(greeting: u32, replicas: u32) -> Self {
        Self { image: Image::Good, greeting, replicas, on_failure: 0, placement: 0 }
    }
}
