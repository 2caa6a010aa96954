//! Implements `jaco maintenance`.

use clap::{Args, ValueEnum};
use jaco_client::Client;
use jaco_model::model::DeploymentName;
use serde_json::json;

use crate::{args::complete, error::Error, output::Output};

/// The arguments of `jaco maintenance`.
#[derive(Debug, Args)]
#[command(after_help = "The routes respond with status 503 and the `maintenance_page` of \
                        jaco.yaml. Services keep running, and published ports stay open. \
                        Applies do not end the maintenance.")]
pub struct MaintenanceArgs {
    /// Deployment name.
    #[arg(add = complete::deployments())]
    pub deployment: DeploymentName,
    /// Whether to show the maintenance page.
    #[arg(ignore_case = true)]
    pub state: MaintenanceSwitch,
    /// Addresses or CIDR ranges that still reach the application (repeatable or comma-separated).
    #[arg(long, value_name = "CIDR", value_delimiter = ',')]
    pub allow: Vec<String>,
}

/// The state that `jaco maintenance` sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[allow(missing_docs)]
pub enum MaintenanceSwitch {
    On,
    Off,
}

/// Begins or ends the maintenance of a deployment.
///
/// # Errors
/// `deployment_not_found`.
pub async fn run(args: &MaintenanceArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    let name = &args.deployment;
    let is_on = args.state == MaintenanceSwitch::On;
    if is_on {
        client.begin_maintenance(name, &args.allow).await?;
        out.say(&format!(
            "The routes of {} show the maintenance page until `jaco maintenance {name} off`.",
            out.locate(name)
        ));
    } else {
        client.end_maintenance(name).await?;
        out.say(&format!("The routes of {} serve all clients.", out.locate(name)));
    }
    out.result(&json!({"deployment": name, "maintenance": is_on}), |_| Ok(()))
}
