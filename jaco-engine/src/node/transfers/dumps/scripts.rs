//! Builds the commands that dump and load the databases that JACO knows. Pure.
//!
//! They are shell scripts, because only the container has the database's own tools.

use jaco_model::model::{ContainerSpec, DumpPreset, Hook};

use super::{format::DumpFormat, writer::WritingService};

const COMMON: &str = include_str!("scripts/common.sh");
const POSTGRES: &str = include_str!("scripts/postgres.sh");
const MYSQL: &str = include_str!("scripts/mysql.sh");
const SQLITE: &str = include_str!("scripts/sqlite.sh");
const REDIS: &str = include_str!("scripts/redis.sh");

/// Returns the command that calls a function of a script. It runs as the user of the `dump`.
fn call(script: &str, function: &str, arguments: &[&str], dump: Option<&Hook>) -> Hook {
    let program = format!("{COMMON}{script}{function} \"$@\"");
    let words = ["sh", "-c", &program, "sh"];
    let command = words.iter().chain(arguments).map(|word| (*word).to_owned()).collect();
    Hook { command, ..dump.cloned().unwrap_or_default() }
}

pub(super) fn dump(preset: DumpPreset, dump: &Hook, service: &WritingService) -> Hook {
    let directory = service.find_target().unwrap_or_default();
    match preset {
        DumpPreset::Postgres => call(POSTGRES, "dump", &[], Some(dump)),
        DumpPreset::Mysql => call(MYSQL, "dump", &[], Some(dump)),
        DumpPreset::Sqlite => call(SQLITE, "dump", &[directory], Some(dump)),
        DumpPreset::Redis => {
            let port = find_option(&service.container, "--port").unwrap_or("6379");
            let mut hook = call(REDIS, "dump", &[directory, port], Some(dump));

            // Other processes can read arguments, but not variables.
            if let Some(password) = find_option(&service.container, "--requirepass") {
                hook.environment.insert("REDISCLI_AUTH".to_owned(), password.to_owned());
            }
            hook
        }
    }
}

/// Returns the command that loads a dump into a running server, unless it needs none.
pub(super) fn load(format: &DumpFormat, dump: Option<&Hook>) -> Option<Hook> {
    Some(match format {
        DumpFormat::Files => return None,
        DumpFormat::PostgresCluster => call(POSTGRES, "load_cluster", &[], dump),
        DumpFormat::PostgresDatabase => call(POSTGRES, "load_database", &[], dump),
        DumpFormat::PostgresArchive => call(POSTGRES, "load_archive", &[], dump),
        DumpFormat::Mysql { database } => {
            call(MYSQL, "load", &[database.as_deref().unwrap_or_default()], dump)
        }
    })
}

/// Returns the value of an option in the command of a container.
fn find_option<'a>(container: &'a ContainerSpec, option: &str) -> Option<&'a str> {
    let mut words = container.entrypoint.iter().chain(&container.command).flatten();
    words.find(|word| *word == option)?;
    words.next().map(String::as_str)
}
