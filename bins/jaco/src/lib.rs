//! The command line of JACO: parses flags, sends a request through the SDK, prints the response.
//!
//! Results go to standard output, messages to standard error. Each command is a file with a `run` function
//! that takes the client and an [`Output`], so that tests can replace both.

#![deny(missing_docs)]
#![forbid(unsafe_code)]

mod archive;
pub mod args;
mod builds;
pub mod cli;
mod client_hint;
pub mod commands;
mod daemon_start;
pub mod dial;
mod docker;
mod docker_config;
pub mod error;
mod help;
pub mod hosts;
pub mod output;
pub mod project;
pub mod resources;
mod shown_warnings;
mod systemd;
mod terminal;
mod upgrades;

use std::process::ExitCode;

use clap::{
    CommandFactory as _, FromArgMatches as _,
    error::{ContextKind, ContextValue},
};
use jaco_client::SshDestination;

use crate::{
    cli::{Cli, Command},
    commands::{
        cluster::{self, init::InitArgs},
        node,
    },
    dial::{DialTarget, Environment, KnownNodes, LastServer},
    error::Error,
    output::Output,
};

/// Runs the whole program with the arguments and environment of the process. Returns its exit code.
pub fn main() -> ExitCode {
    let env = Environment::from_process();
    let completer = clap_complete::CompleteEnv::with_factory(Cli::command);
    match completer.try_complete(std::env::args_os(), std::env::current_dir().ok().as_deref()) {
        Ok(false) => {}
        Ok(true) => return ExitCode::SUCCESS,
        Err(e) => return usage(&e),
    }
    let cli = match help::build_parser()
        .try_get_matches()
        .and_then(|matches| Cli::from_arg_matches(&matches))
    {
        Ok(cli) => cli,
        Err(e) => return usage(&explain_usage_error(e)),
    };
    let mut out = Output::of_process(&cli.global, &env);
    output::log::start(&cli.global, &env);
    let runtime =
        match tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build() {
            Ok(runtime) => runtime,
            Err(e) => return out.fail(&Error::Runtime(e)),
        };
    let result = runtime.block_on(run(cli, &env, &mut out));
    // Without this, a blocked DNS lookup or read of standard input would delay the end of the program.
    runtime.shutdown_background();
    match result.and_then(|()| out.flush()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            let code = out.fail(&e);
            if e.exit_code() != 0
                && let Some(hint) = explain_wait()
            {
                out.hint(&hint);
            }
            code
        }
    }
}

/// Returns a hint if the arguments of the process have a time limit that `--wait` did not get.
fn explain_wait() -> Option<String> {
    let words = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned());
    args::detached_wait::explain_detached_wait(&words.collect::<Vec<_>>())
}

/// Replaces an error of the parser with a better one, if its cause is a common mistake.
fn explain_usage_error(mut error: clap::Error) -> clap::Error {
    if let Some(hint) = explain_wait() {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![hint.into()]));
        return error;
    }
    help::suggest_alternative(&error).unwrap_or(error)
}

fn usage(error: &clap::Error) -> ExitCode {
    // If the terminal is gone, the message is lost.
    let _ = error.print();
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2))
}

/// Runs one command.
///
/// # Errors
/// Any error of the command. [`Output::fail`] prints it and returns its exit code.
pub async fn run(cli: Cli, env: &Environment, out: &mut Output) -> Result<(), Error> {
    let Cli { global, command } = cli;
    match command {
        Command::Validate(args) => commands::validate::run(&args, &global.project, out),
        Command::Context(command) => commands::context::run(command, &global, env, out),
        Command::Completion(args) => commands::completion::run(&args, out),
        Command::Man(args) => commands::man::run(&args, out),
        Command::HelpMarkdown => commands::markdown::run(out),
        Command::Version => commands::version::run(out),
        Command::Backup(args) if args.offline => {
            commands::backup::run_offline(&args, env, out).await
        }
        Command::Restore(args) => commands::restore::run(&args, env, out).await,
        Command::SelfUpgrade(args) => commands::self_upgrade::run(args, &global, env, out).await,
        Command::Cluster(cluster::Command::Init(
            ref args @ InitArgs { host: Some(ref host), .. },
        )) => {
            Box::pin(cluster::init_host::run(host, args, global.context.as_deref(), env, out)).await
        }
        mut other => {
            let (mut target, context) = dial::resolve_with_context(&global, env)?;
            if let DialTarget::Socket(socket) = &mut target
                && *socket == env.daemon().unix_socket
            {
                let is_named = global.socket.is_some()
                    || env.var("JACO_SOCKET").is_some_and(|path| !path.is_empty());
                // The unit of the daemon may name another configuration.
                if !is_named && !socket.exists() {
                    *socket = systemd::find_daemon_paths(env).await.unix_socket;
                }
                if makes_member(&other) {
                    systemd::start(socket, out).await;
                }
            }
            let cluster = dial::describe(&target, context.as_deref());
            if matches!(target, DialTarget::Remote { .. }) && changes_cluster(&other) {
                out.say(&format!("Using {cluster}."));
            }
            out.cluster = Some(cluster);
            if let (
                Command::Cluster(cluster::Command::Upgrade(args)),
                DialTarget::Remote { servers, .. },
            ) = (&mut other, &target)
            {
                args.host.extend(
                    servers.iter().filter_map(|server| SshDestination::from_server(server)),
                );
            }
            let known = context.as_ref().and_then(|name| KnownNodes::load(name, &target, env));
            let last = context.as_ref().and_then(|name| LastServer::load(name, env));
            let client =
                dial::connect(target, known, last.as_ref(), &global, &other, env, out).await?;

            let context = context.as_deref().zip(Some(env));
            let result = match other {
                Command::Node(node::Command::Add(args)) => {
                    Box::pin(node::add::run(&args, context, &client, out)).await
                }
                Command::Node(node::Command::Remove(args)) => {
                    Box::pin(node::remove::run(&args, context, &client, out)).await
                }
                other => Box::pin(commands::run(other, &global, &client, out)).await,
            };
            if let Some(last) = last {
                last.remember(&client.current_server());
            }
            result
        }
    }
}

/// Returns true for commands that make this host a member of a cluster. They are the first ones after an installation, which
/// starts no daemon.
fn makes_member(command: &Command) -> bool {
    matches!(
        command,
        Command::Cluster(cluster::Command::Init(_)) | Command::Node(node::Command::Join(_))
    )
}

/// Returns whether a command changes something other than a deployment. Changes of deployments name the cluster themselves.
fn changes_cluster(command: &Command) -> bool {
    use commands::{cert, file, image, registry, repo, token, volume};
    match command {
        Command::Cluster(c) => !matches!(c, cluster::Command::Status | cluster::Command::Get(_)),
        Command::Node(c) => !matches!(c, node::Command::List | node::Command::Inspect(_)),
        Command::Volume(c) => !matches!(
            c,
            volume::Command::List { .. }
                | volume::Command::Inspect { .. }
                | volume::Command::Copies
                | volume::Command::Transfers(_)
                | volume::Command::Export(_)
        ),
        Command::Secret(c) | Command::Config(c) => !matches!(c, file::Command::List),
        Command::Repo(c) => {
            !matches!(c, repo::Command::List | repo::Command::Show { .. } | repo::Command::Logs(_))
        }
        Command::Registry(c) => !matches!(c, registry::Command::List),
        Command::Image(c) => !matches!(c, image::Command::List),
        Command::Cert(c) => !matches!(c, cert::Command::List),
        Command::Token(c) => !matches!(c, token::Command::List),
        _ => false,
    }
}
