//! Opens and closes the ingress listeners of a node. Ports that are in use are tried again.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::SocketAddr,
    time::Duration,
};

use jaco_ingress::{
    Ingress, Transport,
    l4::{Bounds, Port, Target},
};
use jaco_model::{model::Protocol, sync::replace_if_different};
use jaco_state::state::port_name;
use tokio::{task::JoinSet, time::timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::served::{ListenerErrors, NodeIngress};
use crate::node::sockets::{NodeSockets, SocketKey};

/// Names of the listeners for routes.
const HTTP_LISTENERS: [&str; 2] = ["http", "https"];
/// Time for the last requests of closed listeners. New clients wait meanwhile.
const LAST_REQUESTS_TIMEOUT: Duration = Duration::from_secs(5);

/// The listeners of this node. Dropping this value closes all of them at once.
pub(super) struct OpenListeners {
    sockets: NodeSockets,
    /// Open listeners for routes.
    http: BTreeSet<&'static str>,
    stop_http: CancellationToken,
    ports: BTreeMap<SocketKey, (Port, DropGuard)>,
    /// Failed listeners with their last error.
    failed: BTreeMap<String, String>,
    awaits_address: bool,
    tasks: JoinSet<()>,
}

/// Names a published port: `5432/tcp`, or `127.0.0.1:5432/tcp` on one address.
fn name_listener(SocketKey { address, protocol, .. }: SocketKey) -> String {
    if address.ip().is_unspecified() {
        port_name((address.port(), protocol))
    } else {
        format!("{address}/{protocol}")
    }
}

impl OpenListeners {
    pub(super) fn new(sockets: NodeSockets) -> Self {
        Self {
            sockets,
            http: BTreeSet::new(),
            stop_http: CancellationToken::new(),
            ports: BTreeMap::new(),
            failed: BTreeMap::new(),
            awaits_address: false,
            tasks: JoinSet::new(),
        }
    }

    /// Opens a listener for routes, unless it is open already.
    pub(super) fn open_http(
        &mut self,
        name: &'static str,
        at: SocketAddr,
        transport: &Transport,
        ingress: &Ingress,
    ) {
        if self.http.contains(name) {
            return;
        }
        let listener = self.sockets.listen_tcp(SocketKey::routes(name, at));
        let Some(listener) = self.record_result(name.to_owned(), listener) else { return };
        self.http.insert(name);
        let ingress = ingress.clone();
        let transport = transport.clone();
        let stop = self.stop_http.clone();
        self.tasks.spawn(async move { ingress.serve(listener, transport, stop).await });
    }

    /// Closes all listeners and waits for the open requests. Published ports end their connections at the next pause. A
    /// socket that is kept for the next process collects new clients from now on.
    pub(super) async fn close(self) {
        let Self { stop_http, ports, mut tasks, .. } = self;
        stop_http.cancel();
        for (port, stop) in ports.into_values() {
            drop(stop);
            port.close_connections();
        }
        let ended = async { while tasks.join_next().await.is_some() {} };
        if timeout(LAST_REQUESTS_TIMEOUT, ended).await.is_err() {
            tracing::warn!("closing connections with requests that did not end in time");
        }
    }

    /// Lists the published ports.
    pub(super) fn ports(&self) -> impl Iterator<Item = &Port> {
        self.ports.values().map(|(port, _)| port)
    }

    /// Returns whether all listeners are open.
    pub(super) fn is_complete(&self) -> bool {
        self.failed.is_empty()
    }

    /// Returns whether a port is bound to an address that this host does not have.
    pub(super) fn awaits_address(&self) -> bool {
        self.awaits_address
    }

    /// Waits until a listener has ended.
    pub(super) async fn wait_for_end(&mut self) {
        if self.tasks.join_next().await.is_none() {
            std::future::pending().await
        }
    }

    /// Opens, updates and closes published ports. When a port closes, its open connections may finish first.
    pub(super) fn set_ports(&mut self, targets: BTreeMap<SocketKey, Target>) {
        self.ports.retain(|key, _| {
            let is_published = targets.contains_key(key);
            if !is_published {
                self.sockets.release(*key);
            }
            is_published
        });
        self.failed.retain(|name, _| {
            HTTP_LISTENERS.contains(&name.as_str())
                || targets.keys().any(|key| *name == name_listener(*key))
        });
        self.awaits_address = false;
        for (key, target) in targets {
            if let Some((port, _)) = self.ports.get(&key) {
                port.set(target);
                continue;
            }
            let port = Port::new(target, Bounds::default());
            let stop = CancellationToken::new();
            let serving = port.clone();
            let stopped = stop.clone();
            let started = match key.protocol {
                Protocol::Tcp => self.sockets.listen_tcp(key).map(|listener| {
                    self.tasks.spawn(async move { serving.serve_tcp(listener, stopped).await })
                }),
                Protocol::Udp => self.sockets.bind_udp(key).map(|socket| {
                    self.tasks.spawn(async move { serving.serve_udp(socket, stopped).await })
                }),
            };
            if started.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
            {
                self.awaits_address = true;
                self.failed.remove(&name_listener(key));
            } else if self.record_result(name_listener(key), started).is_some() {
                self.ports.insert(key, (port, stop.drop_guard()));
            }
        }
    }

    /// Publishes the status of all listeners, with the error of those that failed.
    pub(super) fn publish_status(&self, node_ingress: &NodeIngress) {
        let http = self.http.iter().map(|name| (*name).to_owned());
        let open = http.chain(self.ports.keys().map(|key| name_listener(*key)));
        let mut listeners: ListenerErrors = open.map(|name| (name, None)).collect();
        listeners.extend(self.failed.iter().map(|(name, why)| (name.clone(), Some(why.clone()))));
        node_ingress.listeners.send_if_modified(|current| replace_if_different(current, listeners));

        let ports = self.ports.iter().map(|(key, (port, _))| (name_listener(*key), port.clone()));
        node_ingress.ports.send_replace(ports.collect());
    }

    fn record_result<T>(&mut self, name: String, bound: io::Result<T>) -> Option<T> {
        match bound {
            Ok(bound) => {
                if self.failed.remove(&name).is_some() {
                    tracing::info!(port = name, "the port is available again and is served now");
                }
                Some(bound)
            }
            Err(error) => {
                let reason = error.to_string();
                if self.failed.get(&name) != Some(&reason) {
                    tracing::error!(
                        port = name,
                        reason,
                        "cannot listen on this port; trying again"
                    );
                }
                self.failed.insert(name, reason);
                None
            }
        }
    }
}
