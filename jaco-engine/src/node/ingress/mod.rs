//! The ingress of a node: updates its routes, certificates and listeners from the newest state.
//!
//! In: the newest state. Out: traffic of clients, served by `jaco-ingress`. Certificates are obtained by the leader,
//! in [`control`](jaco_control::control).

mod certificates;
mod listeners;
mod policies;
mod report;
mod route_options;
mod routes;
pub(super) mod served;
mod status;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use jaco_control::{control::open_certificate, rpc::Membership};
use jaco_ingress::{
    Transport,
    tls::{TlsError, server_config},
};
use jaco_model::model::{Challenge, Domain, MeshKind, Timestamp};
use jaco_raft::clock::Clock;
use jaco_state::assignment::{
    NodeFrontends, ServedCertificates, ServedFrontends, served_certificates, served_frontends,
};
use tokio::time::{sleep, timeout};

use self::{
    listeners::OpenListeners,
    report::report_closed_listeners,
    route_options::RoutePasswords,
    routes::{build_ingress_config, build_port_targets, http01_answers},
    served::NodeIngress,
};
use super::{
    dependencies::NodeDependencies, network::mesh_api::MeshControllerWatch, sockets::NodeSockets,
    tasks::BackgroundTasks,
};
use certificates::cache_certificates;

/// Changes within this time are handled together.
const COALESCE_DELAY: Duration = Duration::from_millis(20);
/// Pause before failed listeners, certificates and passwords are retried.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Pause before a port is tried again whose address this host lacks. A VPN or a failover may add it.
const ADDRESS_RETRY_DELAY: Duration = Duration::from_secs(5);
/// Time that a mesh in this process has to start before the node accepts clients.
const MESH_START_TIMEOUT: Duration = Duration::from_secs(1);

/// The ingress of this node and its configuration.
struct IngressTask {
    node_ingress: NodeIngress,
    /// Address for HTTP. `None` turns HTTP off.
    http: Option<SocketAddr>,
    /// Address for HTTPS. `None` turns HTTPS off.
    https: Option<SocketAddr>,
    /// True if the mesh connects this node to replicas on other nodes.
    meshed: bool,
    /// Receives the controller of a mesh in this process, which does not carry packets before it starts.
    own_mesh: Option<MeshControllerWatch>,
    clock: Arc<dyn Clock>,
    sockets: NodeSockets,
}

impl IngressTask {
    /// Returns the HTTP and HTTPS listeners by name.
    fn http_listeners(&self) -> Result<Vec<(&'static str, SocketAddr, Transport)>, TlsError> {
        let mut http_listeners = Vec::new();
        http_listeners.extend(self.http.map(|at| ("http", at, Transport::Plain)));
        if let Some(at) = self.https {
            let resolver = Arc::clone(&self.node_ingress.resolver);
            http_listeners.push(("https", at, Transport::Tls(server_config(resolver)?)));
        }
        Ok(http_listeners)
    }
}

/// Starts the tasks that serve clients. Does nothing if this node serves none.
pub(super) fn start(
    dependencies: &NodeDependencies,
    membership: &Arc<Membership>,
    background: &BackgroundTasks,
) {
    let node_ingress = dependencies.node_ingress.clone();
    let reporting =
        report_closed_listeners(Arc::clone(membership), node_ingress.listeners.subscribe());
    let Some(options) = &dependencies.ingress else {
        // A former configuration may have had ports that were in use.
        background.spawn(reporting);
        return;
    };
    background.spawn(async move {
        // Before that, no listener was tried.
        if node_ingress.index.subscribe().wait_for(Option::is_some).await.is_ok() {
            reporting.await;
        }
    });
    let task = IngressTask {
        node_ingress: dependencies.node_ingress.clone(),
        http: options.http,
        https: options.https,
        meshed: dependencies.mesh.is_some(),
        own_mesh: dependencies
            .mesh
            .as_ref()
            .filter(|mesh| mesh.device.kind() == MeshKind::Userspace)
            .map(|_| dependencies.mesh_controller.subscribe()),
        clock: Arc::clone(&dependencies.clock),
        sockets: dependencies.sockets.clone(),
    };
    background.spawn(serve_ingress(Arc::clone(membership), task));
    let certificates = Arc::clone(&dependencies.certs);
    background.spawn(cache_certificates(Arc::clone(membership), certificates));
}

/// The applied configuration, and what is missing in it.
struct AppliedConfig {
    frontends: Option<ServedFrontends>,
    secured: ServedCertificates,
    passwords: RoutePasswords,
    /// Expiry of the first answer to a CA's challenge.
    challenges_end: Option<Timestamp>,
    /// True if a certificate could not be decrypted or loaded.
    lacks_certificate: bool,
}

/// Serves clients until the node stops. A port that is in use does not affect other ports; it is tried again.
async fn serve_ingress(membership: Arc<Membership>, mut task: IngressTask) {
    let _serving = task.node_ingress.serving.token();
    let http_listeners = match task.http_listeners() {
        Ok(http_listeners) => http_listeners,
        Err(error) => {
            tracing::error!(%error,
                "cannot configure TLS: this node serves no routes and no published ports");
            return;
        }
    };
    let mut state = membership.subscribe_to_local_view();
    let mut silent_nodes = task.node_ingress.silent_nodes.subscribe();
    let mut applied = AppliedConfig {
        frontends: None,
        secured: ServedCertificates::default(),
        passwords: RoutePasswords::new(membership.keyring.clone()),
        challenges_end: None,
        lacks_certificate: false,
    };
    let mut listeners = OpenListeners::new(task.sockets.clone());
    if let Some(controller) = task.own_mesh.take() {
        // Without the mesh, requests to replicas on other nodes would wait for the second attempt to connect.
        let _ = timeout(MESH_START_TIMEOUT, wait_for_mesh(controller)).await;
    }
    loop {
        let newest = state.newest();
        task.sockets.set_floating_address(newest.edge().settings.floating_address);
        if let Some(frontends) = served_frontends(&newest, membership.id) {
            task.apply_config(&membership, &mut applied, frontends, served_certificates(&newest));
        }
        let ports = applied.frontends.as_ref().map(|f| build_port_targets(f, task.meshed));
        for (name, at, transport) in &http_listeners {
            listeners.open_http(name, *at, transport, &task.node_ingress.ingress);
        }
        listeners.set_ports(ports.unwrap_or_default());
        let silent = silent_nodes.borrow_and_update().clone();
        task.node_ingress.ingress.avoid_nodes(&silent);
        for port in listeners.ports() {
            port.avoid_nodes(&silent);
        }
        listeners.publish_status(&task.node_ingress);
        task.node_ingress.index.send_replace(Some(newest.index()));
        let is_complete = listeners.is_complete()
            && !applied.lacks_certificate
            && !applied.passwords.lacks_data_key();
        let awaits_address = listeners.awaits_address();
        let retry = async {
            match is_complete {
                false => sleep(RETRY_DELAY).await,
                true if awaits_address => sleep(ADDRESS_RETRY_DELAY).await,
                true => std::future::pending().await,
            }
        };
        let challenge_expiry = async {
            match applied.challenges_end {
                Some(end) => task.clock.sleep(end.since(task.clock.now())).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            Ok(()) = silent_nodes.changed() => {}
            () = retry => {}
            () = challenge_expiry => {}
            () = listeners.wait_for_end() => {}
            () = task.node_ingress.stop.cancelled() => return listeners.close().await,
        }
        sleep(COALESCE_DELAY).await;
    }
}

impl IngressTask {
    /// Applies the newest routes and certificates. Does nothing if they are the same.
    fn apply_config(
        &self,
        membership: &Membership,
        applied: &mut AppliedConfig,
        newest: ServedFrontends,
        secured: ServedCertificates,
    ) {
        let time = self.clock.now();
        let is_expired = applied.challenges_end.is_some_and(|end| end <= time);
        let certificates_changed =
            applied.lacks_certificate || is_expired || applied.secured != secured;
        let lacked_a_key = applied.passwords.lacks_data_key();
        if !certificates_changed && !lacked_a_key && is_applied(&newest, applied.frontends.as_ref())
        {
            return;
        }
        if certificates_changed {
            applied.lacks_certificate = !self.load_certificates(membership, &secured);
        }
        let (answers, challenges_end) = http01_answers(&secured.challenges, time);
        let table = self.node_ingress.resolver.table();
        let is_secured = |domain: &str| {
            domain.parse::<Domain>().is_ok_and(|domain| table.leaf(&domain).is_some())
        };
        let https = self.https.is_some();
        let serves_tls = |domain: &str| https && is_secured(domain);
        let passwords = &mut applied.passwords;
        let config = build_ingress_config(&newest, self.meshed, serves_tls, answers, passwords);
        if applied.passwords.lacks_data_key() && !lacked_a_key {
            tracing::error!("cannot decrypt passwords of routes yet: their users cannot log in");
        }
        for left_out in self.node_ingress.ingress.set(config) {
            tracing::warn!(
                domain = left_out.domain,
                path = left_out.path,
                reason = %left_out.reason,
                "cannot serve a route"
            );
        }
        applied.frontends = Some(newest);
        applied.secured = secured;
        applied.challenges_end = challenges_end;
    }

    /// Loads the certificates into the TLS listener. Returns false if one cannot be loaded.
    fn load_certificates(&self, membership: &Membership, secured: &ServedCertificates) -> bool {
        let opened: Vec<_> = secured
            .certificates
            .iter()
            .filter_map(|(domain, stored)| {
                Some((domain, open_certificate(stored, &membership.keyring)?))
            })
            .collect();
        let answers =
            secured.challenges.iter().filter_map(|published| match &published.challenge {
                Challenge::TlsAlpn01 { domain, digest } => Some((domain, digest)),
                Challenge::Http01 { .. } | Challenge::Dns01(_) => None,
            });
        let certificates = opened.iter().map(|(domain, certificate)| (*domain, certificate));
        let unserved = self.node_ingress.resolver.serve(certificates, answers, None);
        for unserved in &unserved {
            tracing::error!(domain = %unserved.domain, error = %unserved.error,
                old_is_served = unserved.old_is_served, "cannot load a certificate");
        }
        unserved.is_empty() && opened.len() == secured.certificates.len()
    }
}

/// Waits until the mesh is configured.
async fn wait_for_mesh(mut controllers: MeshControllerWatch) {
    let found = controllers.wait_for(Option::is_some).await.ok().and_then(|found| found.clone());
    if let Some(controller) = found {
        let _ = controller.device_key.clone().wait_for(Option::is_some).await;
    }
}

/// Returns whether the newest configuration is applied. The index of its state does not count.
fn is_applied(newest: &ServedFrontends, applied: Option<&ServedFrontends>) -> bool {
    let ServedFrontends { frontends, earlier_ports, extras } = newest;
    applied.is_some_and(|applied| {
        *earlier_ports == applied.earlier_ports
            && *extras == applied.extras
            && *frontends == NodeFrontends { index: frontends.index, ..applied.frontends.clone() }
    })
}
