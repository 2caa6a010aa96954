//! The databases whose dumps need no command line.

use crate::model::Hook;

/// A database that JACO knows how to dump.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DumpPreset {
    /// PostgreSQL.
    Postgres,
    /// MariaDB or MySQL.
    Mysql,
    /// SQLite.
    Sqlite,
    /// Redis or Valkey.
    Redis,
}

impl DumpPreset {
    /// Returns the preset that a `dump` names. As a command, such a word would dump nothing.
    #[must_use]
    pub fn from_hook(dump: &Hook) -> Option<Self> {
        let [word] = &dump.command[..] else { return None };
        match &*word.to_ascii_lowercase() {
            "postgres" | "postgresql" => Some(Self::Postgres),
            "mariadb" | "mysql" => Some(Self::Mysql),
            "sqlite" | "sqlite3" => Some(Self::Sqlite),
            "redis" | "valkey" => Some(Self::Redis),
            _ => None,
        }
    }
}
