//! The commands, each in its own file: arguments, one request, output.

pub mod apply;
pub mod audit;
pub mod backup;
pub mod cert;
pub mod cluster;
pub mod completion;
pub mod context;
pub mod cp;
pub mod dashboard;
pub mod delete;
pub mod diff;
pub mod doctor;
pub mod down;
pub mod events;
pub mod exec;
pub mod explain;
pub mod file;
pub mod get;
pub mod history;
pub mod image;
pub mod logs;
pub mod maintenance;
pub mod man;
pub mod markdown;
pub mod node;
pub mod notify;
pub mod outdated;
pub mod port_forward;
pub mod problems;
pub mod protect;
pub mod ps;
pub mod pull;
pub mod registry;
pub mod repo;
pub mod restart;
pub mod restore;
pub mod rollback;
pub mod run;
pub mod scale;
pub mod self_upgrade;
pub mod start;
pub mod stats;
pub mod status;
pub mod stop;
pub mod token;
pub mod top;
pub mod up;
pub mod update;
pub mod validate;
pub mod version;
pub mod volume;
pub mod wait;

use jaco_client::Client;
use jaco_model::model::FileKind;

use crate::{
    cli::{Command, GlobalArgs},
    error::Error,
    output::Output,
};

/// Runs a command that needs a cluster.
///
/// # Errors
/// Any error of the command.
pub async fn run(
    command: Command,
    global: &GlobalArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let project = &global.project;
    match command {
        Command::Cluster(command) => cluster::run(command, client, out).await,
        Command::Node(command) => node::run(command, global, client, out).await,
        Command::Apply(args) => apply::run(&args, project, client, out).await,
        Command::Up(args) => up::run(&args, project, client, out).await,
        Command::Down(args) => down::run(&args, project, client, out).await,
        Command::Ps(args) => ps::run(&args, project, client, out).await,
        Command::Pull(args) => pull::run(&args, project, client, out).await,
        Command::Stats(args) => stats::run(&args, project, client, out).await,
        Command::Ls => get::run(get::Command::Deployments, project, client, out).await,
        Command::Diff(args) => diff::run(&args, project, client, out).await,
        Command::Status(args) => status::run(&args, project, client, out).await,
        Command::Get(command) => get::run(command, project, client, out).await,
        Command::Logs(args) => logs::run(&args, project, client, out).await,
        Command::Top(args) => top::run(&args, project, client, out).await,
        Command::Dashboard(args) => dashboard::run(&args, client, out).await,
        Command::Problems(args) => problems::run(args, client, out).await,
        Command::Explain(args) => explain::run(&args, project, client, out).await,
        Command::Repo(command) => Box::pin(repo::run(command, client, out)).await,
        Command::Notify(command) => notify::run(command, client, out).await,
        Command::Doctor(args) => doctor::run(&args, client, out).await,
        Command::Run(args) => Box::pin(run::run(&args, project, client, out)).await,
        Command::Exec(args) => exec::run(&args, project, client, out).await,
        Command::Cp(args) => cp::run(&args, project, client, out).await,
        Command::PortForward(args) => port_forward::run(&args, project, client, out).await,
        Command::Events(args) => events::run(&args, project, client, out).await,
        Command::Wait(args) => wait::run(&args, project, global.timeout, client, out).await,
        Command::History(args) => history::run(&args, project, client, out).await,
        Command::Outdated(args) => outdated::run(&args, project, client, out).await,
        Command::Update(args) => Box::pin(update::run(&args, project, client, out)).await,
        Command::Rollback(args) => rollback::run(&args, project, client, out).await,
        Command::Delete(args) => delete::run(&args, client, out).await,
        Command::Scale(args) => scale::run(&args, project, client, out).await,
        Command::Restart(args) => restart::run(&args, project, client, out).await,
        Command::Stop(args) => stop::run(&args, project, client, out).await,
        Command::Maintenance(args) => maintenance::run(&args, client, out).await,
        Command::Start(args) => start::run(&args, project, client, out).await,
        Command::Token(command) => token::run(command, client, out).await,
        Command::Secret(command) => file::run(FileKind::Secret, command, client, out).await,
        Command::Config(command) => file::run(FileKind::Config, command, client, out).await,
        Command::Registry(command) => registry::run(command, client, out).await,
        Command::Volume(command) => volume::run(command, project, client, out).await,
        Command::Image(command) => image::run(command, client, out).await,
        Command::Cert(command) => cert::run(command, client, out).await,
        Command::Audit(args) => audit::run(&args, client, out).await,
        Command::Protect(args) => protect::run(&args, client, out).await,
        Command::Backup(args) => backup::run(&args, client, out).await,
        Command::Validate(_)
        | Command::Context(_)
        | Command::Restore(_)
        | Command::SelfUpgrade(_)
        | Command::Completion(_)
        | Command::Man(_)
        | Command::Version
        | Command::HelpMarkdown => Ok(()), // These run without a cluster, before this function.
    }
}
