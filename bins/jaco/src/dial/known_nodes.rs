//! Remembers the other nodes of a context's cluster, so that the context outlives the servers that
//! it was created with.
//!
//! The addresses are stored beside `contexts.yaml`, which only the user's own commands rewrite. No
//! failure here may fail a command.

use std::{fs, net::SocketAddr, path::PathBuf, time::Duration};

use jaco_client::{Builder, Client, Error, SshDestination, context::Contexts, write_private};
use jaco_model::model::Digest;

use super::{DialTarget, Environment};
use crate::shown_warnings::is_own;

/// Time limit for asking the cluster for its nodes.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);

/// The addresses that a context has learned.
pub(crate) struct KnownNodes {
    file: PathBuf,
    configured: Vec<String>,
    learned: Vec<String>,
}

impl KnownNodes {
    /// Reads the addresses. Returns `None` if servers are not verified: from this machine, a node's
    /// private address may lead to a stranger, who must not receive the token.
    pub(crate) fn load(context: &str, target: &DialTarget, env: &Environment) -> Option<Self> {
        let DialTarget::Remote { servers, trust: Some(_), .. } = target else { return None };
        // The nodes are not directly reachable.
        if SshDestination::from_server(servers.first()?).is_some() {
            return None;
        }

        // With other servers, the same name may stand for another cluster.
        let key = Digest::of(format!("{context} {}", servers.join(",")).as_bytes());
        let file = Contexts::path(env).ok()?.with_file_name("nodes").join(key.short());

        let text = fs::read_to_string(&file).unwrap_or_default();
        let learned =
            text.lines().filter(|line| line.parse::<SocketAddr>().is_ok_and(|a| a.port() > 0));
        Some(Self {
            file,
            configured: servers.clone(),
            learned: learned.map(str::to_owned).collect(),
        })
    }

    /// Returns a client that also tries the learned addresses. Refreshes them first, because the
    /// command may remove the only node that is known so far. `configure` returns a builder with
    /// the context's servers and the given addresses.
    pub(super) async fn connect(
        self,
        configure: impl Fn(&[String]) -> Builder,
    ) -> Result<Client, Error> {
        let client = configure(&self.learned).lazy().await?;
        // As a task, the call outlives the time limit, which therefore interrupts no SSH login.
        let asking = client.clone();
        let refresh = tokio::spawn(async move { asking.cluster_status().await });
        let members = match tokio::time::timeout(REFRESH_TIMEOUT, refresh).await {
            Ok(Ok(Ok(status))) if !status.members.is_empty() => status.members,
            _ => return Ok(client),
        };

        let addresses = members.iter().map(|member| member.address.to_string());
        let mut current: Vec<_> =
            addresses.filter(|address| !self.configured.contains(address)).collect();
        // A second address for the only node would stop the client from waiting for its restart.
        if members.len() == 1 && self.learned.is_empty() {
            current.clear();
        }
        if current == self.learned {
            return Ok(client);
        }

        if is_own(&self.file) {
            let _ = write_private(&self.file, &current.join("\n"));
        }
        Ok(configure(&current).lazy().await.unwrap_or(client))
    }
}
