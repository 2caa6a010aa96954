//! Remembers which of a context's servers has answered last, so that a host that is switched off
//! delays one command instead of all. No failure here may fail a command.

use std::{fs, path::PathBuf, time::Duration};

use jaco_client::{SshDestination, context::Contexts, write_private};
use jaco_model::model::Digest;

use super::Environment;
use crate::shown_warnings::is_own;

/// Time after which a context's first server gets another chance, if it is a direct address.
const DIRECT_RETRY_INTERVAL: Duration = Duration::from_mins(10);

pub(crate) struct LastServer {
    file: PathBuf,
    /// As a client displays it. Empty if none is known.
    server: String,
    /// True if it was recorded less than [`DIRECT_RETRY_INTERVAL`] ago.
    is_recent: bool,
}

/// Returns a server as a client displays it.
fn normalize(server: &str) -> String {
    SshDestination::from_server(server).map_or_else(|| server.to_owned(), |to| to.to_string())
}

fn uses_ssh(server: &str) -> bool {
    SshDestination::from_server(server).is_some()
}

impl LastServer {
    pub(crate) fn load(context: &str, env: &Environment) -> Option<Self> {
        let key = Digest::of(format!("{context} last").as_bytes());
        let file = Contexts::path(env).ok()?.with_file_name("nodes").join(key.short());

        let server = fs::read_to_string(&file).unwrap_or_default();
        let written = fs::metadata(&file).and_then(|metadata| metadata.modified());
        let age = written.ok().and_then(|time| time.elapsed().ok());
        let is_recent = age.is_some_and(|age| age < DIRECT_RETRY_INTERVAL);
        Some(Self { file, server, is_recent })
    }

    /// Moves the server that has answered last to the front.
    pub(super) fn prefer(&self, servers: &mut [String]) {
        let Some(position) = servers.iter().position(|known| normalize(known) == self.server)
        else {
            return;
        };

        // One outage must not leave a context on SSH for ever, and a direct attempt costs little.
        let retries_first = !self.is_recent && !uses_ssh(&servers[0]);
        let front = usize::from(retries_first).min(position);
        servers[front..=position].rotate_right(1);
    }

    pub(crate) fn remember(self, server: &str) {
        let is_recorded = server == self.server && self.is_recent;
        if !is_recorded && is_own(&self.file) {
            let _ = write_private(&self.file, server);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    const SERVERS: [&str; 4] =
        ["10.0.0.1:7000", "ssh://root@node1", "SSH://root@node2", "10.0.0.2:7000"];

    /// Returns the positions in [`SERVERS`] in the order in which a command tries them.
    fn list_order(context: &str, first: usize, env: &Environment) -> Vec<usize> {
        let mut servers: Vec<_> = SERVERS[first..].iter().map(ToString::to_string).collect();
        LastServer::load(context, env).unwrap().prefer(&mut servers);
        servers
            .iter()
            .map(|server| SERVERS.iter().position(|known| known == server).unwrap())
            .collect()
    }

    #[test]
    fn the_next_command_begins_with_the_server_that_has_answered() {
        let home = tempfile::tempdir().unwrap();
        let env = Environment::new([("HOME", home.path().display().to_string())], "/nonexistent");

        LastServer::load("prod", &env).unwrap().remember("ssh://root@node2");
        assert_eq!(list_order("prod", 0, &env), [2, 0, 1, 3]);
        assert_eq!(list_order("prod", 1, &env), [2, 1, 3]);
        assert_eq!(list_order("staging", 0, &env), [0, 1, 2, 3]);

        LastServer::load("prod", &env).unwrap().remember("10.0.0.2:7000");
        assert_eq!(list_order("prod", 0, &env), [3, 0, 1, 2]);
    }

    #[test]
    fn a_direct_address_gets_another_chance_from_time_to_time() {
        let home = tempfile::tempdir().unwrap();
        let env = Environment::new([("HOME", home.path().display().to_string())], "/nonexistent");
        let load = || LastServer::load("prod", &env).unwrap();
        load().remember("ssh://root@node2");

        let file = fs::File::open(load().file).unwrap();
        file.set_modified(SystemTime::now() - DIRECT_RETRY_INTERVAL).unwrap();
        assert_eq!(list_order("prod", 0, &env), [0, 2, 1, 3]);
        assert_eq!(list_order("prod", 1, &env), [2, 1, 3]);

        load().remember("ssh://root@node2");
        assert_eq!(list_order("prod", 0, &env), [2, 0, 1, 3]);
    }
}
