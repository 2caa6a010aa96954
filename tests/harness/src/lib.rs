//! Runs clusters of real daemons on one machine. Each host is a network namespace with its own Docker
//! Engine and `jacod`; a virtual switch connects them.
//!
//! End-to-end tests and `cargo xtask rig|demo` use this library. It needs root on Linux with `ip`,
//! `nsenter`, `unshare`, `dockerd` and `docker`. [`Rig::down`] and dropping a rig remove everything that it
//! created. The next [`Rig::up`] and [`Rig::sweep`] remove what a killed process has left. The library must
//! never touch an engine, an interface or a process that it did not start, except on the empty hosts
//! that a user gives to [`SshMachines`].

#![deny(missing_docs)]

mod application_image;
mod authority;
mod balancer;
mod binaries;
mod browser;
mod capture;
mod cli;
mod clock;
mod cluster;
mod disk;
mod engine;
mod engine_api;
mod engine_release;
mod error;
mod host;
mod http;
mod https;
mod identity;
mod image;
mod image_store;
mod load;
mod machine;
mod node;
mod passed;
mod pebble;
mod private_registry;
mod process;
mod record;
mod registry;
mod rig;
mod service_manager;
mod shell;
mod stack;
mod switch;
mod timeline;
mod token_server;
mod traffic;
mod trickle;
mod unwilling;
mod vantage;
mod wait;
mod webhook;

pub use application_image::ApplicationImage;
pub use authority::{Authority, AuthorityOptions};
pub use balancer::Balancer;
pub use binaries::Binaries;
pub use browser::Browser;
pub use capture::Capture;
pub use cli::{Cli, CliOutput};
pub use clock::Skew;
pub use cluster::{Cluster, Joined};
pub use disk::{FileSystem, LoopDisk};
pub use engine::{Container, Engine};
pub use engine_release::EngineRelease;
pub use error::HarnessError;
pub use host::{Direction, Host, UPLINK};
pub use http::{http_get, http_post};
pub use https::{HttpsResponse, https_get};
pub use image::{busybox_image, busybox_image_with, program_image, shop_image};
pub use image_store::ImageStore;
pub use load::{Load, Requests, Target, Targets};
pub use machine::{BackgroundService, Daemon, Machine, ServiceAction, SshMachines};
pub use node::{Node, NodeOptions};
pub use passed::PassedChecks;
pub use pebble::Pebble;
pub use private_registry::{PrivateRegistry, RegistryPassword};
pub use process::{Process, Signal};
pub use registry::{ReleaseRegistry, SlowRegistry};
pub use rig::{Rig, RigOptions, in_parallel};
pub use shell::{Run, run};
pub use stack::Stack;
pub use timeline::{ContainerEvent, EventKind, Timeline, lowest};
pub use traffic::{Flow, Traffic};
pub use trickle::{DatagramReport, DatagramStream};
pub use unwilling::{Refusal, RefusingAcmeServer};
pub use vantage::NetworkProbe;
pub use wait::{Timeout, until};
pub use webhook::WebhookReceiver;

/// The result of all fallible functions of the harness.
pub type Result<T, E = HarnessError> = std::result::Result<T, E>;
