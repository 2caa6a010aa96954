//! Completes names that only the cluster knows. Sends one short request and offers nothing if it fails.

use std::{collections::BTreeSet, ffi::OsStr, time::Duration};

use clap_complete::engine::{
    ArgValueCompleter, CompletionCandidate, PathCompleter, ValueCompleter as _,
};
use jaco_client::{Client, StatusQuery, StatusView};

use crate::{
    cli::GlobalArgs,
    dial::{self, Environment},
};

/// Maximum time for which the shell's prompt waits for the cluster.
const COMPLETION_TIMEOUT: Duration = Duration::from_millis(700);

/// Completes `<deployment>`.
#[must_use]
pub fn deployments() -> ArgValueCompleter {
    ArgValueCompleter::new(|typed: &OsStr| {
        candidates(typed, |view| view.deployments().map(|d| d.name.to_string()).collect())
    })
}

/// Completes `<deployment>[/<service>]`.
#[must_use]
pub fn targets() -> ArgValueCompleter {
    ArgValueCompleter::new(|typed: &OsStr| {
        candidates(typed, |view| {
            view.deployments()
                .flat_map(|d| {
                    let services = d.services.iter().map(|s| format!("{}/{}", d.name, s.name));
                    std::iter::once(d.name.to_string()).chain(services).collect::<Vec<_>>()
                })
                .collect()
        })
    })
}

/// Completes `<replica>`.
#[must_use]
pub fn replicas() -> ArgValueCompleter {
    ArgValueCompleter::new(|typed: &OsStr| {
        candidates(typed, |view| view.replicas().map(|r| r.id.to_string()).collect())
    })
}

/// Completes `<replica>` and `<deployment>/<service>`.
#[must_use]
pub fn containers() -> ArgValueCompleter {
    ArgValueCompleter::new(|typed: &OsStr| {
        candidates(typed, |view| {
            let replicas = view.replicas().map(|r| r.id.to_string());
            let services = view
                .deployments()
                .flat_map(|d| d.services.iter().map(|s| format!("{}/{}", d.name, s.name)));
            services.chain(replicas).collect()
        })
    })
}

/// Completes `<replica>:` and local paths.
#[must_use]
pub fn copy_paths() -> ArgValueCompleter {
    ArgValueCompleter::new(|typed: &OsStr| {
        let mut all =
            candidates(typed, |view| view.replicas().map(|r| format!("{}:", r.id)).collect());
        all.extend(PathCompleter::any().complete(typed));
        all
    })
}

/// Completes `<node>`.
#[must_use]
pub fn nodes() -> ArgValueCompleter {
    ArgValueCompleter::new(|typed: &OsStr| {
        let nodes = query_cluster(async |client| client.nodes().await).unwrap_or_default();
        matching(typed, nodes.into_iter().map(|n| n.node.name.to_string()))
    })
}

/// Completes `<volume>` with the names that people know.
#[must_use]
pub fn volumes() -> ArgValueCompleter {
    ArgValueCompleter::new(|typed: &OsStr| {
        let volumes = query_cluster(async |client| client.volume_details(false).await);
        let ids: BTreeSet<_> =
            volumes.into_iter().flatten().map(|volume| String::from(volume.id)).collect();
        matching(typed, ids.into_iter().filter(|id| !id.contains(char::is_control)))
    })
}

/// Completes the domains of routes.
#[must_use]
pub fn domains() -> ArgValueCompleter {
    ArgValueCompleter::new(|typed: &OsStr| {
        candidates(typed, |view| {
            let routes = view.deployments().flat_map(|d| &d.routes);
            let domains: BTreeSet<_> = routes.map(|route| route.domain.clone()).collect();
            domains.into_iter().collect()
        })
    })
}

/// Completes the domains of certificates.
#[must_use]
pub fn certs() -> ArgValueCompleter {
    ArgValueCompleter::new(|typed: &OsStr| {
        candidates(typed, |view| view.certificates().map(|c| c.domain.clone()).collect())
    })
}

fn candidates(
    typed: &OsStr,
    names: impl Fn(&StatusView) -> Vec<String>,
) -> Vec<CompletionCandidate> {
    let view = query_cluster(async |client| client.status(&StatusQuery::default()).await);
    matching(typed, view.map(|view| names(&view)).unwrap_or_default())
}

fn matching(typed: &OsStr, names: impl IntoIterator<Item = String>) -> Vec<CompletionCandidate> {
    let typed = typed.to_string_lossy();
    names
        .into_iter()
        .filter(|name| name.starts_with(&*typed))
        .map(CompletionCandidate::new)
        .collect()
}

fn query_cluster<T>(query: impl AsyncFnOnce(Client) -> Result<T, jaco_client::Error>) -> Option<T> {
    let target = dial::resolve(&GlobalArgs::default(), &Environment::from_process()).ok()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
    let answer = runtime.block_on(async {
        // Without a CA, this refuses to connect. So no token is sent to an unverified server.
        let builder = Client::builder().retry_for(Duration::ZERO).target(target);
        let request = async { query(builder.connect().await?).await };
        tokio::time::timeout(COMPLETION_TIMEOUT, request).await.ok()?.ok()
    });
    runtime.shutdown_background();
    answer
}
