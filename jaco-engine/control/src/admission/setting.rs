//! Authorizes and validates changes of cluster-wide settings.

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        AccessSettings, BackupSettings, BackupTarget, EdgeSettings, FileId, FileKind,
        InvalidSetting, MonitoringSettings, Principal, Role, UpdateSettings, check_expression,
        check_timezone,
    },
};
use jaco_state::{
    command::{Command, SetSetting},
    state::{ServiceInForce, State},
};

use super::{permit_role, permit_unlimited};

/// The settings that lead neither to secrets nor to hosts. All others require an administrator
/// without a limit.
const KEYS_OF_LIMITED_ADMINISTRATORS: [&str; 6] = [
    "audit_retention",
    "default_placement",
    "node_down_grace",
    "revision_retention",
    "rollout_step_timeout",
    "voter_replace_after",
];

/// Changes one setting.
///
/// # Errors
/// `permission_denied`, or `validation_failed` for an unknown key or an invalid value.
/// `recovery_key_missing` or `secret_not_found` if scheduled backups need something that does not
/// exist.
pub fn set(
    state: &State,
    who: &Principal,
    key: String,
    value: String,
) -> Result<Command, ApiError> {
    permit_role(who, Role::Admin)?;
    let known = state.setting_entries();
    let invalid =
        |error: InvalidSetting| ApiError::new(ErrorCode::ValidationFailed, error.to_string());
    if !known.contains_key(key.as_str()) {
        let known = known.into_keys().collect::<Vec<_>>().join(", ");
        return Err(invalid(InvalidSetting::Unknown { key, known }));
    }
    if !KEYS_OF_LIMITED_ADMINISTRATORS.contains(&key.as_str()) {
        permit_unlimited(who)?;
    }
    if BackupSettings::KEYS.contains(&key.as_str()) {
        let next = state.backup_settings().with(&key, &value).map_err(invalid)?;
        check_credentials(state, &key, &next)?;
        check_schedule(&key, &next, "backup_schedule", &next.schedule, &next.target)?;
        check_schedule(
            &key,
            &next,
            "volume_backup_schedule",
            &next.volume_schedule,
            &next.volume_target,
        )?;
        check_schedule(&key, &next, "drill_schedule", &next.drill_schedule, &None)?;
    } else if AccessSettings::KEYS.contains(&key.as_str()) {
        state.access_settings().with(&key, &value).map_err(invalid)?;
    } else if MonitoringSettings::KEYS.contains(&key.as_str()) {
        state.monitoring().settings.with(&key, &value).map_err(invalid)?;
    } else if UpdateSettings::KEYS.contains(&key.as_str()) {
        check_update_settings(
            state,
            &key,
            &state.update_settings().with(&key, &value).map_err(invalid)?,
        )?;
    } else if EdgeSettings::KEYS.contains(&key.as_str()) {
        state.edge().settings.with(&key, &value).map_err(invalid)?;
    } else {
        state.settings().with(&key, &value).map_err(invalid)?;
    }
    Ok(Command::SetSetting(SetSetting { key, value }))
}

/// Checks what the state machine leaves out. A mistyped exception would leave its service unprotected.
fn check_update_settings(state: &State, key: &str, next: &UpdateSettings) -> Result<(), ApiError> {
    let refuse = |message: String| ApiError::new(ErrorCode::ValidationFailed, message);
    for name in next
        .exceptions
        .iter()
        .filter(|exception| !state.update_settings().exceptions.contains(exception))
    {
        let is_named = |(deployment, service, _): ServiceInForce<'_>| {
            name == deployment.as_str() || *name == format!("{deployment}/{service}")
        };
        if !state.services_in_force().any(is_named) {
            return Err(refuse(format!("there is no deployment or service {name}")));
        }
    }

    let (value, problem) = match (key, &next.schedule) {
        ("updates", Some(schedule)) => (schedule, check_expression(schedule).err()),
        ("updates_timezone", _) => (&next.timezone, check_timezone(&next.timezone).err()),
        _ => return Ok(()),
    };
    let Some(problem) = problem else { return Ok(()) };
    let hint = problem.hint.as_deref().unwrap_or("for example 0 4 * * sun");
    Err(refuse(format!("{value:?} {problem}")).with("hint", hint))
}

/// Checks that the secret exists when its name is set.
fn check_credentials(state: &State, key: &str, next: &BackupSettings) -> Result<(), ApiError> {
    let Some(name) = next.credentials.clone() else {
        return Ok(());
    };
    if key != "backup_credentials" {
        return Ok(());
    }
    let id = FileId { kind: FileKind::Secret, name };
    if state.file(&id).is_some() {
        return Ok(());
    }
    let hint = format!(
        "`jaco secret set {}` reads `<access key>:<secret key>` from standard input",
        id.name
    );
    let message = format!("there is no secret {}", id.name);
    Err(ApiError::new(ErrorCode::SecretNotFound, message).with("hint", hint))
}

/// Checks that a schedule has everything that its backups need. The state machine does not check
/// the expression, because versions of JACO may judge it differently.
fn check_schedule(
    key: &str,
    next: &BackupSettings,
    setting: &str,
    schedule: &Option<String>,
    target: &Option<BackupTarget>,
) -> Result<(), ApiError> {
    let Some(schedule) = schedule else { return Ok(()) };
    let invalid = |message: String, hint: &str| {
        ApiError::new(ErrorCode::ValidationFailed, message).with("hint", hint)
    };
    if key == setting {
        check_expression(schedule).map_err(|problem| {
            let message = format!("the schedule {schedule:?} {problem}");
            invalid(message, problem.hint.as_deref().unwrap_or("for example 30 3 * * * or @daily"))
        })?;
    }
    if next.recipients.is_empty() {
        let message = format!(
            "`{setting}` needs a recovery key: without one, its backups could never be restored"
        );
        return Err(ApiError::new(ErrorCode::RecoveryKeyMissing, message)
            .with("hint", "run `jaco cluster set recovery-key` to create one"));
    }
    match (target, &next.credentials) {
        (None, _) if setting == "backup_schedule" => Err(invalid(
            "`backup_schedule` needs `backup_target`".to_owned(),
            "set `backup_target` first, for example to /var/backups/jaco",
        )),
        (Some(BackupTarget::Bucket(store)), None) => Err(invalid(
            format!("`{setting}` needs `backup_credentials` for {store}"),
            "set `backup_credentials` first, to the name of a secret with the access key",
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use jaco_model::model::BackupRecipient;
    use jaco_raft::testing::{
        builders::sealed,
        world::{World, name},
    };
    use jaco_state::command::SetFile;

    use super::*;
    use crate::admission::tests::{deployer, world};

    fn try_set(world: &mut World, key: &str, value: &str) -> Result<(), ErrorCode> {
        let admin = Principal { role: Role::Admin, ..deployer() };
        let command = set(world.state(), &admin, key.to_owned(), value.to_owned());
        world.command(command.map_err(|error| error.code)?);
        assert_eq!(world.state().backup_settings().entries()[key], value);
        Ok(())
    }

    #[test]
    fn a_schedule_is_set_when_it_has_what_it_needs() {
        let mut world = world(&["a"]);
        let key = BackupRecipient { public_key: [1; 32], passphrase: None }.to_string();
        let mut set = |key: &str, value: &str| try_set(&mut world, key, value);
        assert_eq!(set("backup_schedule", "@daily"), Err(ErrorCode::RecoveryKeyMissing));
        set("recovery_key", &key).unwrap();
        assert_eq!(set("backup_schedule", "@daily"), Err(ErrorCode::ValidationFailed));
        set("backup_target", "/var/backups/jaco").unwrap();
        assert_eq!(set("backup_schedule", "61 * * * *"), Err(ErrorCode::ValidationFailed));
        set("backup_schedule", "@daily").unwrap();
        assert_eq!(set("backup_target", ""), Err(ErrorCode::ValidationFailed));
        assert_eq!(set("recovery_key", ""), Err(ErrorCode::RecoveryKeyMissing));
        set("backup_schedule", "").unwrap();
        set("backup_target", "").unwrap();
    }

    #[test]
    fn an_unknown_key_is_answered_with_all_keys() {
        let admin = Principal { role: Role::Admin, ..deployer() };
        let key = "backup_shedule".to_owned();
        let value = String::new();
        let error = set(world(&["a"]).state(), &admin, key, value).unwrap_err();
        for known in ["backup_schedule", "audit_retention"] {
            assert!(error.message.contains(known), "{}", error.message);
        }
    }

    #[test]
    fn a_store_needs_the_secret_with_its_key() {
        let mut world = world(&["a"]);
        let key = BackupRecipient { public_key: [1; 32], passphrase: None }.to_string();
        try_set(&mut world, "recovery_key", &key).unwrap();
        try_set(&mut world, "backup_target", "s3://store.example/backups").unwrap();
        let refused = try_set(&mut world, "backup_schedule", "@daily");
        assert_eq!(refused, Err(ErrorCode::ValidationFailed));
        let refused = try_set(&mut world, "backup_credentials", "store-key");
        assert_eq!(refused, Err(ErrorCode::SecretNotFound));
        let content = sealed(b"key");
        let id = FileId { kind: FileKind::Secret, name: name("store-key") };
        world.command(Command::SetFile(SetFile { id, content, size: 9, deployments: Vec::new() }));
        try_set(&mut world, "backup_credentials", "store-key").unwrap();
        try_set(&mut world, "backup_schedule", "@daily").unwrap();
    }
}
