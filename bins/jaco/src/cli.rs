//! Defines the command line for clap: the global flags and the tree of commands.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Parser, Subcommand, ValueEnum};

use crate::{commands, project::ProjectArgs};

/// Run Docker Compose applications on a cluster of Linux hosts.
#[derive(Debug, Parser)]
#[command(
    name = "jaco",
    version = jaco_model::build::describe(),
    propagate_version = false,
    max_term_width = 100,
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = "Results are written to standard output and all other messages to standard \
                  error. Exit codes: 0 success, 1 error, 2 invalid usage."
)]
pub struct Cli {
    /// The global flags.
    #[command(flatten)]
    pub global: GlobalArgs,
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
}

/// The format of results.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Human-readable table.
    #[default]
    Table,
    /// Table that is not fitted to the terminal.
    Wide,
    /// JSON (one document per line when streaming).
    Json,
    /// YAML (a sequence of documents when streaming).
    Yaml,
}

impl Format {
    /// Returns `Table` for `Wide`, which differs only in its layout.
    pub(crate) fn without_width(self) -> Self {
        if self == Self::Wide { Self::Table } else { self }
    }
}

/// When to use colours.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum ColorChoice {
    /// Use colour if the output is a terminal and NO_COLOR is not set.
    #[default]
    Auto,
    /// Always use colour.
    Always,
    /// Never use colour.
    Never,
}

/// The log level of the CLI.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[allow(missing_docs)]
pub enum LogLevel {
    Debug,
    Info,
    Warn,
    Error,
}

impl LogLevel {
    /// Returns the name that tracing uses for the level.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Debug => "debug",
            Self::Info => "info",
            Self::Warn => "warn",
            Self::Error => "error",
        }
    }
}

/// Parses a duration such as `30s`, `5m` or `1h30m`.
///
/// # Errors
/// When the text is not a duration.
pub fn duration(text: &str) -> Result<Duration, humantime::DurationError> {
    humantime::parse_duration(text)
}

/// The flags that every command accepts.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Global options")]
pub struct GlobalArgs {
    /// Output format.
    #[arg(
        short,
        long,
        global = true,
        value_name = "FORMAT",
        default_value = "table",
        hide_default_value = true
    )]
    pub output: Format,
    /// Suppress progress and informational messages.
    #[arg(short, long, global = true)]
    pub quiet: bool,
    /// Print details and debug logs to standard error.
    #[arg(short, long, global = true, conflicts_with = "quiet")]
    pub verbose: bool,
    /// Log level [env: JACO_LOG].
    #[arg(long, global = true, value_name = "LEVEL")]
    pub log_level: Option<LogLevel>,
    /// Control coloured output [env: NO_COLOR].
    #[arg(
        long,
        global = true,
        value_name = "WHEN",
        default_value = "auto",
        hide_default_value = true
    )]
    pub color: ColorChoice,
    /// Request timeout, such as 30s or 1h30m.
    #[arg(long, global = true, value_name = "DURATION", value_parser = duration)]
    pub timeout: Option<Duration>,
    /// Comma-separated node addresses to connect to over TLS, tried in order [env: JACO_SERVER].
    #[arg(
        long,
        global = true,
        value_name = "HOST:PORT",
        value_delimiter = ',',
        help_heading = "Connection options",
        conflicts_with = "socket"
    )]
    pub server: Vec<String>,
    /// Operator token, required with --server [env: JACO_TOKEN].
    #[arg(long, global = true, value_name = "HEX", help_heading = "Connection options")]
    pub token: Option<String>,
    /// Path to the cluster's CA certificate [env: JACO_CA_CERT]
    /// [default: /var/lib/jaco/node/ca.crt].
    #[arg(
        long,
        global = true,
        value_name = "PATH",
        help_heading = "Connection options",
        conflicts_with = "ca_fingerprint"
    )]
    pub ca_cert: Option<PathBuf>,
    /// Fingerprint of the cluster's CA, as sha256:HEX [env: JACO_CA_FINGERPRINT].
    #[arg(long, global = true, value_name = "SHA256", help_heading = "Connection options")]
    pub ca_fingerprint: Option<String>,
    /// Path to the local daemon's Unix socket [env: JACO_SOCKET]
    /// [default: /var/run/jaco/jaco.sock].
    #[arg(long, global = true, value_name = "PATH", help_heading = "Connection options")]
    pub socket: Option<PathBuf>,
    /// Context to use (see `jaco context list`) [env: JACO_CONTEXT].
    #[arg(
        long,
        global = true,
        value_name = "NAME",
        help_heading = "Connection options",
        conflicts_with_all = ["server", "socket"]
    )]
    pub context: Option<String>,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub project: ProjectArgs,
}

/// All commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create, inspect, configure and upgrade the cluster.
    #[command(subcommand)]
    Cluster(commands::cluster::Command),
    /// Manage nodes.
    #[command(subcommand)]
    Node(commands::node::Command),
    /// Create or update a deployment from a compose file and an optional jaco.yaml.
    Apply(commands::apply::ApplyArgs),
    /// Deploy the project, wait until it runs, and follow its logs.
    Up(commands::up::UpArgs),
    /// Stop the project and remove its containers, keeping volumes and history.
    Down(commands::down::DownArgs),
    /// List the project's replicas.
    Ps(commands::ps::PsArgs),
    /// Check the registries for new images of the project.
    Pull(commands::pull::PullArgs),
    /// Show CPU, memory and network usage of the project's replicas.
    Stats(commands::stats::StatsArgs),
    /// List deployments.
    Ls,
    /// Preview the changes that `jaco apply` would make.
    Diff(commands::diff::DiffArgs),
    /// Validate a compose file and jaco.yaml without connecting to a cluster.
    Validate(commands::validate::ValidateArgs),
    /// Show the status of deployments, replicas, routes and certificates.
    Status(commands::status::StatusArgs),
    /// List resources, or show the details of a resource.
    #[command(subcommand)]
    Get(commands::get::Command),
    /// Show container logs from all replicas and nodes.
    Logs(commands::logs::LogsArgs),
    /// Show CPU, memory and network usage of nodes and replicas.
    Top(commands::top::TopArgs),
    /// Open the web dashboard.
    Dashboard(commands::dashboard::DashboardArgs),
    /// List what is wrong, with causes and remedies.
    Problems(commands::problems::ProblemsArgs),
    /// Explain where something runs, what it waits for, and what happens next.
    Explain(commands::explain::ExplainArgs),
    /// Deploy from Git repositories on every push.
    #[command(subcommand)]
    Repo(commands::repo::Command),
    /// Send problems to chat, e-mail or a webhook.
    #[command(subcommand)]
    Notify(commands::notify::Command),
    /// Diagnose and repair container networking on the nodes.
    Doctor(commands::doctor::DoctorArgs),
    /// Run a one-off task in a new container of a service.
    Run(commands::run::RunArgs),
    /// Run a command in a running container.
    Exec(commands::exec::ExecArgs),
    /// Copy files between a container and the local filesystem.
    Cp(commands::cp::CpArgs),
    /// Forward local ports to a container.
    PortForward(commands::port_forward::PortForwardArgs),
    /// Show replica state changes and their causes.
    Events(commands::events::EventsArgs),
    /// Wait for a deployment or service to reach a state.
    Wait(commands::wait::WaitArgs),
    /// Show the revision history of a deployment.
    History(commands::history::HistoryArgs),
    /// List the services whose tags point to newer images.
    Outdated(commands::outdated::OutdatedArgs),
    /// Take a safety point of the data, and roll out newer images.
    Update(commands::update::UpdateArgs),
    /// Roll back a deployment by reapplying an earlier revision.
    Rollback(commands::rollback::RollbackArgs),
    /// Delete a deployment.
    Delete(commands::delete::DeleteArgs),
    /// Set the number of replicas of one or more services.
    Scale(commands::scale::ScaleArgs),
    /// Recreate the containers of a deployment or service in a rolling restart.
    Restart(commands::restart::RestartArgs),
    /// Stop a deployment or service, keeping its volumes and history.
    Stop(commands::stop::StopArgs),
    /// Start a stopped deployment or service.
    Start(commands::start::StartArgs),
    /// Show a maintenance page on a deployment's routes.
    Maintenance(commands::maintenance::MaintenanceArgs),
    /// Manage secrets, which compose files reference with `external: true`.
    #[command(subcommand)]
    Secret(commands::file::Command),
    /// Manage configs, which compose files reference with `external: true`.
    #[command(subcommand, after_help = "For `docker compose config`, use `jaco validate --print`.")]
    Config(commands::file::Command),
    /// Manage credentials for private image registries.
    #[command(subcommand)]
    Registry(commands::registry::Command),
    /// Manage volumes.
    #[command(subcommand)]
    Volume(commands::volume::Command),
    /// Manage images on the nodes.
    #[command(subcommand)]
    Image(commands::image::Command),
    /// Manage TLS certificates.
    #[command(subcommand)]
    Cert(commands::cert::Command),
    /// Manage operator tokens.
    #[command(subcommand)]
    Token(commands::token::Command),
    /// Show the audit log: who changed what and when.
    Audit(commands::audit::AuditArgs),
    /// Manage contexts (saved cluster connections).
    #[command(subcommand)]
    Context(commands::context::Command),
    /// Show what the loss of hosts would cost, and turn on backups of everything.
    Protect(commands::protect::ProtectArgs),
    /// Back up the cluster state to an encrypted file.
    Backup(commands::backup::BackupArgs),
    /// Restore a cluster from a backup on this host, or inspect a backup.
    Restore(commands::restore::RestoreArgs),
    /// Upgrade jaco and jacod on this host, or roll back to the previous version.
    SelfUpgrade(commands::self_upgrade::SelfUpgradeArgs),
    /// Generate a shell completion script.
    Completion(commands::completion::CompletionArgs),
    /// Generate a man page.
    Man(commands::man::ManArgs),
    /// Show version information.
    Version,
    /// Print the command reference as Markdown.
    #[command(hide = true)]
    HelpMarkdown,
}
