//! Implements `jaco cluster set` and `jaco cluster get`: the settings of the whole cluster.

use std::collections::BTreeMap;

use clap::Args;
use jaco_backup::RecoveryKey;
use jaco_client::Client;
use serde::Serialize;

use super::{recovery_key, traefik};
use crate::{
    error::Error,
    output::{Output, table::Table},
};

/// The arguments of `jaco cluster set`.
#[derive(Debug, Args)]
pub struct SetArgs {
    /// Setting to change. Use `recovery-key` to generate a recovery key for future backups, or
    /// `rotate-key` to rotate the data key.
    pub key: String,
    /// New value for the setting. For `traefik_config`, one or more YAML files of Traefik, or "" to
    /// clear it.
    #[arg(value_name = "VALUE")]
    pub values: Vec<String>,
}

/// The key that rotates the data key, which encrypts secrets at rest. It is an action, not a setting.
const ROTATE_KEY: &str = "rotate-key";

/// The arguments of `jaco cluster get`.
#[derive(Debug, Args)]
pub struct GetArgs {
    /// Setting to show (default: all settings).
    pub key: Option<String>,
}

/// Returns the name of a setting. The one that also is an action can be written like an action.
fn setting_name(typed: &str) -> &str {
    if typed == "recovery-key" { recovery_key::SETTING } else { typed }
}

/// Changes a setting, or creates a key.
///
/// # Errors
/// When the setting does not exist or the value is invalid.
pub async fn set(args: &SetArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    let key = setting_name(&args.key);
    let value = match (key, args.values.as_slice()) {
        (ROTATE_KEY, []) => return rotate_key(client, out).await,
        (ROTATE_KEY, _) => return Err(Error::ValueNotTaken),
        (recovery_key::SETTING, []) => return recovery_key::replace(client, out).await,
        (key, []) => return Err(Error::ValueMissing { key: key.to_owned() }),
        (traefik::SETTING, files) => return traefik::set(files, client, out).await,
        (key, [_, _, ..]) => {
            let hint = "put the value in quotes if it contains spaces";
            return Err(Error::usage(format!("{key} takes one value"), hint));
        }
        (_, [value]) => match value.parse::<RecoveryKey>() {
            // A secret half must not leave this machine.
            Ok(secret) => secret.recipient().to_string(),
            Err(_) => value.clone(),
        },
    };
    let all = client.set_setting(key, &value).await?;
    let changed: BTreeMap<_, _> = all.into_iter().filter(|(name, _)| name == key).collect();
    out.result(&changed, |out| {
        changed.iter().try_for_each(|(key, value)| out.line(&format!("{key} = {value}")))
    })
}

#[derive(Serialize)]
struct Rotated {
    key: u32,
}

async fn rotate_key(client: &Client, out: &mut Output) -> Result<(), Error> {
    let rotated = Rotated { key: client.rotate_key().await? };
    out.result(&rotated, |out| out.line(&format!("data key {} is in force", rotated.key)))
}

/// Shows one setting or all of them.
///
/// # Errors
/// When the setting does not exist.
pub async fn get(args: &GetArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    let all = client.settings().await?;
    match &args.key {
        None => out.result(&all, |out| {
            let mut table = Table::new(&["SETTING", "VALUE"]);
            for (key, value) in &all {
                table.row([key.as_str().into(), value.as_str().into()]);
            }
            let table = table.render(out);
            out.text(&table)
        }),
        Some(key) => match all.get(setting_name(key)) {
            Some(_) if key == traefik::SETTING => traefik::show(client, out).await,
            Some(value) => out.result(value, |out| out.line(value)),
            None => Err(Error::UnknownSetting {
                key: key.clone(),
                known: all.into_keys().collect::<Vec<_>>().join(", "),
            }),
        },
    }
}
