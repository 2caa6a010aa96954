//! Settings for backups, and the public halves of recovery keys.

pub(super) mod target;

use std::{collections::BTreeMap, fmt, num::NonZeroU32, str::FromStr};

use serde::{Deserialize, Serialize};

use super::{BackupTarget, FileName, InvalidBackupTarget, InvalidSetting};

/// Start of the text of a random key.
const RANDOM: &str = "jaco-recovery-";
/// Start of the text of a key that is made from a passphrase.
const PASSPHRASE: &str = "jaco-passphrase-";
/// Maximum number of hashes that make a key from a passphrase: they take less than a minute.
const MAX_ROUNDS: u32 = 50_000_000;
/// Maximum number of recipients.
const MAX_RECIPIENTS: usize = 8;
/// Maximum length of the schedule in bytes.
const MAX_SCHEDULE_BYTES: usize = 256;
/// The description of a valid value of `backup_credentials`.
const CREDENTIALS: &str = "the name of a secret, which `jaco secret set` creates";

/// Parameters of a recovery key that is made from a passphrase.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PassphraseSalt {
    /// Random bytes, so that equal passphrases give different keys.
    pub salt: [u8; 16],
    /// Number of hashes.
    pub rounds: NonZeroU32,
}

/// The public half of a recovery key, for which backups are encrypted. It is not secret.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct BackupRecipient {
    /// The public key (X25519).
    pub public_key: [u8; 32],
    /// The parameters of the passphrase, if the key is made from one.
    pub passphrase: Option<PassphraseSalt>,
}

/// The text is not the public half of a recovery key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{}", InvalidRecipient::EXPECTED)]
pub struct InvalidRecipient;

impl InvalidRecipient {
    /// The description of a valid value.
    const EXPECTED: &str =
        "the public half of a recovery key, which `jaco cluster set recovery-key` creates";
}

impl fmt::Display for BackupRecipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = hex::encode(self.public_key);
        match &self.passphrase {
            None => write!(f, "{RANDOM}{key}"),
            Some(PassphraseSalt { salt, rounds }) => {
                write!(f, "{PASSPHRASE}{key}-{}-{rounds}", hex::encode(salt))
            }
        }
    }
}

impl FromStr for BackupRecipient {
    type Err = InvalidRecipient;
    fn from_str(text: &str) -> Result<Self, InvalidRecipient> {
        if let Some(key) = text.strip_prefix(RANDOM) {
            return Ok(Self { public_key: bytes(key)?, passphrase: None });
        }
        let text = text.strip_prefix(PASSPHRASE).ok_or(InvalidRecipient)?;
        let parts: Vec<&str> = text.split('-').collect();
        let [key, salt, rounds] = parts[..] else { return Err(InvalidRecipient) };
        let rounds: NonZeroU32 = rounds.parse().map_err(|_| InvalidRecipient)?;
        if rounds.get() > MAX_ROUNDS {
            return Err(InvalidRecipient);
        }
        let passphrase = PassphraseSalt { salt: bytes(salt)?, rounds };
        Ok(Self { public_key: bytes(key)?, passphrase: Some(passphrase) })
    }
}

/// Reads exactly as many hexadecimal digits as the result needs.
fn bytes<const N: usize>(text: &str) -> Result<[u8; N], InvalidRecipient> {
    let mut bytes = [0; N];
    hex::decode_to_slice(text, &mut bytes).map_err(|_| InvalidRecipient)?;
    Ok(bytes)
}

impl TryFrom<String> for BackupRecipient {
    type Error = InvalidRecipient;
    fn try_from(text: String) -> Result<Self, InvalidRecipient> {
        text.parse()
    }
}
impl From<BackupRecipient> for String {
    fn from(recipient: BackupRecipient) -> Self {
        recipient.to_string()
    }
}

/// Settings of the cluster for backups, which `jaco cluster set` changes like all others. The state contains only those
/// that were changed, because members before 0.1.1 do not know them.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupSettings {
    /// The recovery keys that open every backup. Without any, no backup can be written.
    pub recipients: Vec<BackupRecipient>,
    /// A cron expression in UTC. It may be invalid here: [`check_expression`](super::check_expression) checks it before it
    /// is set, because its result may differ between versions. `None` turns the schedule off.
    pub schedule: Option<String>,
    /// The place to which the schedule writes backups.
    pub target: Option<BackupTarget>,
    /// Number of backups that the schedule keeps there.
    pub keep: u32,
    /// The secret of the cluster that has the access key of the store.
    pub credentials: Option<FileName>,
    /// True if requests to a store name the bucket in the host name instead of the path.
    pub is_host_style: bool,
    /// The schedule of all volumes that have none of their own. It is checked like `schedule`.
    pub volume_schedule: Option<String>,
    /// The place for backups of volumes; absent means another node.
    pub volume_target: Option<BackupTarget>,
    /// The percentage of each repository in a bucket that may be downloaded per day to check it, and again to repack it.
    pub volume_download_percent: u8,
    /// The schedule of drills. It is checked like `schedule`.
    pub drill_schedule: Option<String>,
}

impl Default for BackupSettings {
    fn default() -> Self {
        Self {
            recipients: Vec::new(),
            schedule: None,
            target: None,
            keep: 14,
            credentials: None,
            is_host_style: false,
            volume_schedule: None,
            volume_target: None,
            volume_download_percent: 1,
            drill_schedule: None,
        }
    }
}

impl BackupSettings {
    /// The keys of these settings.
    pub const KEYS: &[&str] = &[
        "backup_credentials",
        "backup_keep",
        "backup_s3_style",
        "backup_schedule",
        "backup_target",
        "drill_schedule",
        "recovery_key",
        "volume_backup_download_budget",
        "volume_backup_schedule",
        "volume_backup_target",
    ];

    /// Returns every key with its present value as text.
    #[must_use]
    pub fn entries(&self) -> BTreeMap<&'static str, String> {
        let Self {
            recipients,
            schedule,
            target,
            keep,
            credentials,
            is_host_style,
            volume_schedule,
            volume_target,
            volume_download_percent,
            drill_schedule,
        } = self;
        let recipients: Vec<_> = recipients.iter().map(ToString::to_string).collect();
        BTreeMap::from([
            (
                "backup_credentials",
                credentials.as_ref().map(ToString::to_string).unwrap_or_default(),
            ),
            ("backup_keep", keep.to_string()),
            ("backup_schedule", schedule.clone().unwrap_or_default()),
            ("backup_target", target.as_ref().map(ToString::to_string).unwrap_or_default()),
            ("drill_schedule", drill_schedule.clone().unwrap_or_default()),
            ("recovery_key", recipients.join(",")),
            ("backup_s3_style", if *is_host_style { "host" } else { "path" }.to_owned()),
            ("volume_backup_download_budget", format!("{volume_download_percent}%")),
            ("volume_backup_schedule", volume_schedule.clone().unwrap_or_default()),
            (
                "volume_backup_target",
                volume_target.as_ref().map(ToString::to_string).unwrap_or_default(),
            ),
        ])
    }

    /// Returns the keys whose values are not the defaults.
    #[must_use]
    pub fn changed_entries(&self) -> BTreeMap<&'static str, String> {
        let defaults = Self::default().entries();
        self.entries().into_iter().filter(|(key, value)| defaults[key] != *value).collect()
    }

    /// Returns the settings with one key changed.
    ///
    /// # Errors
    /// [`InvalidSetting`] if the key does not exist or the value is invalid.
    pub fn with(&self, key: &str, value: &str) -> Result<Self, InvalidSetting> {
        let mut next = self.clone();
        let value = value.trim();
        let invalid =
            |key, expected| InvalidSetting::Value { key, value: value.to_owned(), expected };
        let given = (!value.is_empty()).then_some(value);
        let parse_schedule = |key| {
            let is_plain = value.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic());
            (is_plain && value.len() <= MAX_SCHEDULE_BYTES)
                .then(|| given.map(str::to_owned))
                .ok_or_else(|| invalid(key, "a cron expression"))
        };
        let parse_target = |key| {
            given
                .map(str::parse)
                .transpose()
                .map_err(|_| invalid(key, InvalidBackupTarget::EXPECTED))
        };
        match key {
            "backup_credentials" => {
                let name = given.map(str::parse::<FileName>).transpose();
                next.credentials = name.map_err(|_| invalid("backup_credentials", CREDENTIALS))?;
            }
            "backup_keep" => {
                let number = value.parse::<u32>().ok().filter(|number| (1..=1000).contains(number));
                let expected = "a number from 1 to 1000";
                next.keep = number.ok_or_else(|| invalid("backup_keep", expected))?;
            }
            "backup_s3_style" => match &*value.to_ascii_lowercase() {
                style @ ("host" | "path") => next.is_host_style = style == "host",
                _ => return Err(invalid("backup_s3_style", "path or host")),
            },
            "backup_schedule" => next.schedule = parse_schedule("backup_schedule")?,
            "drill_schedule" => next.drill_schedule = parse_schedule("drill_schedule")?,
            "backup_target" => next.target = parse_target("backup_target")?,
            "volume_backup_download_budget" => {
                let percent = value.trim_end_matches('%').trim_end().parse().ok();
                let expected = "a whole percentage from 0% to 100%";
                next.volume_download_percent = percent
                    .filter(|percent| *percent <= 100)
                    .ok_or_else(|| invalid("volume_backup_download_budget", expected))?;
            }
            "volume_backup_schedule" => {
                next.volume_schedule = parse_schedule("volume_backup_schedule")?
            }
            "volume_backup_target" => next.volume_target = parse_target("volume_backup_target")?,
            "recovery_key" => {
                let texts = value.split(',').map(str::trim).filter(|text| !text.is_empty());
                let recipients: Result<Vec<BackupRecipient>, _> = texts.map(str::parse).collect();
                let recipients = recipients.ok().filter(|all| all.len() <= MAX_RECIPIENTS);
                let expected = InvalidRecipient::EXPECTED;
                next.recipients = recipients.ok_or_else(|| invalid("recovery_key", expected))?;
            }
            _ => {
                let key = key.to_owned();
                let known = Self::KEYS.join(", ");
                return Err(InvalidSetting::Unknown { key, known });
            }
        }
        Ok(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recipient(passphrase: Option<PassphraseSalt>) -> BackupRecipient {
        BackupRecipient { public_key: [0xab; 32], passphrase }
    }

    #[test]
    fn recipients_have_a_text_form() {
        let rounds = NonZeroU32::new(600_000).unwrap();
        let salted = recipient(Some(PassphraseSalt { salt: [7; 16], rounds }));
        for known in [recipient(None), salted.clone()] {
            assert_eq!(known.to_string().parse(), Ok(known));
        }
        let endless = salted.to_string().replace("-600000", "-4000000000");
        let short = recipient(None).to_string()[..40].to_owned();
        for text in ["", "jaco-recovery-", "jaco-recovery-secret-12", &endless, &short] {
            assert_eq!(text.parse::<BackupRecipient>(), Err(InvalidRecipient), "{text}");
        }
    }

    #[test]
    fn only_changed_settings_are_stored() {
        let settings = BackupSettings::default();
        assert!(settings.changed_entries().is_empty());
        assert!(settings.entries().keys().eq(BackupSettings::KEYS));
        let key = recipient(None).to_string();
        let changed = settings.with("recovery_key", &format!("{key}, {key}")).unwrap();
        assert_eq!(changed.recipients.len(), 2);
        let entries = changed.changed_entries();
        assert_eq!(settings.with("recovery_key", &entries["recovery_key"]), Ok(changed.clone()));
        assert_eq!(changed.with("recovery_key", ""), Ok(settings.clone()));
        assert!(settings.with("recovery_key", "jaco-recovery-secret-12").is_err());
        assert!(settings.with("recovery_kee", "").is_err());
    }

    #[test]
    fn the_download_budget_is_a_percentage() {
        let set = |value| BackupSettings::default().with("volume_backup_download_budget", value);
        for (value, percent) in [("0", 0), ("5%", 5), ("100 %", 100)] {
            assert_eq!(set(value).unwrap().volume_download_percent, percent);
        }
        for value in ["", "101%", "0.5%", "-1", "1GiB"] {
            assert!(set(value).is_err(), "{value}");
        }
    }

    #[test]
    fn a_schedule_has_a_target_a_number_and_credentials() {
        let mut settings = BackupSettings::default();
        assert_eq!(settings.entries()["backup_keep"], "14");
        for (key, value) in [
            ("backup_credentials", "store-key"),
            ("backup_keep", "3"),
            ("backup_schedule", "30 3 * * *"),
            ("backup_target", "s3://store.example/backups"),
        ] {
            settings = settings.with(key, value).unwrap();
            assert_eq!(settings.entries()[key], value);
        }
        let read = settings
            .changed_entries()
            .iter()
            .fold(BackupSettings::default(), |read, (k, v)| read.with(k, v).unwrap());
        assert_eq!(read, settings);
        for (key, value) in [
            ("backup_credentials", "store/key"),
            ("backup_keep", "0"),
            ("backup_keep", ""),
            ("backup_schedule", "täglich"),
            ("backup_target", "backups"),
        ] {
            assert!(settings.with(key, value).is_err(), "{key} {value:?}");
        }
        for key in ["backup_credentials", "backup_schedule", "backup_target"] {
            settings = settings.with(key, "").unwrap();
        }
        assert_eq!(settings.changed_entries().into_keys().collect::<Vec<_>>(), ["backup_keep"]);
    }
}
