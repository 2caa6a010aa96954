//! Installs JACO on hosts over SSH.
//!
//! | file | job |
//! |---|---|
//! | `steps.sh` | the steps that run on a host |
//! | `shell.rs` | runs them as root |
//! | `facts.rs` | decides whether a host can become a node |
//! | `package.rs` | chooses its package |
//! | `setup.rs` | takes a host to a running daemon |

mod facts;
mod package;
mod setup;
mod shell;

pub use self::setup::HostArgs;
pub(crate) use self::{
    facts::{HostFacts, StepReport},
    package::{Package, Packages},
    setup::{CheckedHost, check_cluster, report_exposure},
    shell::RootShell,
};
