//! Sets and shows the setting `traefik_config`, whose value comes from files and has many lines.

use jaco_client::{Client, TraefikConfig};

use crate::{
    error::Error,
    output::{Output, Printable},
};

/// The name of the setting.
pub(super) const SETTING: &str = "traefik_config";

/// Replaces the setting by the content of files. An empty name clears it, as for other settings.
pub(super) async fn set(files: &[String], client: &Client, out: &mut Output) -> Result<(), Error> {
    let config = if files == [""] { TraefikConfig::default() } else { TraefikConfig::read(files)? };
    if config.as_str().is_empty() && files != [""] {
        let hint = format!("to clear the setting, run `jaco cluster set {SETTING} \"\"`");
        return Err(Error::usage(format!("{} is empty", files[0]), hint));
    }
    let changed = client.set_traefik_config(&config).await?;

    out.result(&changed, |out| match config.as_str().len() {
        0 => out.line(&format!("Cleared {SETTING}")),
        size => out.line(&format!("Set {SETTING} ({size} bytes)")),
    })?;
    out.flush()?;

    if !changed.outdated_deployments.is_empty() {
        let names: Vec<_> = changed.outdated_deployments.iter().map(|name| name.as_str()).collect();
        out.warn(&format!(
            "these deployments keep their previous routes and guards until you apply them \
             again: {}",
            names.join(", ")
        ));
    }
    Ok(())
}

/// Prints the text, in which the cluster has replaced the secrets.
pub(super) async fn show(client: &Client, out: &mut Output) -> Result<(), Error> {
    let config = client.traefik_config().await?;
    out.result(&config.as_str(), |out| out.text(&Printable::from_lines(config.as_str())))
}
