//! Masks the known secrets of a replica in texts that its container or the engine has written. Pure.
//!
//! Reasons are stored unencrypted, and viewers can read them.

use std::collections::VecDeque;

use jaco_model::{
    error::ErrorCode,
    model::{AssignedFile, AssignedReplica, Assignment, ContainerSpec, Hook, MountSource, Reason},
};

/// Minimum length of a masked value. Shorter values are parts of ordinary words.
const MIN_SECRET_BYTES: usize = 6;
/// Replaces secrets.
const MASK: &str = "•••";
/// Parts of the names of variables whose values are secret.
const SECRET_NAMES: [&str; 6] = ["PASS", "SECRET", "TOKEN", "KEY", "CREDENTIAL", "AUTH"];
/// Largest part of a command's output that a message quotes, from the end.
const MAX_QUOTED_BYTES: usize = 400;
/// Largest part of the output that is kept. A secret that reaches into the quote must be kept whole.
const MAX_KEPT_BYTES: usize = 64 << 10;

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
    KnownSecrets::default().with_replica(replica).mask(text)
}

/// The secrets that a container may print.
#[derive(Clone, Default)]
pub struct KnownSecrets(Vec<String>);

impl KnownSecrets {
    /// Collects the secrets of a service's replicas on this node.
    #[must_use]
    pub fn from_service(assignment: Option<&Assignment>, deployment: &str, service: &str) -> Self {
        let replicas = assignment.into_iter().flat_map(|assignment| assignment.replicas.values());
        replicas
            .filter(|replica| replica.id.deployment == deployment && replica.id.service == service)
            .fold(Self::default(), Self::with_replica)
    }

    /// Adds a replica's secrets, also from earlier revisions whose `pre_stop` hooks are still due.
    pub(super) fn with_replica(self, replica: &AssignedReplica) -> Self {
        let specs = replica.spec.iter().chain(replica.retired.values());
        specs.fold(self.with_files(&replica.files), |secrets, spec| secrets.with_spec(spec))
    }

    /// Adds the content of secrets and configs.
    #[must_use]
    pub fn with_files(mut self, files: &[AssignedFile]) -> Self {
        for file in files.iter().filter(|file| !file.is_directory()) {
            if let Ok(text) = std::str::from_utf8(&file.content.0) {
                self.add(text);
            }
        }
        self
    }

    /// Adds the secret parts of a container's settings.
    #[must_use]
    pub fn with_spec(mut self, spec: &ContainerSpec) -> Self {
        for (name, value) in &spec.environment {
            self.add_variable(name, value.as_deref().unwrap_or_default());
        }
        for command in spec.entrypoint.iter().chain(&spec.command) {
            self.add_unsplit_arguments(command);
        }
        for mount in &spec.mounts {
            if let MountSource::Volume { driver_opts, .. } = &mount.source {
                driver_opts.iter().for_each(|(name, value)| self.add_driver_option(name, value));
            }
        }
        spec.post_start.iter().chain(&spec.pre_stop).fold(self, Self::with_hook)
    }

    /// Adds the secret parts of a hook.
    #[must_use]
    pub fn with_hook(mut self, hook: &Hook) -> Self {
        for (name, value) in &hook.environment {
            self.add_variable(name, value);
        }
        self.add_unsplit_arguments(&hook.command);
        self
    }

    /// Masks these secrets, and any password in a URL.
    #[must_use]
    pub fn mask(&self, text: &str) -> String {
        self.0.iter().fold(mask_url_passwords(text), |text, secret| text.replace(secret, MASK))
    }

    fn add_variable(&mut self, name: &str, value: &str) {
        let name = name.to_uppercase();
        if SECRET_NAMES.iter().any(|part| name.contains(part)) {
            self.add(value);
        }
    }

    /// Adds an option of a volume. If the mount fails, the engine quotes a part of the list `o`.
    fn add_driver_option(&mut self, name: &str, value: &str) {
        self.add_variable(name, value);
        if name == "o" {
            value
                .split(',')
                .filter(|option| option.contains('='))
                .for_each(|option| self.add(option));
        }
    }

    /// Adds arguments that were written into the name of a program, as in `["app --key=1"]`. The
    /// engine quotes the name of a program that it cannot find.
    fn add_unsplit_arguments(&mut self, command: &[String]) {
        if let Some((_, arguments)) = command.first().and_then(|program| program.split_once(' ')) {
            self.add(arguments);
        }
    }

    fn add(&mut self, secret: &str) {
        let secret = secret.trim();
        if secret.len() >= MIN_SECRET_BYTES {
            // The longest comes first, because one secret may be a part of another.
            let place = self.0.partition_point(|known| known.len() >= secret.len());
            self.0.insert(place, secret.to_owned());
        }
    }
}

/// The end of a command's output. It can be read only with its secrets masked.
#[derive(Default)]
pub struct OutputTail(VecDeque<u8>);

impl OutputTail {
    /// Appends a piece of the output.
    pub fn push(&mut self, bytes: &[u8]) {
        self.0.extend(bytes);
        self.0.drain(..self.0.len().saturating_sub(MAX_KEPT_BYTES));
    }

    /// Returns the last whole lines that fit into a message.
    pub fn quote(&mut self, secrets: &KnownSecrets) -> String {
        // Masking comes first, because a secret that is cut in two is not recognised.
        let masked = secrets.mask(&String::from_utf8_lossy(self.0.make_contiguous()));
        let output = masked.trim();

        let from = output.ceil_char_boundary(output.len().saturating_sub(MAX_QUOTED_BYTES));
        match output[from..].split_once('\n') {
            Some((_, whole)) if from > 0 => whole.to_owned(),
            _ => output[from..].to_owned(),
        }
    }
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
    use jaco_model::model::Mount;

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

    fn quote(secret: &str, output: &str) -> String {
        let mut secrets = KnownSecrets::default();
        secrets.add(secret);

        let mut tail = OutputTail::default();
        for piece in output.as_bytes().chunks(7) {
            tail.push(piece);
        }
        tail.quote(&secrets)
    }

    #[test]
    fn a_quote_has_the_last_whole_lines_or_characters() {
        let line = "ä".repeat(MAX_QUOTED_BYTES);
        assert_eq!(quote("", " \n"), "");
        assert_eq!(quote("", &format!("{line}\nnext to last\nlast\n")), "next to last\nlast");
        assert_eq!(quote("", &format!("{line}.")), "ä".repeat(MAX_QUOTED_BYTES / 2 - 1) + ".");
    }

    #[test]
    fn no_part_of_a_secret_is_quoted_wherever_the_output_is_cut() {
        let key_file = "XXXXXXXX\n".repeat(600);
        for (secret, printed) in
            [("XXXXXXXX", "XXXXXXXX"), ("", "pg://user:XXXXXXXX@db"), (&key_file, &key_file)]
        {
            for length in MAX_QUOTED_BYTES - 30..MAX_QUOTED_BYTES {
                let quoted = quote(secret, &format!("{printed} {}", ".".repeat(length)));
                assert!(!quoted.contains('X'), "{quoted}");
            }
        }
    }

    #[test]
    fn the_secrets_of_the_previous_revision_are_masked_while_it_stops() {
        let mut replica = sample::replica_of("shop.db.1", 2, sample::spec("postgres:17"));
        replica.retired.insert(1, replica_with_secrets().spec.unwrap());
        assert_eq!(mask(&replica, "bad token postgres-and-more"), "bad token •••");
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
    fn the_options_of_a_mount_that_fails_are_masked() {
        let mut mount = Mount::volume("files", "/files");
        let MountSource::Volume { driver_opts, .. } = &mut mount.source else { unreachable!() };
        let options = [("device", "//nas/files"), ("o", "ro,pass=ab,nolock"), ("s3-key", "abcdef")];
        *driver_opts = options.map(|(name, value)| (name.into(), value.into())).into();

        let spec = ContainerSpec { mounts: vec![mount], ..sample::spec("nginx") };
        let secrets = KnownSecrets::default().with_spec(&spec);
        let masked = secrets.mask("mount //nas/files, data: pass=ab,nolock: bad key abcdef");
        assert_eq!(masked, "mount //nas/files, data: •••,nolock: bad key •••");
    }

    #[test]
    fn a_reason_that_quotes_no_container_stays_as_it_is() {
        let message = "cannot pull postgres:16";
        assert_eq!(show(ErrorCode::ImagePullFailed, message), message);
    }
}
