//! Reads how the Docker engine may reach registries, and asks them through it.

use std::net::IpAddr;

use bollard::{auth::DockerCredentials, models::RegistryServiceConfig};
use ipnet::IpNet;
use jaco_model::sync::LockExt as _;
use tokio::net::lookup_host;

use crate::{
    container::{Credential, RuntimeError, registry_host, with_default_tag},
    docker::{DockerRuntime, error::EngineResult as _},
};

/// The host of images on Docker Hub, as [`registry_host`] returns it.
const DOCKER_HUB: &str = "docker.io";
/// The address of Docker Hub in a login. An engine with the image store of containerd sends a login only to the host in its
/// address. This one stands for the host that has the images; `docker.io` does not, so the pull would be anonymous.
const DOCKER_HUB_ADDRESS: &str = "https://index.docker.io/v1/";
/// Maximum number of digests whose platforms are remembered.
const MAX_REMEMBERED_DIGESTS: usize = 1024;

impl DockerRuntime {
    pub(in crate::docker) async fn log_in(
        &self,
        host: &str,
        credential: &Credential,
    ) -> Result<(), RuntimeError> {
        let login = serde_json::json!(login_for(&format!("{host}/image"), credential));
        crate::docker::hijack::post(self.socket(), "/auth", login.to_string(), "log in").await
    }

    /// Returns the digest of an image at its registry. The engine reaches the registry as for a pull.
    pub(in crate::docker) async fn find_digest_in_registry(
        &self,
        image: &str,
        credential: Option<&Credential>,
    ) -> Result<Option<String>, RuntimeError> {
        let login = credential.map(|credential| login_for(image, credential));
        let client = self.client().await?;
        let found = client.inspect_registry_image(&with_default_tag(image), login).await;
        let found = found.engine(self, "ask a registry")?;
        // Attestations have the platform `unknown/unknown`.
        let listed = found.platforms.into_iter().filter_map(|p| {
            Some(format!(
                "{}/{}",
                p.os.filter(|os| !["", "unknown"].contains(&os.as_str()))?,
                p.architecture?
            ))
        });
        let mut known = self.platforms.lock_anyway();
        if known.len() >= MAX_REMEMBERED_DIGESTS {
            known.clear();
        }
        known.extend(found.descriptor.digest.clone().map(|digest| (digest, listed.collect())));
        Ok(found.descriptor.digest)
    }

    pub(in crate::docker) async fn allows_registry_without_tls(
        &self,
        host: &str,
    ) -> Result<bool, RuntimeError> {
        let info = self.client().await?.info().await.engine(self, "info")?;
        let config = info.registry_config.unwrap_or_default();
        // Like the engine, this treats a name without an address as that of an ordinary registry.
        let found = lookup_host((without_port(host), 0)).await;
        let addresses = found.map(|all| all.map(|address| address.ip()).collect::<Vec<_>>());
        Ok(is_insecure(&config, host, &addresses.unwrap_or_default()))
    }
}

/// Returns the login for an image as the engine expects it.
pub(in crate::docker) fn login_for(image: &str, credential: &Credential) -> DockerCredentials {
    let address = match registry_host(image).as_str() {
        DOCKER_HUB => DOCKER_HUB_ADDRESS,
        // The engine compares it with the name of the image, and upper case counts.
        _ => image.split('/').next().unwrap_or(image),
    };
    let serveraddress = Some(address.to_owned());
    let password = Some(credential.password.clone());
    if credential.username == Credential::IDENTITY_TOKEN {
        let identitytoken = password;
        return DockerCredentials { serveraddress, identitytoken, ..DockerCredentials::default() };
    }
    let username = Some(credential.username.clone());
    DockerCredentials { serveraddress, username, password, ..DockerCredentials::default() }
}

/// Returns the name or address of a host without its port.
fn without_port(host: &str) -> &str {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if !port.ends_with(']') => name,
        _ => host,
    };
    name.trim_start_matches('[').trim_end_matches(']')
}

/// Returns true when the engine is configured to do without TLS for a host. An entry for the host takes precedence over
/// those for its addresses.
fn is_insecure(config: &RegistryServiceConfig, host: &str, addresses: &[IpAddr]) -> bool {
    let known = config.index_configs.as_ref().and_then(|hosts| hosts.get(host)?.secure);
    let ranges = config.insecure_registry_cidrs.iter().flatten();
    let mut ranges = ranges.filter_map(|range| range.parse::<IpNet>().ok());
    match known {
        Some(is_secure) => !is_secure,
        None => ranges.any(|range| addresses.iter().any(|address| range.contains(address))),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::login_for;
    use crate::container::{ContainerRuntime as _, Credential};
    use crate::docker::mock::{Answer, MockEngine};

    #[test]
    fn a_login_has_the_address_to_which_the_engine_sends_it() {
        let login = Credential { username: "bob".to_owned(), password: "a:ü".to_owned() };
        for (image, expected) in [
            ("nginx", "https://index.docker.io/v1/"),
            ("acme/web:1", "https://index.docker.io/v1/"),
            ("docker.io/acme/web@sha256:00", "https://index.docker.io/v1/"),
            ("registry-1.docker.io/acme/web", "https://index.docker.io/v1/"),
            ("ghcr.io/acme/web:1", "ghcr.io"),
            ("GHCR.io/acme/web:1", "GHCR.io"),
            ("registry.example:5000/web", "registry.example:5000"),
            ("localhost/web", "localhost"),
        ] {
            let sent = login_for(image, &login);
            assert_eq!(sent.serveraddress.as_deref(), Some(expected), "{image}");
            assert_eq!(sent.username.as_deref(), Some("bob"));
            assert_eq!(sent.password.as_deref(), Some("a:ü"));
            assert_eq!(sent.identitytoken, None);
        }
    }

    #[test]
    fn an_identity_token_is_sent_as_such() {
        let username = Credential::IDENTITY_TOKEN.to_owned();
        let sent = login_for("ghcr.io/web", &Credential { username, password: "t".to_owned() });
        assert_eq!((sent.username, sent.password), (None, None));
        assert_eq!(sent.identitytoken.as_deref(), Some("t"));
    }

    #[tokio::test]
    async fn the_engine_decides_which_registries_need_no_tls() {
        let info = json!({"RegistryConfig": {
            "InsecureRegistryCIDRs": ["::1/128", "127.0.0.0/8"],
            "IndexConfigs": {
                "docker.io": {"Name": "docker.io", "Secure": true, "Official": true},
                "192.0.2.7:5000": {"Name": "192.0.2.7:5000", "Secure": false, "Official": false},
                "127.0.0.9:443": {"Name": "127.0.0.9:443", "Secure": true, "Official": false},
            },
        }});
        let engine = MockEngine::start("1.47", info, &[]);
        for (host, expected) in [
            ("192.0.2.7:5000", true),
            ("192.0.2.7", false),
            ("127.0.0.1:5000", true),
            ("[::1]:5000", true),
            ("127.0.0.9:443", false),
        ] {
            let allowed = engine.runtime().allows_plain_registry(host).await.unwrap();
            assert_eq!(allowed, expected, "{host}");
        }
    }

    #[tokio::test]
    async fn a_registry_is_asked_for_a_digest_with_the_login_for_its_images() {
        const ASK: &str = "GET /distribution/ghcr.io/acme/web:latest/json";
        const ANSWER: Answer =
            (ASK, &[r#"{"Descriptor": {"digest": "sha256:aa", "size": 7}, "Platforms": []}"#]);
        let engine = MockEngine::start("1.47", json!({}), &[ANSWER]);
        let runtime = engine.runtime();
        let login = Credential { username: "bob".to_owned(), password: "secret".to_owned() };
        let found = runtime.registry_digest("ghcr.io/acme/web", Some(&login)).await.unwrap();
        assert_eq!(found.as_deref(), Some("sha256:aa"));
        assert!(engine.requests(ASK)[0].headers.contains_key("x-registry-auth"));
        let missing = runtime.registry_digest("ghcr.io/acme/web:0", None).await.unwrap_err();
        assert!(missing.is_not_found(), "{missing:?}");
    }
}
