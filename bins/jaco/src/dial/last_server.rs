//! Remembers which of a context's SSH servers has answered last, so that a host that is switched off
//! delays one command instead of all. No failure here may fail a command.

use std::{fs, path::PathBuf};

use jaco_api::model::Digest;
use jaco_client::{SshDestination, context::Contexts, write_private};

use super::{DialTarget, Environment};
use crate::shown_warnings::is_own;

pub(crate) struct LastServer {
    file: PathBuf,
    /// The server that the command tries first.
    first: String,
}

/// Returns a server as a client displays it, if it is reached through SSH.
fn normalize(server: &str) -> Option<String> {
    Some(SshDestination::from_server(server)?.to_string())
}

impl LastServer {
    /// Moves the server that has answered last to the front of a target's servers.
    pub(crate) fn prefer(
        context: &str,
        target: &mut DialTarget,
        env: &Environment,
    ) -> Option<Self> {
        let DialTarget::Remote { servers, .. } = target else { return None };
        let key = Digest::of(format!("{context} last").as_bytes());
        let file = Contexts::path(env).ok()?.with_file_name("nodes").join(key.short());

        let last = fs::read_to_string(&file).ok();
        let position = servers.iter().position(|own| last.is_some() && normalize(own) == last);
        servers.rotate_left(position.unwrap_or(0));
        Some(Self { file, first: normalize(servers.first()?)? })
    }

    pub(crate) fn remember(self, server: &str) {
        if server != self.first && is_own(&self.file) {
            let _ = write_private(&self.file, server);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_command_begins_with_the_server_that_has_answered() {
        let home = tempfile::tempdir().unwrap();
        let env = Environment::new([("HOME", home.path().display().to_string())], "/nonexistent");
        let target = |servers: [&str; 2]| DialTarget::Remote {
            servers: servers.map(str::to_owned).into(),
            token: "token".into(),
            trust: None,
        };
        let saved = ["ssh://root@node1", "ssh://root@node2"];

        let last = LastServer::prefer("prod", &mut target(saved), &env).unwrap();
        last.remember(&normalize(saved[1]).unwrap());

        for (context, expected) in [("prod", [saved[1], saved[0]]), ("staging", saved)] {
            let mut next = target(saved);
            LastServer::prefer(context, &mut next, &env);
            assert_eq!(next, target(expected));
        }
    }
}
