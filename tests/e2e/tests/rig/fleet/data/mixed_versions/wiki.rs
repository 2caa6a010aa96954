//! Provides a deployment whose routes come from Traefik's labels, with a password on one path.

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Cli, Timeout};

use super::super::{
    project::{Project, render_script_service},
    testbed::Testbed,
};
use crate::{fleet::route_options::ask, stacks::QUIET};

const LABELS: &str = "    labels:
      - traefik.http.services.wiki.loadbalancer.server.port=80
      - traefik.http.routers.site.rule=Host(`wiki.test`)
      - traefik.http.routers.site.entrypoints=web
      - traefik.http.routers.admin.rule=Host(`wiki.test`) && PathPrefix(`/admin`)
      - traefik.http.routers.admin.entrypoints=web
      - traefik.http.routers.admin.middlewares=staff
      - traefik.http.middlewares.staff.basicauth.users=ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=
      - traefik.enable=true
";

pub(super) struct Wiki(Project);

impl Wiki {
    pub(super) fn deploy(testbed: &Testbed<'_>, cli: &Cli) -> Outcome<Self> {
        let script = format!("echo wiki >/tmp/index.html; httpd -p 80 -h /tmp; {QUIET}");
        let compose = render_script_service("web", &script, &[]) + LABELS;
        let project = testbed.write_project("wiki", &compose)?;
        project.put("jaco.yaml", "deployment: wiki\nroutes_from_labels: traefik\n")?;
        project.apply(cli)?;

        wait_for_guard(testbed.fleet, "/admin")?;
        Ok(Self(project))
    }

    /// Applies the labels again, and waits until every node also guards `/admin.php`.
    pub(super) fn apply(&self, fleet: &Fleet, cli: &Cli) -> Outcome {
        self.0.apply(cli)?;
        wait_for_guard(fleet, "/admin.php")
    }
}

/// Waits until every host serves the site, and asks for the password at a path.
fn wait_for_guard(fleet: &Fleet, guarded: &str) -> Outcome {
    for host in fleet.cluster().rig().hosts() {
        for (path, expected) in [("/", 200), (guarded, 401)] {
            fleet.cluster().until(Timeout::NORMAL, &format!("{expected} at {path}"), || {
                let answer = ask(host.address(), &format!("GET {path}"), "wiki.test", "", "")?;
                if answer.status == expected { Ok(()) } else { Err(answer.status.to_string()) }
            })?;
        }
    }
    Ok(())
}
