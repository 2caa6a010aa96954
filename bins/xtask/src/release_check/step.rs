//! Defines the steps of `release-check`.

use clap::ValueEnum;

/// A part of the check. No step needs another, so each can run on a machine of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum ReleaseStep {
    /// The licenses and sources of the dependencies
    Licenses,
    /// RustSec's advisories; needs --advisory-db
    Advisories,
    /// Formatting, clippy, rustdoc and scripts
    Lints,
    /// The examples and READMEs of the latest release, with today's crates
    Programs,
    /// The committed binaries of the relay, against their source
    Relay,
    /// The published crates, with the locked and the newest dependencies
    Crates,
    /// 1,000 seeds of faults, and 100 of each kind of simulation
    Simulator,
    /// All tests and scenarios, with assertions
    Tests,
    /// All scenarios in their long forms, with the shipped binaries
    Shipped,
    /// The comparison with Docker Compose
    Compose,
    /// The packages under systemd, in a virtual machine
    Install,
    /// The kernel's WireGuard, in a virtual machine
    Mesh,
    /// Three minutes for each fuzz target
    Fuzz,
}

impl ReleaseStep {
    pub(super) fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    /// Returns the arguments of each call of cargo, separated by spaces. Steps that have a module of their own have none.
    pub(super) fn list_commands(self) -> &'static [&'static str] {
        match self {
            Self::Advisories | Self::Programs | Self::Relay => &[],
            Self::Licenses => &["deny check bans licenses sources"],
            Self::Lints => &["xtask lint"],
            Self::Crates => &["xtask package", "xtask newest-dependencies"],
            Self::Simulator => &[
                "run --release -p jaco-sim -- --services --seeds=1..1001 --keep-going",
                "run --release -p jaco-sim -- --all-kinds --seeds=1001..1101 --keep-going",
            ],
            Self::Tests => &[
                "xtask test --all",
                "test --config=env.JACO_LONG='1' --workspace --test=simulated hundred_nodes",
            ],
            Self::Shipped => &["xtask test --all --only-rig --shipped"],
            Self::Compose => &["xtask compare compose"],
            Self::Install => &["xtask dist", "xtask vm install"],
            Self::Mesh => &["xtask vm mesh"],
            Self::Fuzz => &["xtask fuzz"],
        }
    }

    /// Returns the subcommand of cargo that must be installed, if there is one.
    pub(super) fn cargo_tool(self) -> Option<&'static str> {
        match self {
            Self::Licenses | Self::Advisories => Some("cargo-deny"),
            Self::Fuzz => Some("cargo-fuzz"),
            _ => None,
        }
    }

    pub(super) fn runs_scenarios(self) -> bool {
        matches!(self, Self::Tests | Self::Shipped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_release_workflow_runs_every_step() {
        let workflow = include_str!("../../../../.github/workflows/release.yml");
        let names = Vec::from_iter(ReleaseStep::value_variants().iter().map(|step| step.name()));
        let matrix = format!("step: [{}]", names.join(", "));
        assert!(workflow.contains(&matrix), "{matrix}");
    }
}
