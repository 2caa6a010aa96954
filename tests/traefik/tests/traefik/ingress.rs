//! JACO's side: checks a compose file as the client and the daemon do, and serves its routes with
//! the real ingress.

use std::net::SocketAddr;

use jaco_ingress::{
    Ingress, IngressConfig, Limits, Transport,
    route::{
        AuthEndpoint, Credential, IngressRouteOptions, Redirect, Route, RoutePolicies, RoutePolicy,
        Upstream,
    },
};
use jaco_manifest::{Diagnostic, ResolveOptions, Severity, Source};
use jaco_model::model::{
    Password, PasswordScheme, ReplicaId, RouteDefinition, ServiceName, Slot, TlsMode,
};
use jaco_test_machine::reserve_address;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::{
    backends::Backends,
    certificate::ProxyCertificate,
    client::{ClientRequest, ProxyClient, ProxyOutcome, Scheme},
    label_set::{LabelSet, PROJECT},
};

type ManifestRoute = RouteDefinition<Password>;

/// Returns the routes that a cluster would store for a set, or the reason for its refusal.
pub(crate) fn translate(set: &LabelSet) -> Result<Vec<ManifestRoute>, String> {
    let jaco = Source {
        name: "jaco.yaml".to_owned(),
        text: format!("deployment: {PROJECT}\nroutes_from_labels: traefik\n"),
    };
    let compose = Source { name: "compose.yaml".to_owned(), text: set.render_compose() };
    let mut options = ResolveOptions::default();
    options.traefik_config = set.render_setting();
    let resolved =
        jaco_manifest::resolve_with(&jaco, &compose, &(), &options).map_err(to_reason)?;

    let sent = Source { text: resolved.compose, ..compose };
    let setting = options.traefik_config.as_deref();
    let (checked, _) = jaco_manifest::read_storage(&jaco, &sent, setting).map_err(to_reason)?;

    let mut routes = checked.document.routes;
    for route in routes.iter_mut().filter(|route| route.options.port_from_image) {
        route.port = find_lowest_port(set, route).ok_or("the image exposes no port")?;
    }
    Ok(routes)
}

fn to_reason(problems: Vec<Diagnostic>) -> String {
    let error = problems.into_iter().find(|problem| problem.severity != Severity::Warning);
    error.expect("a refusal has an error").message
}

/// Returns the port that an apply gives a route once it has inspected the image.
fn find_lowest_port(set: &LabelSet, route: &ManifestRoute) -> Option<u16> {
    let of_image = set.file.services[route.service.as_str()].list_image_ports();
    let tcp_ports = of_image.iter().filter_map(|port| port.strip_suffix("/tcp")?.parse().ok());
    tcp_ports.chain([route.port]).filter(|port| *port != 0).min()
}

pub(crate) struct IngressUnderTest {
    ingress: Ingress,
    http: SocketAddr,
    https: SocketAddr,
    backends: Backends,
    client: ProxyClient,
}

impl IngressUnderTest {
    pub(crate) async fn start(backends: Backends, certificate: &ProxyCertificate) -> Self {
        let ingress = Ingress::new(Limits::default());
        let http = listen(&ingress, Transport::Plain).await;
        let https = listen(&ingress, Transport::Tls(certificate.build_server_config())).await;
        let client = ProxyClient::new(certificate.build_client_config());
        Self { ingress, http, https, backends, client }
    }

    /// Replaces the routes, as on a node that has all their certificates.
    pub(crate) fn load(&mut self, routes: &[ManifestRoute]) {
        let mut config = IngressConfig::default();
        let mut policies = RoutePolicies::new();
        for route in routes {
            config.routes.push(self.convert_route(route));
            let policy = self.convert_policy(route);
            if policy != RoutePolicy::default() {
                policies.insert((route.domain.clone(), route.path.clone()), policy);
            }
        }

        let left_out = self.ingress.set_with_policies(config, policies);
        assert_eq!(left_out, [], "the ingress must serve every route of a valid manifest");
        self.client.close_connections();
    }

    pub(crate) async fn send(&mut self, request: &ClientRequest) -> ProxyOutcome {
        match request.scheme {
            Scheme::Http => self.client.send(self.http, request).await,
            Scheme::Https if self.has_certificate(&request.domain()) => {
                self.client.send(self.https, request).await
            }
            // A node would end the handshake.
            Scheme::Https => ProxyOutcome::NoRoute,
        }
    }

    fn has_certificate(&self, domain: &str) -> bool {
        let wildcard = domain.split_once('.').map(|(_, parent)| format!("*.{parent}"));
        let covers =
            |name: &str| name.is_empty() || name == domain || wildcard.as_deref() == Some(name);
        let config = self.ingress.config();
        config.routes.iter().any(|route| route.has_certificate && covers(&route.domain))
    }

    /// Converts a route as `jaco-engine/src/node/ingress` does. Leaves out the options that do not
    /// decide whether and where a request is forwarded.
    fn convert_route(&self, route: &ManifestRoute) -> Route {
        let settings = &route.options;
        let redirect = settings.redirect_to.as_ref().map(|to| Redirect {
            to: to.url.clone(),
            permanent: to.permanent,
            keep_path: to.keep_path,
        });
        let mut options = IngressRouteOptions {
            strip_path: settings.strip_path,
            redirect,
            allow: settings.allow.clone(),
            deny: settings.deny.clone(),
            ..IngressRouteOptions::default()
        };

        // Labels contain only hashed passwords, which belong to the policy.
        if !settings.basic_auth.is_empty() {
            options.basic_auth = Some(Vec::new());
        }

        Route {
            domain: route.domain.clone(),
            path: route.path.clone(),
            tls: route.tls.clone(),
            has_certificate: route.tls != TlsMode::Off,
            deployment: PROJECT.parse().expect("a deployment name"),
            service: route.service.clone(),
            upstreams: self.list_upstreams(&route.service, route.port),
            options,
        }
    }

    fn convert_policy(&self, route: &ManifestRoute) -> RoutePolicy {
        let settings = &route.options;
        let mut policy = RoutePolicy::default();
        policy.exact_path = settings.exact_path;
        policy.literal_path.clone_from(&settings.literal_path);
        policy.forward_password = settings.forward_password;
        policy.login_url.clone_from(&settings.login_url);
        policy.allow_preflight = settings.allow_preflight;

        for (user, Password(hash)) in &settings.basic_auth {
            assert!(PasswordScheme::from_hash(hash).is_some(), "{user} has a plain password");
            let credential = Credential { user: user.clone(), password: hash.clone().into() };
            policy.hashed_users.push(credential);
        }

        policy.auth = settings.auth.as_ref().map(|auth| AuthEndpoint {
            upstreams: self.list_upstreams(&auth.service, auth.port),
            path: auth.path.clone(),
            copy_headers: auth.copy_headers.iter().flat_map(|name| name.parse()).collect(),
            except: auth.except.clone(),
        });
        policy
    }

    fn list_upstreams(&self, service: &ServiceName, port: u16) -> Vec<Upstream> {
        let replica = ReplicaId {
            deployment: PROJECT.parse().expect("a deployment name"),
            service: service.clone(),
            slot: Slot::Index(1),
        };
        vec![Upstream {
            address: self.backends.find_address(service.as_str(), port),
            replica,
            node: "one".parse().expect("a node name"),
            local: true,
            draining: false,
        }]
    }
}

async fn listen(ingress: &Ingress, transport: Transport) -> SocketAddr {
    let address = reserve_address();
    let listener = TcpListener::bind(address).await.expect("a free port");
    let ingress = ingress.clone();
    tokio::spawn(async move { ingress.serve(listener, transport, CancellationToken::new()).await });
    address
}
