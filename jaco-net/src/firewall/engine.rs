//! Keeps the chains of the container engine and of the host's firewall from dropping packets of the cluster.
//!
//! Input is the ruleset; output is rules at the top of chains of `iptables`. It decides nothing: `pins` computes the
//! changes. It must never change rules of other programs.

use std::path::PathBuf;

use super::{
    Ruleset,
    pins::{self, IpFamily},
    program::{self, ProgramError},
};
use crate::NetError;

/// The chains of `iptables` that may drop packets of the cluster, in the network namespace of the calling thread. They
/// belong to the container engine and to the host's firewall.
#[derive(Debug, Clone)]
pub struct EngineChains {
    variant: &'static str,
}

impl EngineChains {
    /// Uses `iptables` and `ip6tables` in `PATH`, like the container engine.
    #[must_use]
    pub fn new() -> Self {
        Self { variant: "" }
    }

    /// Uses the legacy variant of `iptables`, for hosts that have both.
    #[must_use]
    pub fn legacy() -> Self {
        Self { variant: "-legacy" }
    }

    /// Moves the accept rules for `ruleset` to the top of chains that may drop packets. Returns true if it changed a
    /// chain.
    ///
    /// # Errors
    /// The chains cannot be read or changed. A host without `iptables` is not an error.
    pub async fn pin(&self, ruleset: &Ruleset) -> Result<bool, NetError> {
        if let Some(mesh) = &ruleset.mesh {
            super::firewalld::trust(mesh.interface.as_str()).await;
        }
        self.change(Some(ruleset)).await
    }

    /// Removes all accept rules. Returns true if there were any.
    ///
    /// # Errors
    /// The chains cannot be read or changed.
    pub async fn unpin(&self) -> Result<bool, NetError> {
        self.change(None).await
    }

    async fn change(&self, ruleset: Option<&Ruleset>) -> Result<bool, NetError> {
        let mut changed = false;
        for (name, family) in [("iptables", IpFamily::V4), ("ip6tables", IpFamily::V6)] {
            let program = |what| PathBuf::from(format!("{name}{}-{what}", self.variant));
            let saved = match program::run(&program("save"), &[], "").await {
                Ok(saved) => saved,
                Err(ProgramError::Missing(_)) => continue,
                Err(error) => return Err(refused(error)),
            };
            let commands = pins::changes(&String::from_utf8_lossy(&saved), ruleset, family);
            if commands.is_empty() {
                continue;
            }
            // Waits for another program that changes the chains at the same time, such as the engine.
            let arguments = ["--noflush", "--wait", "5"];
            program::run(&program("restore"), &arguments, &commands).await.map_err(refused)?;
            changed = true;
        }
        Ok(changed)
    }
}

impl Default for EngineChains {
    fn default() -> Self {
        Self::new()
    }
}

fn refused(error: ProgramError) -> NetError {
    let what = "accept rules in the chains of iptables";
    NetError::Refused { what, source: error.into() }
}
