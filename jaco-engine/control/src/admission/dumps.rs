//! Stores the commands that dump and load volumes outside their containers, so that a change of them
//! restarts no database. A manifest has them as labels, and gets them back when it is opened.

use std::collections::BTreeMap;

use jaco_manifest::Diagnostic;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        ContainerLabels, ContainerSpec, DeploymentDefinition, DumpPreset, Hook, ServiceDefinition,
    },
};
use jaco_state::{seal::Keyring, state::StoredService};

/// Returns the container to store, and seals its commands into the schedule. The `active`
/// service's container and ciphertext stay if nothing has changed.
pub(super) fn seal_dumps(
    keyring: &Keyring,
    active: Option<&StoredService>,
    schedule: &mut ServiceDefinition,
    container: &ContainerSpec,
) -> ContainerSpec {
    schedule.sealed_dumps = None;
    let (plain, labels) = container.split_off_dumps();
    if labels.is_empty() || active.is_some_and(|active| active.container == container.digest()) {
        return container.clone();
    }

    let text = serde_json::json!(labels).to_string();
    let known = active
        .and_then(|active| active.schedule.sealed_dumps.clone())
        .filter(|sealed| keyring.open_text(sealed).is_ok_and(|known| known == text));
    schedule.sealed_dumps = Some(known.unwrap_or_else(|| keyring.seal_text(&text)));
    plain
}

/// Returns the labels that [`seal_dumps`] has taken from the container of a service.
pub(super) fn open_dumps(
    keyring: &Keyring,
    schedule: &ServiceDefinition,
) -> Result<BTreeMap<String, String>, ApiError> {
    let Some(sealed) = &schedule.sealed_dumps else { return Ok(BTreeMap::new()) };
    let refuse = |cause: &dyn std::error::Error| {
        let message = format!("the command of a dump cannot be opened: {cause}");
        ApiError::new(ErrorCode::Internal, message)
    };

    let text = keyring.open_text(sealed).map_err(|error| refuse(&error))?;
    serde_json::from_str(&text).map_err(|error| refuse(&error))
}

/// Warns about the dumps that no restore could load.
pub(super) fn review_dumps(document: &DeploymentDefinition) -> Vec<Diagnostic> {
    let mut warnings = Vec::new();
    for (service, (schedule, container)) in &document.services {
        let labels = ContainerLabels(&container.labels);
        for volume in &schedule.volumes {
            let Ok(Some(dump)) = labels.dump_command(volume) else { continue };
            let has_load = labels.load_command(volume).is_ok_and(|load| load.is_some());

            if !has_load && DumpPreset::from_hook(&dump).is_none() && !has_known_format(&dump) {
                let message = format!("a restore may be unable to load the dump of {service}");
                let hint = "add a `load` command that reads it from standard input, or use \
                            `dump: postgres`, `mariadb`, `mysql`, `sqlite` or `redis`";
                warnings.push(Diagnostic::of_data(message, Some(hint.to_owned())));
            }
        }
    }
    warnings
}

/// Guesses whether a restore will recognize the output of a command. Only the dump itself tells.
fn has_known_format(dump: &Hook) -> bool {
    let text = dump.command.join(" ");
    let has_any = |words: &[&str]| words.iter().any(|word| text.contains(word));

    // The plain text of `pg_dump` does not name its database.
    let names_database = has_any(&["-Fc", "-F c", "-Ft", "--format=c", "--format=t", "--create"]);
    let is_known = has_any(&["pg_dumpall", "mariadb-dump", "mysqldump"])
        || (has_any(&["pg_dump"]) && names_database);
    is_known && !has_any(&["|"])
}
