//! The files of the shop.

use jaco_client::Apply;
use serde_json::json;

use super::application::{DOMAIN, RELEASE};

pub(super) const MISTYPED_IMAGE: &str = "shop:latset";
pub(crate) const DEPLOYMENT: &str = "market";
pub(super) const NEIGHBOUR: &str = "news";

/// A version of `web`.
#[derive(Debug, Clone, Copy)]
pub(super) enum Release {
    Good(u32),
    Bad,
    Mistyped,
}

/// The choices that the author of the files has made.
#[derive(Debug, Clone, Copy)]
pub struct Project {
    /// The number of replicas of `web`.
    pub replicas: u32,
    /// Stops each replica of `web` before its replacement starts.
    pub stops_first: bool,
    /// Declares that `web` depends on the database.
    pub has_dependency: bool,
    /// Has a service that runs every minute.
    pub has_schedule: bool,
    /// Protects the database with a standing copy, and not only with a backup.
    pub has_copy: bool,
}

impl Project {
    pub(super) fn write(self, release: Release) -> Apply {
        let (image, version) = match release {
            Release::Good(number) => ("shop:1", number.to_string()),
            Release::Bad => ("shop:1", "bad".to_owned()),
            Release::Mistyped => (MISTYPED_IMAGE, "bad".to_owned()),
        };
        let order = if self.stops_first { "stop-first" } else { "start-first" };
        let web = json!({
            "image": image,
            "restart": "always",
            "environment": {RELEASE: version},
            "healthcheck": {"test": ["CMD", "true"], "interval": "2s"},
            "depends_on": Vec::from_iter(self.has_dependency.then_some("db")),
            "deploy": {"replicas": self.replicas, "update_config": {"order": order}},
        });
        let db = json!({"image": "postgres:15", "restart": "always", "volumes": ["data:/data"]});
        let mut compose = json!({"services": {"web": web, "db": db}, "volumes": {"data": {}}});

        let route = json!({"domain": DOMAIN, "service": "web", "port": 80, "tls": "off"});
        let mut jaco = json!({"deployment": DEPLOYMENT, "routes": [route]});
        if self.has_copy {
            jaco["volumes"] = json!({"data": {"copy": "30s"}});
        }
        if self.has_schedule {
            compose["services"]["report"] = json!({"image": "report:1", "command": "sleep 2"});
            jaco["services"] = json!([{"name": "report", "schedule": "* * * * *"}]);
        }
        Apply { jaco: jaco.to_string(), compose: compose.to_string(), ..Apply::default() }
    }
}

/// Returns the files of another site on the same cluster.
pub(super) fn write_neighbour() -> Apply {
    let check = json!({"test": ["CMD", "true"], "interval": "4s"});
    let site = json!({"image": "blog:1", "healthcheck": check, "volumes": ["posts:/posts"]});
    let compose = json!({"services": {"site": site}, "volumes": {"posts": {}}});
    let route = json!({"domain": "news.example", "service": "site", "port": 80, "tls": "off"});
    let jaco = json!({"deployment": NEIGHBOUR, "routes": [route]});
    Apply { jaco: jaco.to_string(), compose: compose.to_string(), ..Apply::default() }
}
