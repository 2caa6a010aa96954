//! Networks and volumes of the Docker engine.

use std::collections::HashMap;

use bollard::{
    models::{
        EndpointSettings, Ipam, IpamConfig, Network as EngineNetwork, NetworkConnectRequest,
        NetworkCreateRequest, NetworkDisconnectRequest, VolumeCreateRequest,
    },
    query_parameters::{
        InspectContainerOptions, InspectNetworkOptions, ListContainersOptionsBuilder,
        ListNetworksOptionsBuilder,
    },
};

use super::{
    DockerRuntime, EngineSession, containers::label_filter, error::EngineResult as _, needs,
};
use crate::container::{
    Labels, Network, NetworkRequest, RuntimeError, Volume, VolumeRequest, label,
};

/// The gateway mode of a network without the option.
const DEFAULT_GATEWAY_MODE: &str = "nat";

fn map(labels: &Labels) -> HashMap<String, String> {
    labels.iter().map(|(k, v)| (k.clone(), v.clone())).collect()
}

/// Returns the labels of a network. Earlier versions of JACO did not label the gateway mode, so it is taken from the
/// options. The default mode counts only if it `protects` containers from other nodes.
fn labels_of(network: EngineNetwork, protects: bool) -> Labels {
    let mut labels: Labels = network.labels.unwrap_or_default().into_iter().collect();
    let mode = network.options.and_then(|mut all| all.remove(NetworkRequest::GATEWAY_MODE));
    let mode = mode.or_else(|| protects.then(|| DEFAULT_GATEWAY_MODE.to_owned()));
    labels.extend(mode.map(|mode| (label::GATEWAY_MODE.to_owned(), mode)));
    labels
}

impl DockerRuntime {
    pub(super) async fn list_networks(
        &self,
        labels: &Labels,
    ) -> Result<Vec<Network>, RuntimeError> {
        let filter = label_filter(labels);
        let options = ListNetworksOptionsBuilder::default().filters(&filter).build();
        let EngineSession { client, config } = self.session().await?;
        let found = client.list_networks(Some(options)).await;
        Ok(found
            .engine(self, "networks")?
            .into_iter()
            .map(|mut n| Network {
                id: n.id.take().unwrap_or_default(),
                name: n.name.take().unwrap_or_default(),
                labels: labels_of(n, config.protects_networks),
            })
            .collect())
    }

    /// Creates a network. Engines before API 1.44 allow two networks with one name, so the name is checked first.
    pub(super) async fn make_network(&self, request: &NetworkRequest) -> Result<(), RuntimeError> {
        let existing = self.list_networks(&Labels::new()).await?;
        if existing.iter().any(|n| n.name == request.name) {
            let message = format!("network with name {} already exists", request.name);
            return Err(RuntimeError::Conflict { message });
        }
        let client = self.client().await?;
        let options = needs::supported_options(&request.driver_opts, client.client_version());
        let body = NetworkCreateRequest {
            name: request.name.clone(),
            driver: Some("bridge".to_owned()),
            internal: Some(request.internal),
            // An engine may enable IPv6 by default. The addresses would not work, and programs would try them first.
            enable_ipv6: Some(request.addresses.is_some_and(|(subnet, _)| subnet.addr().is_ipv6())),
            options: Some(map(&options)),
            labels: Some(map(&request.labels)),
            ipam: request.addresses.map(|(subnet, gateway)| Ipam {
                config: Some(vec![IpamConfig {
                    subnet: Some(subnet.to_string()),
                    gateway: Some(gateway.to_string()),
                    ..IpamConfig::default()
                }]),
                ..Ipam::default()
            }),
            ..NetworkCreateRequest::default()
        };
        let made = client.create_network(body).await.engine(self, "create network");
        match (made, request.addresses) {
            // With a free name, status 403 is about the addresses or the bridge.
            (Err(RuntimeError::Refused { status: 403, message }), Some((subnet, _))) => {
                Err(RuntimeError::AddressesTaken { subnet, message })
            }
            (made, _) => made.map(drop),
        }
    }

    /// Removes a network. The engine sometimes keeps endpoints of removed containers and then refuses with "has active
    /// endpoints". It never removes them by itself, so they are disconnected first.
    pub(super) async fn drop_network(&self, id: &str) -> Result<(), RuntimeError> {
        match self.drop_empty_network(id).await {
            Err(RuntimeError::Conflict { message }) => {
                if !self.disconnect_removed_containers(id).await? {
                    return Err(RuntimeError::Conflict { message });
                }
                tracing::info!(network = id, "disconnected containers that no longer exist");
                self.drop_empty_network(id).await
            }
            other => other,
        }
    }

    /// Replaces a network. The engine knows the network of a stopped container by its id, so the container joins the new one.
    pub(super) async fn renew_network(
        &self,
        id: &str,
        request: &NetworkRequest,
    ) -> Result<(), RuntimeError> {
        let joins = self.joins_of(id).await?;
        self.drop_network(id).await?;
        self.make_network(request).await?;
        let client = self.client().await?;
        for join in joins {
            let container = join.container.clone();
            let joined = client.connect_network(&request.name, join).await;
            if let Err(error) = joined.engine(self, "connect") {
                tracing::warn!(
                    container, network = request.name, %error,
                    "cannot move a stopped container to its new network"
                );
            }
        }
        Ok(())
    }

    /// Returns the requests with which the containers of a network, running or not, join another one in the same way.
    async fn joins_of(&self, network: &str) -> Result<Vec<NetworkConnectRequest>, RuntimeError> {
        let client = self.client().await?;
        let filter = HashMap::from([("network", vec![network])]);
        let options = ListContainersOptionsBuilder::default().all(true).filters(&filter).build();
        let listed = client.list_containers(Some(options)).await.engine(self, "list")?;
        let mut joins = Vec::new();
        for container in listed.into_iter().filter_map(|container| container.id) {
            let found = client.inspect_container(&container, None::<InspectContainerOptions>).await;
            let settings = match found.engine(self, "inspect") {
                Ok(found) => found.network_settings.unwrap_or_default(),
                Err(error) if error.is_not_found() => continue,
                Err(error) => return Err(error),
            };
            let mut endpoints = settings.networks.unwrap_or_default().into_values();
            let former = endpoints.find(|found| found.network_id.as_deref() == Some(network));
            joins.extend(former.map(|former| NetworkConnectRequest {
                container,
                endpoint_config: Some(EndpointSettings {
                    ipam_config: former.ipam_config,
                    links: former.links,
                    aliases: former.aliases,
                    driver_opts: former.driver_opts,
                    gw_priority: former.gw_priority,
                    ..EndpointSettings::default()
                }),
            }));
        }
        Ok(joins)
    }

    /// Disconnects removed containers from a network. Returns false when there are none.
    async fn disconnect_removed_containers(&self, id: &str) -> Result<bool, RuntimeError> {
        let client = self.client().await?;
        let none = None::<InspectNetworkOptions>;
        let found = client.inspect_network(id, none).await.engine(self, "network")?;
        let attached = found.containers.unwrap_or_default();
        let names: Vec<String> = attached.into_values().filter_map(|at| at.name).collect();
        let mut any = false;
        for name in names.into_iter().filter(|name| !name.is_empty()) {
            match self.inspect_container(&name).await {
                // A container exists before it is attached, so a new one is never disconnected.
                Err(error) if error.is_not_found() => {}
                Ok(_) => continue,
                Err(error) => return Err(error),
            }
            let gone = NetworkDisconnectRequest { container: name, force: Some(true) };
            client.disconnect_network(id, gone).await.engine(self, "disconnect")?;
            any = true;
        }
        Ok(any)
    }

    /// Removes a network without containers. The engine answers 403 while one is attached.
    async fn drop_empty_network(&self, id: &str) -> Result<(), RuntimeError> {
        match self.client().await?.remove_network(id).await.engine(self, "remove network") {
            Err(RuntimeError::Refused { status: 403, message }) => {
                Err(RuntimeError::Conflict { message })
            }
            other => other,
        }
    }

    pub(super) async fn find_volume(&self, name: &str) -> Result<Option<Volume>, RuntimeError> {
        match self.client().await?.inspect_volume(name).await.engine(self, "volume") {
            Ok(found) => {
                Ok(Some(Volume { name: found.name, labels: found.labels.into_iter().collect() }))
            }
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn make_volume(&self, request: &VolumeRequest) -> Result<(), RuntimeError> {
        let body = VolumeCreateRequest {
            name: Some(request.name.clone()),
            driver: Some(request.driver.clone()).filter(|d| !d.is_empty()),
            driver_opts: Some(map(&request.driver_opts)),
            labels: Some(map(&request.labels)),
            ..VolumeCreateRequest::default()
        };
        self.client().await?.create_volume(body).await.engine(self, "create volume")?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{
        super::mock::{Answer, MockEngine},
        *,
    };
    use crate::container::ContainerRuntime as _;

    const NO_NETWORKS: Answer = ("GET /networks", &["[]"]);
    const MADE: Answer = ("POST /networks/create", &["{\"Id\":\"n1\",\"Warning\":\"\"}"]);

    #[tokio::test]
    async fn a_network_has_ipv6_only_with_such_addresses_whatever_the_engine_prefers() {
        let engine = MockEngine::start("1.47", json!({}), &[NO_NETWORKS, MADE]);
        for (subnet, gateway) in [("10.244.1.0/24", "10.244.1.1"), ("fd00::/64", "fd00::1")] {
            let request = NetworkRequest {
                name: "jaco_shop_default".to_owned(),
                addresses: Some((subnet.parse().unwrap(), gateway.parse().unwrap())),
                ..NetworkRequest::default()
            };
            engine.runtime().create_network(&request).await.unwrap();
        }
        let made = engine.requests(MADE.0);
        let enabled: Vec<_> = made.iter().map(|request| &request.body["EnableIPv6"]).collect();
        assert_eq!(enabled, [&json!(false), &json!(true)]);
    }

    #[tokio::test]
    async fn stopped_containers_move_to_the_network_that_replaces_theirs() {
        const JOINED: &str = "POST /networks/jaco_shop_default/connect";
        const ANSWERS: &[Answer] = &[
            ("GET /containers/json", &[r#"[{"Id": "c1"}]"#]),
            (
                "GET /containers/c1/json",
                &[r#"{"NetworkSettings": {"Networks": {
                    "jaco_shop_back": {"NetworkID": "n2"},
                    "jaco_shop_default":
                        {"NetworkID": "n1", "Aliases": ["web"], "GwPriority": 1, "IPAddress": ""}}}}"#],
            ),
            ("DELETE /networks/n1", &["{}"]),
            NO_NETWORKS,
            MADE,
            (JOINED, &["{}"]),
        ];
        let engine = MockEngine::start("1.52", json!({}), ANSWERS);
        let request =
            NetworkRequest { name: "jaco_shop_default".to_owned(), ..NetworkRequest::default() };
        engine.runtime().replace_network("n1", &request).await.unwrap();
        assert_eq!(engine.requests(MADE.0).len(), 1);
        let joined: Vec<_> = engine.requests(JOINED).into_iter().map(|sent| sent.body).collect();
        let endpoint = json!({"Aliases": ["web"], "GwPriority": 1});
        assert_eq!(joined, [json!({"Container": "c1", "EndpointConfig": endpoint})]);
    }

    #[tokio::test]
    async fn the_gateway_mode_of_an_earlier_network_is_taken_from_its_options() {
        const FOUND: Answer = (
            "GET /networks",
            &[r#"[{"Id": "n1", "Name": "a",
                "Options": {"com.docker.network.bridge.gateway_mode_ipv4": "nat-unprotected"}},
                {"Id": "n2", "Name": "b", "Options": {}}]"#],
        );
        // Only with nftables, the engine keeps other nodes out of a network without the option.
        for (firewall, default) in [
            ("iptables+firewalld", None),
            ("nftables", Some("nat")),
            ("nftables+firewalld", Some("nat")),
        ] {
            let info = json!({"FirewallBackend": {"Driver": firewall}});
            let engine = MockEngine::start("1.52", info, &[FOUND]);
            let found = engine.runtime().networks(&Labels::new()).await.unwrap();
            let mode = |n: &Network| n.labels.get(label::GATEWAY_MODE).cloned();
            let expected = [Some("nat-unprotected"), default].map(|mode| mode.map(str::to_owned));
            assert_eq!(found.iter().map(mode).collect::<Vec<_>>(), expected, "{firewall}");
        }
    }
}
