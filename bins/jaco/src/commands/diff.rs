//! Implements `jaco diff`, which shows what apply would change. With `--detailed-exitcode`, exits with 3 on
//! changes.

use clap::Args;
use jaco_client::{Applied, Client, Hazard, Manifest};
use jaco_model::model::{Change, Difference};

use crate::{
    args::{hazards::format_option, images::ImageArgs},
    builds::provide_images,
    error::Error,
    output::{Output, Printable, style},
    project::{ManifestArgs, ProjectArgs},
};

/// The arguments of `jaco diff`.
#[derive(Debug, Args)]
#[command(
    after_help = "Exit codes: 0 success, 1 error, 3 changes found (with --detailed-exitcode)."
)]
pub struct DiffArgs {
    #[command(flatten)]
    #[allow(missing_docs)]
    pub manifest: ManifestArgs,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub images: ImageArgs,
    /// Show secret values.
    #[arg(long)]
    pub show_secrets: bool,
    /// Exit with status 3 if there are changes.
    #[arg(long)]
    pub detailed_exitcode: bool,
}

/// Prints the differences.
///
/// # Errors
/// All problems of the manifest at once; [`Error::Differences`] with `--detailed-exitcode`.
pub async fn run(
    args: &DiffArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let mut manifest = args.manifest.read(project, out)?;
    provide_images(&mut manifest, &args.images.to_options(true), client, out).await?;
    let applied = preview(&manifest, args.show_secrets, &[], client, out).await?;
    if args.detailed_exitcode && !applied.differences.is_empty() {
        return Err(Error::Differences);
    }
    Ok(())
}

/// Prints what an apply would change, with all warnings. The hazards come last, where they are seen; the apply would be
/// refused for those that are not `allowed`.
///
/// # Errors
/// All problems of the manifest at once, or any refusal by the cluster.
pub(super) async fn preview(
    manifest: &Manifest,
    show_secrets: bool,
    allowed: &[Hazard],
    client: &Client,
    out: &mut Output,
) -> Result<Applied, Error> {
    let resolved = client.resolve(manifest).await?;
    out.warnings(resolved.warnings());
    let printed = resolved.warnings().len();
    let applied = resolved.diff(client, show_secrets).await?;
    let of_cluster = applied.warnings[printed..].iter().cloned();
    let (hazards, warnings): (Vec<_>, Vec<_>) =
        of_cluster.partition(|warning| Hazard::from_warning(warning).is_some());
    out.warnings(&warnings);
    out.result(&applied, |out| print(&applied, out))?;
    out.flush()?;
    out.data_warnings(&hazards);
    let mut refused = applied.hazards();
    refused.retain(|hazard| !allowed.contains(hazard));
    if !refused.is_empty() {
        let option = format_option(&refused);
        out.say(&format!("This change is hazardous: `jaco apply` needs `{option}` for it."));
    }
    Ok(applied)
}

/// Prints the differences for people: `+` new, `~` changed, `-` removed.
///
/// # Errors
/// When standard output is closed.
pub fn print(applied: &Applied, out: &mut Output) -> Result<(), Error> {
    if applied.differences.is_empty() {
        return out.line(&format!("{}: no changes", applied.deployment));
    }
    let against = match applied.revision {
        0 => "is new".to_owned(),
        n => format!("against revision {n}"),
    };
    out.line(&format!("{} {against}", applied.deployment))?;
    for d in &applied.differences {
        print_one(d, out)?;
    }
    Ok(())
}

fn print_one(d: &Difference, out: &mut Output) -> Result<(), Error> {
    let (sign, color) = match d.change {
        Change::Added => ("+", style::ADDED),
        Change::Changed => ("~", style::CHANGED),
        Change::Removed => ("-", style::REMOVED),
    };
    let effect = d.effect.as_ref().map(|e| format!(" ({e})")).unwrap_or_default();
    let head = Printable::painted(color, &format!("{sign} {}", d.subject), out.color);
    out.line(head.and(&effect))?;
    for (path, (old, new)) in &d.fields {
        let text = match (old, new) {
            (Some(old), Some(new)) => format!("    {path}: {old} → {new}"),
            (None, Some(new)) => format!("    {path}: {new}"),
            (Some(old), None) => format!("    {path}: {old} → (none)"),
            (None, None) => format!("    {path}"),
        };
        out.line(&text)?;
    }
    Ok(())
}
