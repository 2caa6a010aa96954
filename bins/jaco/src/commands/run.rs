//! Implements `jaco run`, which runs a one-off task in a new container of a service.

use std::{collections::BTreeSet, convert::Infallible, io::IsTerminal as _, time::Duration};

use clap::{ArgAction, Args, builder::BoolishValueParser};
use jaco_client::{
    Client, ErrorCode, Hazard, ReplicaPlace, ReplicaTarget, ResolvedManifest, TaskOptions,
};
use jaco_model::model::{DeploymentName, ExecCommand, NodeName, ReplicaId, ServiceName};
use serde::Serialize;

use super::exec::{ProcessArgs, connect, terminal_size};
use crate::{
    args::{complete, hazards, target::Container},
    builds::{BuildOptions, list_image_users, provide_images},
    error::Error,
    output::Output,
    project::ProjectArgs,
};

/// Time between two checks of what a task is waiting for.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);

/// The arguments of `jaco run`.
#[derive(Debug, Args)]
#[command(
    after_help = "The container gets no traffic and is removed when it ends. Without a command, \
                        a job or a scheduled service runs now."
)]
pub struct RunArgs {
    /// Service whose image, environment, secrets, networks and volumes the container gets.
    #[arg(value_name = "[DEPLOYMENT/]SERVICE", add = complete::targets())]
    pub service: String,
    /// Run in the background, and print the task's name.
    #[arg(short, long)]
    pub detach: bool,
    /// Do not allocate a pseudo-terminal (default if input or output is redirected).
    #[arg(short = 'T', long, alias = "no-TTY")]
    pub no_tty: bool,
    /// Allocate a pseudo-terminal even if output is redirected.
    #[arg(short, long, conflicts_with = "no_tty")]
    pub tty: bool,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub process: ProcessArgs,
    /// Replace the image's entry point; an empty string removes it.
    #[arg(long, value_name = "COMMAND")]
    pub entrypoint: Option<String>,
    /// Build the service from the project's files and run that version, without deploying it.
    #[arg(long)]
    pub build: bool,
    /// Accept a hazard that puts data at risk (repeatable or comma-separated).
    #[arg(
        long,
        value_name = "HAZARD",
        value_delimiter = ',',
        ignore_case = true,
        value_parser = hazards::parser()
    )]
    pub allow: Vec<Hazard>,
    /// Pass standard input to the command; --interactive=false leaves it to the rest of a script.
    #[arg(
        short,
        long,
        value_name = "BOOL",
        action = ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_value = "true",
        default_missing_value = "true",
        value_parser = BoolishValueParser::new(),
        hide_possible_values = true,
        overrides_with = "interactive"
    )]
    pub interactive: bool,
    /// Accepted out of Compose habit: a task starts no dependencies, and is removed.
    #[arg(long = "rm", alias = "no-deps", hide = true, overrides_with = "habit")]
    pub habit: bool,
    /// Command to run, followed by its arguments (default: the service's command).
    #[arg(trailing_var_arg = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

#[derive(Serialize)]
struct DetachedTask<'a> {
    replica: &'a ReplicaId,
    node: &'a NodeName,
}

/// Runs the task. Unless it is detached, its exit code becomes the exit code of this process.
///
/// # Errors
/// As [`Client::create_task`]; [`Error::Exited`] when the exit code is not 0.
pub async fn run(
    args: &RunArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let container: Container = project.resolve(&args.service, client).await?;
    let ReplicaTarget::Service(deployment, service) = container.target() else {
        let hint = "write DEPLOYMENT/SERVICE, or use `jaco exec` for an existing container";
        return Err(Error::usage(format!("{container} is a replica, not a service"), hint));
    };

    let mut options = args.to_options()?;
    let has_terminal = options.command.terminal.is_some();
    let mut builds = args.build;
    let task = loop {
        if builds {
            options.manifest = Some(build(project, &deployment, &service, client, out).await?);
        }
        match client.create_task(&deployment, &service, options.clone()).await {
            // An apply does not build the services of inactive profiles.
            Err(error)
                if error.code() == Some(ErrorCode::ContentMissing)
                    && !builds
                    && project.find_name(client).await?.as_ref() == Some(&deployment) =>
            {
                builds = true
            }
            result => break result?,
        }
    };

    out.warnings(&task.warnings);
    let ReplicaPlace { replica, node } = &task.place.clone();
    out.say(&format!("Running {replica} on {node}, in {}.", out.locate(&deployment)));
    let process = tokio::select! {
        started = task.start() => started?,
        never = report_progress(replica, client, out) => match never {},
    };

    if args.detach {
        out.result(&DetachedTask { replica, node }, |out| out.line(&replica.to_string()))?;
        out.hint(&format!(
            "`jaco logs -f {replica}` follows it, and `jaco stop {replica}` stops it"
        ));
        return Ok(());
    }

    match connect(process, args.interactive, has_terminal, out).await? {
        (0, _) => Ok(()),
        (code, _) => Err(Error::Exited(code)),
    }
}

impl RunArgs {
    fn to_options(&self) -> Result<TaskOptions, Error> {
        let is_typed = std::io::stdin().is_terminal();
        if self.tty && self.interactive && !self.detach && !is_typed {
            return Err(Error::NoTerminal);
        }
        let has_terminal =
            self.tty || (!self.no_tty && is_typed && std::io::stdout().is_terminal());
        let split = |line: &String| {
            shlex::split(line).ok_or_else(|| {
                Error::usage("--entrypoint has an unclosed quote", "quote its words as in a shell")
            })
        };

        let mut options = TaskOptions::default();
        options.command = ExecCommand {
            terminal: has_terminal.then(terminal_size),
            stdin: self.interactive,
            ..self.process.to_command(&self.command)
        };
        options.entrypoint = self.entrypoint.as_ref().map(split).transpose()?;
        options.detach = self.detach;
        options.allow = self.allow.clone();
        Ok(options)
    }
}

/// Builds the image of a service, and returns the project's manifest with that image.
async fn build(
    project: &ProjectArgs,
    deployment: &DeploymentName,
    service: &ServiceName,
    client: &Client,
    out: &Output,
) -> Result<ResolvedManifest, Error> {
    let mut manifest = project.read(Some(out))?;
    let own = manifest.deployment()?;
    if own != *deployment {
        let hint =
            format!("run it in the directory of {deployment}, or as `jaco -p {deployment} run`");
        return Err(Error::refused(format!("this project is {own}, not {deployment}"), hint));
    }

    manifest.enable_for_task(service.clone());
    let document = manifest.normalize()?;
    let name = service.to_string();

    // The service may use an image that another service builds.
    let mut services = BTreeSet::from([name.clone()]);
    if let Some(all) = document["services"].as_object() {
        for builder in all.keys() {
            if list_image_users(&document, builder).contains(&name) {
                services.insert(builder.clone());
            }
        }
    }

    let options = BuildOptions { rebuilds: true, services, ..BuildOptions::default() };
    provide_images(&mut manifest, &options, client, out).await?;
    Ok(client.resolve(&manifest).await?)
}

/// Reports why a task has not started yet, whenever the reason changes.
async fn report_progress(task: &ReplicaId, client: &Client, out: &Output) -> Infallible {
    let mut shown = None;
    loop {
        tokio::time::sleep(PROGRESS_INTERVAL).await;

        // A failed request only delays this report. The start of the task reports its own errors.
        let Ok(status) = client.replica(task).await else { continue };
        if let Some(reason) = status.reason
            && shown.as_ref() != Some(&reason)
        {
            out.say(&format!("{task}: {reason}"));
            shown = Some(reason);
        }
    }
}
