//! Tests which of the cluster's credentials a pull uses.

use std::{sync::Arc, time::Duration};

use jaco_control::admission::{delete_login, set_login};
use jaco_model::model::{Principal, Role};
use jaco_raft::watch;
use jaco_runtime::{
    RuntimeError,
    container::{Credential, Credentials as _},
};
use jaco_state::{
    command::{Command, SetSetting},
    registry_login::LoginSecret,
    seal::Keyring,
};

use super::ClusterLogins;
use crate::testing::world::World;

fn admin() -> Principal {
    let identity = "ci".parse().unwrap();
    let role = Role::Admin;
    Principal { identity, role, deployments: Vec::new(), allow_privileged: true, uid: None }
}

/// A cluster with logins, and the pulls of one of its nodes.
struct ClusterWithLogins {
    world: World,
    publisher: watch::StatePublisher,
    keyring: Keyring,
    logins: Arc<ClusterLogins>,
}

impl ClusterWithLogins {
    fn new() -> Self {
        let world = World::new(&["a"]);
        let keyring = Keyring::ephemeral();
        let (publisher, state) = watch::channel(world.state().clone());
        let logins = Arc::new(ClusterLogins::new(state, keyring.clone()));
        Self { world, publisher, keyring, logins }
    }

    fn set(&mut self, registry: &str, username: &str) {
        let admin = admin();
        let password = format!("password of {username}");
        let login = LoginSecret { username: username.to_owned(), password };
        let registry = registry.parse().unwrap();
        let set = set_login(self.world.state(), &admin, &self.keyring, &registry, &login);
        self.world.command(set.unwrap().unwrap());
        self.publisher.publish(self.world.state().clone());
    }

    /// Returns the user of the login for an image, with its description for administrators.
    fn select(&self, image: &str) -> (Option<String>, String) {
        let login = self.logins.select(image).unwrap();
        (login.credential.map(|credential| credential.username), login.description)
    }
}

#[test]
fn the_smallest_part_of_a_registry_decides_the_login() {
    let mut cluster = ClusterWithLogins::new();
    cluster.set("ghcr.io", "all");
    cluster.set("ghcr.io/acme", "acme");
    cluster.set("https://index.docker.io/v1/", "hub");
    cluster.set("quay.io/acme", "quay");
    cluster.set("token.example", Credential::IDENTITY_TOKEN);
    for (image, user) in [
        ("ghcr.io/acme/web:1", Some("acme")),
        ("ghcr.io/acme2/web:1", Some("all")),
        ("nginx", Some("hub")),
        ("quay.io/beta/web", None),
        ("registry.example/web", None),
    ] {
        assert_eq!(cluster.select(image).0.as_deref(), user, "{image}");
    }
    let since = cluster.world.now().to_string().replace(".000Z", "Z");
    let (_, description) = cluster.select("ghcr.io/acme/web:1");
    assert_eq!(
        description,
        format!("as acme, with the credentials for ghcr.io/acme stored at {since}")
    );
    let (_, description) = cluster.select("token.example/web");
    assert_eq!(description, format!("with the token for token.example stored at {since}"));
    let (_, description) = cluster.select("quay.io/beta/web");
    assert_eq!(description, "without credentials; the cluster has credentials for quay.io/acme");
}

#[tokio::test]
async fn the_error_of_a_pull_tells_nothing_about_logins() {
    let mut cluster = ClusterWithLogins::new();
    cluster.set("quay.io/acme", "bob");
    for (image, user, expected) in [
        (
            "quay.io/acme/web",
            Some("bob"),
            "with the cluster's credentials; `jaco registry login` replaces them",
        ),
        ("quay.io/beta/web", None, "without credentials; `jaco registry login` stores them"),
    ] {
        let login = cluster.logins.login(image).await.unwrap();
        assert_eq!(login.credential.map(|credential| credential.username).as_deref(), user);
        assert_eq!(login.description, expected);
    }
}

#[tokio::test]
async fn a_login_that_cannot_be_decrypted_makes_no_pull_anonymous() {
    let mut cluster = ClusterWithLogins::new();
    cluster.set("ghcr.io", "bob");
    let other = ClusterLogins::new(cluster.publisher.subscribe(), Keyring::ephemeral());
    let refused = other.login("ghcr.io/acme/web:1").await.unwrap_err();
    assert!(matches!(refused, RuntimeError::PullFailed { .. }), "{refused:?}");
    assert!(
        refused.to_string().contains("the cluster's registry credentials cannot be decrypted"),
        "{refused}"
    );
    assert!(other.login("nginx").await.is_ok());
}

#[tokio::test]
async fn every_change_of_a_login_is_announced_and_nothing_else() {
    let mut cluster = ClusterWithLogins::new();
    let mut changes = cluster.logins.changes().unwrap();
    let following = tokio::spawn(Arc::clone(&cluster.logins).follow());
    cluster.set("ghcr.io", "bob");
    let change = tokio::time::timeout(Duration::from_secs(20), changes.changed()).await;
    change.unwrap().unwrap();
    let other = SetSetting { key: "audit_retention".to_owned(), value: "100".to_owned() };
    cluster.world.command(Command::SetSetting(other));
    cluster.publisher.publish(cluster.world.state().clone());
    tokio::task::yield_now().await;
    assert!(!changes.has_changed().unwrap());
    let admin = admin();
    let ghcr = "ghcr.io".parse().unwrap();
    let deleted = delete_login(cluster.world.state(), &admin, &ghcr).unwrap();
    cluster.world.command(deleted);
    cluster.publisher.publish(cluster.world.state().clone());
    let change = tokio::time::timeout(Duration::from_secs(20), changes.changed()).await;
    change.unwrap().unwrap();
    drop(cluster);
    following.await.unwrap();
    assert_eq!(*changes.borrow(), 2);
}
