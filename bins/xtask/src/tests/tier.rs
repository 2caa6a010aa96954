//! Defines what each tier of `cargo xtask test` runs and leaves out.

/// The scenarios of [`Tier::Standard`]. Together they touch every subsystem.
pub(super) const CORE_SCENARIOS: &[&str] = &[
    "a_database_moves_from_compose_and_keeps_its_rows", // volumes, builds, PostgreSQL
    "a_stack_lives_and_dies_over_tls",                  // API and CLI
    "a_wrong_image_rolls_back_by_itself",               // rollbacks
    "a_rolling_update_fails_no_request",                // rollouts
    "every_token_gets_the_right_answer",                // access
    "no_secret_is_on_disk_in_the_clear",                // secrets
    "commands_run_with_their_bytes_terminals_and_exit_codes", // exec
    "a_cluster_continues_from_its_backup",              // backups
    "a_program_with_a_node_serves_ports_and_routes",    // embedding
    "restarts_and_upgrades_leave_containers_alone",     // restarts and upgrades
    "a_dead_host_is_removed_by_force",                  // raft and membership
    "a_drain_loses_nothing",                            // scheduler
    "networks_of_one_deployment_are_apart",             // DNS and isolation
    "nothing_between_hosts_is_readable",                // mesh
    "tcp_and_udp_go_through_every_node",                // published ports
    "a_domain_comes_to_its_certificate",                // ingress and ACME
];

/// The checks that no tier includes.
const LINTS: &str = "formatting, clippy, rustdoc, scripts: `cargo xtask lint`";

/// A selection of tests. Each tier includes the previous one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tier {
    /// Tests in process and generated files.
    Quick,
    /// Also the simulator, one engine and the core scenarios.
    Standard,
    /// Also all scenarios, all engines, packages and upgrades.
    All,
}

impl Tier {
    /// Says how long this tier takes on a fresh machine and later, by the figures in `docs/development.md`.
    pub(super) fn describe_duration(self) -> String {
        let (first_minutes, later_minutes) = match self {
            Self::Quick => (20, 3),
            Self::Standard => (34, 17),
            Self::All => (135, 120),
        };
        format!(
            "On two cores, these tests take about {first_minutes} minutes with the first build, \
             and {later_minutes} once everything is built."
        )
    }

    /// Describes the checks of the higher tiers, each with its command.
    pub(super) fn list_left_out(self) -> Vec<String> {
        let higher = [
            (Self::Quick, "simulator, demo, core scenarios: `cargo xtask test`"),
            (
                Self::Standard,
                "other scenarios, newest engine, packages, upgrades from the releases: \
                 `cargo xtask test --all`",
            ),
            (
                Self::All,
                "long forms, VM, Compose comparison, fuzzing, audits: `cargo xtask release-check`",
            ),
        ];
        let left_out = higher.into_iter().filter(|(below, _)| self <= *below);
        let checks = left_out.map(|(_, checks)| checks).chain([LINTS]);
        checks.map(str::to_owned).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_tier_names_the_commands_for_the_rest() {
        let counts = [Tier::Quick, Tier::Standard, Tier::All].map(|t| t.list_left_out().len());
        assert_eq!(counts, [4, 3, 2]);
        assert!(Tier::Standard.list_left_out()[0].ends_with("`cargo xtask test --all`"));
    }
}
