//! Implements `jaco delete`, which removes a deployment, and its volumes only with `--volumes`.

use std::collections::BTreeSet;

use clap::Args;
use jaco_client::{Client, Goal};
use jaco_model::model::{
    CopyRole, DeploymentName, StorageName, VolumeDetails, VolumeKind, VolumeOrigin, VolumeState,
    VolumeSummary, transferred_volume_name, volume_location,
};
use serde::Serialize;

use crate::{
    args::{
        change::{self, WaitFlag},
        complete,
    },
    error::Error,
    output::{Output, table::one_line},
};

/// The arguments of `jaco delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Deployment to delete.
    #[arg(add = complete::deployments())]
    pub deployment: DeploymentName,
    /// Also move the deployment's volumes to the trash, except adopted and external volumes. This
    /// also works if the deployment has already been deleted.
    #[arg(long)]
    pub volumes: bool,
    /// Delete the volumes immediately, and empty the deployment's trash. Needs the role admin.
    #[arg(long, requires = "volumes")]
    pub purge: bool,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub wait: WaitFlag,
}

#[derive(Serialize)]
struct DeletionReport<'a> {
    deployment: &'a DeploymentName,
    volumes: &'a [String],
    volumes_removed: bool,
}

/// Deletes the deployment. With `--wait`, waits until it is gone.
///
/// # Errors
/// `deployment_not_found`, or `version_mismatch` if the volumes cannot go to a trash.
pub async fn run(args: &DeleteArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    // The deletion removes the records of external volumes. The list is only for a notice, so its failure is no error.
    let mut volumes = client.volume_details(false).await.unwrap_or_default();
    volumes.retain(|volume| volume.summary.deployment == args.deployment);
    let uses_trash = uses_trash(args, client).await?;
    let deleted = if args.purge {
        client.purge(&args.deployment).await?
    } else {
        client.delete(&args.deployment, args.volumes).await?
    };
    let report = DeletionReport {
        deployment: &args.deployment,
        volumes: &deleted.volumes,
        volumes_removed: args.volumes,
    };
    out.result(&report, |out| out.line(&format!("Deleting {}", args.deployment)))?;
    out.flush()?;
    change::announce("Deleting", &args.deployment, out);
    // `--volumes` would leave adopted volumes alone, so they get other advice.
    let adopted = volumes.iter().filter(|volume| volume.origin == VolumeOrigin::Adopted);
    let adopted: BTreeSet<_> = adopted.map(|volume| &volume.summary.name).collect();
    let names = deleted
        .volumes
        .iter()
        .filter(|name| args.volumes || !adopted.contains(&StorageName::from(name.as_str())));
    let is_on_server = |name: &&String| {
        let is_named = |volume: &VolumeDetails| volume.summary.name == name.as_str();
        uses_trash
            && volumes.iter().any(|volume| is_named(volume) && volume.kind == VolumeKind::Network)
    };
    let (on_servers, names): (Vec<_>, Vec<_>) = names.partition(is_on_server);
    let [on_servers, names] = [on_servers, names].map(|names| {
        Vec::from_iter(names.iter().map(|name| name_own_volume(name, &volumes))).join(", ")
    });
    if !on_servers.is_empty() {
        out.say(&format!("Network volumes are removed; their servers keep the data: {on_servers}"));
    }
    if !names.is_empty() {
        out.say(&if uses_trash {
            format!(
                "Volumes go to the trash for a week: {names}; \
                 `jaco volume undelete {}` brings them back",
                args.deployment
            )
        } else if args.volumes {
            format!("Volumes are removed: {names}")
        } else {
            format!(
                "Volumes are kept: {names}; to remove them, run `jaco delete {} --volumes`",
                args.deployment
            )
        });
    }
    if args.volumes && !names.is_empty() {
        report_remaining_data(&volumes, out);
    }
    report_remaining_volumes(&volumes, out);
    let created =
        volumes.iter().filter(|volume| args.volumes && volume.origin == VolumeOrigin::Created);
    for volume in
        created.filter(|volume| !deleted.volumes.contains(&volume.summary.name.to_string()))
    {
        if let Some(user) = volume.users.iter().find(|user| user.deployment != args.deployment) {
            out.warn(&format!(
                "{} is kept with its data, and now belongs to {}, which uses it",
                volume.id, user.deployment
            ));
        }
    }
    match args.wait.limit() {
        None => Ok(()),
        Some(limit) => {
            let goal = change::build_wait(&args.deployment, Goal::Removed, None, limit);
            change::wait(&goal, client, out).await
        }
    }
}

/// Returns whether the volumes will go to the trash. Previews have none.
async fn uses_trash(args: &DeleteArgs, client: &Client) -> Result<bool, Error> {
    if !args.volumes || args.purge {
        return Ok(false);
    }
    let deploys = client.last_deploys().await?;
    let deploy = deploys.iter().find(|deploy| deploy.deployment == args.deployment);
    Ok(deploy.is_none_or(|deploy| deploy.preview_of.is_none()))
}

/// Returns the name under which a notice shows a volume that the deletion concerns.
fn name_own_volume(name: &str, volumes: &[VolumeDetails]) -> String {
    // A volume that has replaced a directory is recorded under that directory's path. The path
    // would name the wrong data, because the directory stays.
    let in_engine = transferred_volume_name(name);
    match volumes
        .iter()
        .find(|volume| in_engine != name && volume.summary.name == in_engine.as_str())
    {
        Some(volume) => one_line(&volume.id),
        None => name.to_owned(),
    }
}

/// Returns the name under which a notice shows a volume that stays. A spare shares its id with the
/// data in use, which may not stay.
fn name_remaining_volume(volume: &VolumeDetails) -> String {
    let VolumeSummary { name, node, .. } = &volume.summary;
    if volume.state == VolumeState::Spare {
        one_line(&format!("{} on {node} (a spare)", volume_location(name)))
    } else {
        one_line(&volume.id)
    }
}

/// Prints what is left of the volumes that `--volumes` deletes.
fn report_remaining_data(volumes: &[VolumeDetails], out: &Output) {
    let mut deleted = volumes.to_vec();
    deleted.retain(|volume| volume.origin == VolumeOrigin::Created);
    let backed_up =
        deleted.iter().filter(|v| v.backup.as_ref().is_some_and(|backups| backups.count > 0));
    let ids: BTreeSet<_> = backed_up.map(|volume| one_line(&volume.id)).collect();
    if !ids.is_empty() {
        out.say(&format!(
            "Backups are kept: {}; `jaco volume remove <volume> --backup all` deletes them",
            Vec::from_iter(ids).join(", ")
        ));
    }

    let copies = deleted.iter().flat_map(|volume| &volume.copies);
    let lasting =
        copies.filter(|copy| copy.role != CopyRole::Standing && copy.expires_at.is_none());
    let ids: BTreeSet<_> = lasting.map(|copy| copy.id.as_str()).collect();
    if !ids.is_empty() {
        out.say(&format!(
            "Copies with writes of their own are kept: {}; `jaco volume remove <copy>` deletes one",
            Vec::from_iter(ids).join(", ")
        ));
    }
}

/// Prints which of a deployment's volumes `--volumes` leaves alone.
fn report_remaining_volumes(volumes: &[VolumeDetails], out: &Output) {
    let list = |origin: VolumeOrigin| {
        let matching = volumes.iter().filter(|v| v.origin == origin && !v.summary.removing);
        let ids: BTreeSet<_> = matching.map(name_remaining_volume).collect();
        (!ids.is_empty()).then(|| Vec::from_iter(ids).join(", "))
    };
    if let Some(ids) = list(VolumeOrigin::Adopted) {
        out.say(&format!(
            "Adopted volumes are kept, because JACO did not create them: {ids}; \
             to delete one with its data, run `jaco volume remove <volume>`"
        ));
    }
    if let Some(ids) = list(VolumeOrigin::External) {
        out.say(&format!(
            "External volumes and host paths are kept; JACO never deletes them: {ids}"
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_that_has_replaced_a_directory_is_not_named_by_that_directory() {
        for (name, expected) in [("a:/srv/data", "shop/./data"), ("shop_data", "shop_data")] {
            let mut volume = VolumeDetails::from_summary(VolumeSummary {
                name: transferred_volume_name(name).into(),
                node: "b".parse().unwrap(),
                deployment: "shop".parse().unwrap(),
                services: Vec::new(),
                kept: false,
                external: false,
                removing: false,
            });
            volume.id = "shop/./data".into();

            assert_eq!(name_own_volume(name, &[volume]), expected);
        }
    }
}
