//! Derives the texts about a failed container from the last lines of its output. Pure.
//!
//! Input: the lines and the assigned replica. Output: the lines to keep, and the part of the failure's reason that the
//! last of them adds. Reasons are stored unencrypted, so known secrets are masked in them.

use std::time::Duration;

use jaco_model::model::{AssignedReplica, Mount, MountSource, is_deceptive};

use super::masking::mask;
use crate::container::ContainerLogLine;

/// Maximum number of lines to keep.
pub(super) const MAX_LINES: usize = 20;
/// Maximum size of all kept lines.
const MAX_BYTES: usize = 4 << 10;
/// Maximum length of the line in a reason.
const MAX_REASON_CHARS: usize = 300;
/// The number of last lines among which a line of standard error is preferred.
const MAX_CAUSE_DISTANCE: usize = 5;
/// The time by which such a line may precede the last line.
const MAX_REORDERING: Duration = Duration::from_secs(2);
/// Texts with which programs report missing permissions, in lower case.
const DENIALS: [&str; 3] = ["permission denied", "eacces", "accessdenied"];

/// Removes control characters and terminal sequences, such as those for colours.
pub(super) fn clean(text: &str) -> String {
    let mut clean = String::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            '\u{1b}' => skip_sequence(&mut chars),
            '\t' | '\r' => clean.push(' '),
            c if is_deceptive(c) => {}
            c => clean.push(c),
        }
    }
    clean.truncate(clean.trim_end().len());
    clean
}

/// Skips the rest of a terminal sequence after its escape character.
fn skip_sequence(chars: &mut std::str::Chars<'_>) {
    match chars.next() {
        Some('[') => {
            chars.find(|c| ('@'..='~').contains(c));
        }
        // Titles and links end with a bell or with an escape character and a backslash.
        Some(']') if chars.find(|c| matches!(c, '\u{7}' | '\u{1b}')) == Some('\u{1b}') => {
            chars.next();
        }
        _ => {}
    }
}

/// Returns the last lines, within the limits of number and size.
pub(super) fn keep_last(lines: Vec<String>) -> Vec<String> {
    let mut left = MAX_BYTES;
    let mut kept = Vec::new();
    for mut line in lines.into_iter().rev().take(MAX_LINES) {
        let mut end = line.len().min(left);
        while !line.is_char_boundary(end) {
            end -= 1;
        }
        line.truncate(end);
        left = left.saturating_sub(end + 1);
        kept.push(line);
        if left == 0 {
            break;
        }
    }
    kept.reverse();
    kept
}

/// Returns the line that most likely says why a container has failed. A process often prints its
/// error to standard error, and the engine may record it before the last lines of standard output.
pub(super) fn choose_cause(lines: &[ContainerLogLine]) -> Option<String> {
    let mut with_text = lines.iter().rev().filter(|line| !line.text.trim().is_empty());
    let last = with_text.clone().next()?;

    // An earlier line of standard error may be a harmless warning from the start.
    let is_recent = |line: &ContainerLogLine| last.at.since(line.at) <= MAX_REORDERING;
    let error =
        with_text.by_ref().take(MAX_CAUSE_DISTANCE).find(|line| line.stderr && is_recent(line));
    Some(error.unwrap_or(last).text.trim().to_owned())
}

/// Returns the `cause` of a failure, and what to do if the `lines` say that a volume could not be
/// written. Known secrets are masked.
pub(super) fn explain(replica: &AssignedReplica, cause: &str, lines: &[String]) -> String {
    let masked = mask(replica, cause);
    let mut text: String = masked.chars().take(MAX_REASON_CHARS).collect();
    if text.len() < masked.len() {
        text.push('…');
    }
    if let Some(remedy) = suggest_remedy(replica, lines) {
        text.push_str("; ");
        text.push_str(&remedy);
    }
    text
}

/// Returns what to do if a program without the rights of root could not write to one of its volumes.
fn suggest_remedy(replica: &AssignedReplica, lines: &[String]) -> Option<String> {
    let spec = replica.spec.as_deref()?;
    let user = spec.user.as_deref().filter(|user| !user.is_empty());
    if user.is_some_and(|user| matches!(user.split(':').next(), Some("0" | "root"))) {
        return None;
    }
    let is_denial = |line: &&String| {
        let line = line.to_lowercase();
        DENIALS.iter().any(|denial| line.contains(denial))
    };
    let denial = lines.iter().rev().find(is_denial)?;
    // Without its path in the message, the volume may have nothing to do with it.
    let is_named = |mount: &&Mount| {
        !mount.read_only && mount.as_content().is_none() && denial.contains(&mount.target)
    };
    let mount = spec.mounts.iter().filter(is_named).max_by_key(|mount| mount.target.len())?;
    let target = &mount.target;
    let (who, owner) = match user {
        Some(user) => (format!("user {user}"), user),
        None => ("the user of the image".to_owned(), "USER"),
    };
    match &mount.source {
        MountSource::Volume { .. } => Some(format!(
            "{who} may not write to the volume at {target}: run `chown {owner} {target}` in it \
             once as root, or create {target} with that owner in the image"
        )),
        MountSource::Bind { path, .. } => {
            Some(format!("{who} may not write to {target}: run `chown {owner} {path}` on the host"))
        }
        MountSource::Tmpfs { .. } | MountSource::Image { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use jaco_model::model::{AssignedFile, ContainerSpec};

    use super::*;
    use crate::testing::sample;

    fn lines(texts: &[&str]) -> Vec<String> {
        texts.iter().map(|text| (*text).to_owned()).collect()
    }

    fn replica(spec: ContainerSpec) -> AssignedReplica {
        sample::replica_of("shop.web.1", 1, spec)
    }

    #[test]
    fn terminal_sequences_and_control_characters_are_removed() {
        for (text, expected) in [
            ("\u{1b}[1;31mERROR\u{1b}[0m no\tdatabase\u{7}\r", "ERROR no database"),
            ("\u{1b}]0;title\u{7}a\u{1b}]8;;x\u{1b}\\b\u{1b}", "ab"),
            ("  at main.rs  ", "  at main.rs"),
            ("\u{1b}[31", ""),
        ] {
            assert_eq!(clean(text), expected, "{text:?}");
        }
    }

    #[test]
    fn the_last_lines_are_kept_within_their_limits() {
        let many: Vec<String> = (0..50).map(|n| n.to_string()).collect();
        assert_eq!(keep_last(many.clone()), many[30..]);
        let long = lines(&["first", &"ä".repeat(MAX_BYTES), "last"]);
        let kept = keep_last(long);
        assert_eq!((kept.len(), kept[1].as_str()), (2, "last"));
        let size: usize = kept.iter().map(|line| line.len() + 1).sum();
        assert!(size <= MAX_BYTES + 1 && size > MAX_BYTES - 4, "{size}");
    }

    #[test]
    fn the_reason_has_the_last_line_with_text_unless_an_error_is_just_before_it() {
        // Each line has its time in milliseconds, and says whether it is from standard error.
        let choose = |lines: &[(u64, bool, &str)]| {
            let to_line = |&(at, stderr, text): &(u64, bool, &str)| ContainerLogLine {
                at: jaco_model::model::Timestamp(at),
                stderr,
                text: text.to_owned(),
            };
            choose_cause(&Vec::from_iter(lines.iter().map(to_line))).unwrap_or_default()
        };
        assert_eq!(choose(&[(1, false, "first"), (2, false, " BOOM"), (3, true, " ")]), "BOOM");
        assert_eq!(choose(&[(1, true, "PANIC"), (2, false, "Loading config")]), "PANIC");
        assert_eq!(choose(&[(1, true, "deprecated"), (9_000, false, "BOOM")]), "BOOM");
        assert_eq!(choose(&[(1, false, "")]), "");

        let long = explain(&replica(sample::spec("app:1")), &"x".repeat(1000), &[]);
        assert_eq!(long.chars().count(), MAX_REASON_CHARS + 1);
    }

    #[test]
    fn known_secrets_are_not_in_the_reason() {
        let mut spec = sample::spec("app:1");
        let variables = [("DB_PASSWORD", "hunter2-a"), ("DB_HOST", "database"), ("API_KEY", "abc")];
        spec.environment =
            variables.map(|(name, value)| (name.to_owned(), Some(value.to_owned()))).into();
        let mut replica = replica(spec);
        replica.files = vec![AssignedFile {
            target: "/run/secrets/token".to_owned(),
            content: "from-a-file\n".into(),
            uid: 0,
            gid: 0,
            mode: 0o400,
        }];
        for (line, expected) in [
            ("login of hunter2-a at database failed", "login of ••• at database failed"),
            ("wrong token from-a-file", "wrong token •••"),
            (
                "no route to postgres://app:p@ss:w@db:5432/x",
                "no route to postgres://app:•••@db:5432/x",
            ),
            ("see https://example.com/a:b@c", "see https://example.com/a:b@c"),
            ("abc is short", "abc is short"),
        ] {
            assert_eq!(explain(&replica, line, &[]), expected);
        }
    }

    #[test]
    fn a_volume_of_another_user_comes_with_a_remedy() {
        let denied = lines(&["sh: can't create /data/x: Permission denied"]);
        let shown = |user: Option<&str>, mount: Mount, lines: &[String]| {
            let spec = ContainerSpec {
                user: user.map(str::to_owned),
                mounts: vec![mount],
                ..sample::spec("app:1")
            };
            explain(&replica(spec), lines.last().unwrap(), lines)
        };
        let volume = || Mount::volume("jaco_shop_data", "/data");
        let text = shown(Some("1000"), volume(), &denied);
        assert!(
            text.starts_with("sh: can't create /data/x: Permission denied; user 1000 "),
            "{text}"
        );
        assert!(text.contains("`chown 1000 /data`"), "{text}");
        let text = shown(None, volume(), &denied);
        assert!(text.contains("the user of the image may not write"), "{text}");

        let of_host = MountSource::Bind {
            path: "/srv/data".to_owned(),
            create: true,
            propagation: None,
            selinux: None,
            recursive: None,
        };
        let bind = Mount { source: of_host, ..volume() };
        let text = shown(Some("1000:1000"), bind, &denied);
        assert!(text.ends_with("run `chown 1000:1000 /srv/data` on the host"), "{text}");

        let port = lines(&["bind to 0.0.0.0:80: permission denied"]);
        assert_eq!(shown(Some("1000"), volume(), &port), port[0], "the volume is not named");
        assert_eq!(shown(Some("0:0"), volume(), &denied), denied[0], "root may write everywhere");
        let read_only = Mount { read_only: true, ..volume() };
        assert_eq!(shown(Some("1000"), read_only, &denied), denied[0]);
    }
}
