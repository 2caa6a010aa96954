//! Installs JACO on hosts over SSH.
//!
//! | file | job |
//! |---|---|
//! | `steps.sh` | the steps that run on a host |
//! | `shell.rs` | runs them as root |
//! | `facts.rs` | decides whether a host can become a node |
//! | `docker.rs` | decides how it gets Docker |
//! | `package.rs` | chooses its package |
//! | `glibc.rs` | reads which C library a package needs |
//! | `setup.rs` | takes a host to a running daemon |
//! | `addresses.rs` | proves and corrects its advertised address |

mod addresses;
mod docker;
mod facts;
mod glibc;
mod package;
mod setup;
mod shell;

pub use self::setup::HostArgs;
pub(crate) use self::{
    addresses::AddressChecker,
    facts::{HostFacts, StepReport},
    package::{Package, Packages},
    setup::{CheckedHost, check_cluster, confirm_docker_setup, report_exposure},
    shell::RootShell,
};
