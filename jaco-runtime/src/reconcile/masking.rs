//! Masks the known secrets of a replica in texts that its container or the engine has written. Pure.
//!
//! Reasons are stored unencrypted, and viewers can read them.

use std::cmp::Reverse;

use jaco_model::{
    error::ErrorCode,
    model::{AssignedReplica, ContainerSpec, Reason},
};

/// Minimum length of a masked value. Shorter values are parts of ordinary words.
const MIN_SECRET_BYTES: usize = 6;
/// Replaces secrets.
const MASK: &str = "•••";
/// Parts of the names of variables whose values are secret.
const SECRET_NAMES: [&str; 6] = ["PASS", "SECRET", "TOKEN", "KEY", "CREDENTIAL", "AUTH"];

/// Masks the secrets in a reason that may quote the container or the engine.
///
/// Other reasons stay as they are: if a password is also the name of the image, its mask in that
/// place would give it away.
pub(super) fn mask_reason(replica: &AssignedReplica, reason: Reason) -> Reason {
    match reason.code {
        Some(
            ErrorCode::ContainerExited
            | ErrorCode::EngineError
            | ErrorCode::HealthcheckFailed
            | ErrorCode::HookFailed
            | ErrorCode::RestartExhausted,
        ) => Reason { message: mask(replica, &reason.message), ..reason },
        _ => reason,
    }
}

/// Masks the secrets of a replica, and any password in a URL.
pub(super) fn mask(replica: &AssignedReplica, text: &str) -> String {
    let mut secrets = list_secrets(replica);
    secrets.retain(|secret| secret.len() >= MIN_SECRET_BYTES);
    // One secret may be a part of another.
    secrets.sort_unstable_by_key(|secret| Reverse(secret.len()));

    secrets.iter().fold(mask_url_passwords(text), |text, secret| text.replace(secret, MASK))
}

/// Lists the content of secrets and configs, and the secret parts of the container's settings.
fn list_secrets(replica: &AssignedReplica) -> Vec<&str> {
    let files = replica.files.iter().filter(|file| !file.is_directory());
    let mut secrets: Vec<_> =
        files.filter_map(|file| std::str::from_utf8(&file.content.0).ok()).collect();

    if let Some(spec) = replica.spec.as_deref() {
        secrets.extend(list_secret_variables(spec));
        secrets.extend(list_unsplit_arguments(spec));
    }
    secrets.into_iter().map(str::trim).collect()
}

/// Lists the values of the variables whose names tell that they are secret.
fn list_secret_variables(spec: &ContainerSpec) -> impl Iterator<Item = &str> {
    let own = spec.environment.iter().filter_map(|(name, value)| Some((name, value.as_ref()?)));
    let of_hooks = spec.post_start.iter().chain(&spec.pre_stop).flat_map(|hook| &hook.environment);

    let is_secret = |name: &str| {
        let name = name.to_uppercase();
        SECRET_NAMES.iter().any(|part| name.contains(part))
    };
    own.chain(of_hooks).filter(move |(name, _)| is_secret(name)).map(|(_, value)| value.as_str())
}

/// Lists the arguments that were written into the name of a program, as in `["app --key=1"]`. The
/// engine quotes the name of a program that it cannot find.
fn list_unsplit_arguments(spec: &ContainerSpec) -> impl Iterator<Item = &str> {
    let hooks = spec.post_start.iter().chain(&spec.pre_stop).map(|hook| &hook.command);
    let commands = spec.entrypoint.iter().chain(&spec.command).chain(hooks);

    let programs = commands.filter_map(|command| command.first());
    programs.filter_map(|program| Some(program.split_once(' ')?.1))
}

/// Masks the password in `scheme://user:password@host`.
fn mask_url_passwords(line: &str) -> String {
    let mut masked = String::new();
    let mut rest = line;
    while let Some(start) = rest.find("://") {
        let (before, after) = rest.split_at(start + "://".len());
        masked.push_str(before);
        let end = after.find(|c: char| c.is_whitespace() || "/?#\"'".contains(c));
        let authority = &after[..end.unwrap_or(after.len())];
        let password = authority.rfind('@').and_then(|at| Some((authority[..at].find(':')?, at)));
        rest = match password {
            Some((colon, at)) => {
                masked.push_str(&after[..=colon]);
                masked.push_str(MASK);
                &after[at..]
            }
            None => after,
        };
    }
    masked + rest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::sample;

    fn replica_with_secrets() -> AssignedReplica {
        let variables = [("DB_PASSWORD", "postgres"), ("API_TOKEN", "postgres-and-more")];
        let spec = ContainerSpec {
            environment: variables.map(|(name, value)| (name.into(), Some(value.into()))).into(),
            command: Some(vec!["redis-server --requirepass hunter2".to_owned()]),
            ..sample::spec("postgres:16")
        };
        sample::replica_of("shop.db.1", 1, spec)
    }

    fn show(code: ErrorCode, message: &str) -> String {
        let reason = Reason { code: Some(code), message: message.to_owned() };
        mask_reason(&replica_with_secrets(), reason).message
    }

    #[test]
    fn a_secret_that_contains_another_is_masked_whole() {
        assert_eq!(show(ErrorCode::HookFailed, "bad token postgres-and-more"), "bad token •••");
    }

    #[test]
    fn the_arguments_of_a_program_that_is_not_found_are_masked() {
        let quoted = r#"exec: "redis-server --requirepass hunter2": executable file not found"#;
        let masked = r#"exec: "redis-server •••": executable file not found"#;
        assert_eq!(show(ErrorCode::EngineError, quoted), masked);
    }

    #[test]
    fn a_reason_that_quotes_no_container_stays_as_it_is() {
        let message = "cannot pull postgres:16";
        assert_eq!(show(ErrorCode::ImagePullFailed, message), message);
    }
}
