//! Deploys with Nomad. Every host is a server and a client.
//!
//! Nomad has no network between hosts, so containers join a bridge of their engine. It cannot start a replica before it stops
//! the old one without canaries, so its update stops first.

use std::fs;

use jaco_harness::{Host, Process, Result, Rig, Run as _, Timeout, until};

use crate::{
    Contender,
    contender::{IMAGE, SCRIPT},
    ingress::write,
};

/// A cluster of Nomad agents.
#[derive(Debug, Default)]
pub struct Nomad {
    agents: Vec<Process>,
    replicas: usize,
}

fn nomad(rig: &Rig, arguments: &[&str]) -> Result<String> {
    rig.host(0).command("nomad").args(arguments).text()
}

/// Returns a configuration that calls neither Nomad's makers nor the metadata services of clouds.
fn render_config(rig: &Rig, host: &Host) -> String {
    let name = host.name();
    let address = host.address();
    let engine = host.engine().url();
    let directory = host.directory().display();
    let hosts = rig.hosts().len();
    let first = rig.host(0).address();
    format!(
        r#"name = "{name}"
data_dir = "{directory}/nomad"
disable_update_check = true
advertise {{ http = "{address}" rpc = "{address}" serf = "{address}" }}
consul {{ auto_advertise = false server_auto_join = false client_auto_join = false }}
server {{
  enabled = true
  bootstrap_expect = {hosts}
  server_join {{ retry_join = ["{first}"] retry_interval = "1s" }}
}}
client {{
  enabled = true
  cpu_total_compute = 4000
  options {{
    "fingerprint.denylist" = "env_aws,env_azure,env_digitalocean,env_gce,consul,vault"
    "driver.allowlist" = "docker"
  }}
}}
plugin "docker" {{
  config {{
    endpoint = "{engine}"
    disable_log_collection = true
    gc {{ image = false }}
  }}
}}
"#
    )
}

impl Nomad {
    fn run_job(&self, rig: &Rig, label: &str) -> Result<()> {
        let file = rig.directory().join("bench.nomad");
        let replicas = self.replicas;
        let job = format!(
            r#"job "bench" {{
  spread {{ attribute = "${{node.unique.id}}" }}
  group "app" {{
    count = {replicas}
    update {{
      max_parallel = 3
      health_check = "task_states"
      min_healthy_time = "100ms"
    }}
    task "app" {{
      driver = "docker"
      kill_timeout = "1s"
      logs {{ disabled = true }}
      resources {{
        cpu = 20
        memory = 32
      }}
      config {{
        image = "{IMAGE}"
        args = ["sh", "-c", "{SCRIPT}"]
        network_mode = "bench"
        labels = {{ {label} = "" }}
      }}
    }}
  }}
}}
"#
        );
        write(&file, &job)?;
        nomad(rig, &["job", "run", "-detach", &file.to_string_lossy()]).map(drop)
    }
}

impl Contender for Nomad {
    fn name(&self) -> &'static str {
        "Nomad"
    }

    fn form(&mut self, rig: &Rig) -> Result<()> {
        for host in rig.hosts() {
            // It exists from the second round on.
            let _ = fs::remove_dir_all(host.directory().join("nomad"));
            host.engine().docker(&["network", "create", "bench"])?;
            let config = host.directory().join("nomad.hcl");
            write(&config, &render_config(rig, host))?;
            // The mounts of its tasks go away with its own mount namespace.
            let mut agent = host.command("unshare");
            agent.args(["-m", "nomad", "agent", "-config"]).arg(config);
            self.agents.push(Process::start(&mut agent, &host.directory().join("nomad.log"))?);
        }
        self.wait_ready(rig)
    }

    fn deploy(&mut self, rig: &Rig, replicas: usize) -> Result<()> {
        self.replicas = replicas;
        self.run_job(rig, "first")
    }

    fn update(&mut self, rig: &Rig) -> Result<()> {
        self.run_job(rig, "updated")
    }

    fn label(&self) -> &'static str {
        "com.hashicorp.nomad.alloc_id"
    }

    fn choose_follower(&self, rig: &Rig) -> Result<usize> {
        let leader = nomad(rig, &["operator", "api", "/v1/status/leader"])?;
        Ok(rig
            .hosts()
            .iter()
            .rposition(|host| !leader.contains(&format!("{}:", host.address())))
            .unwrap_or(0))
    }

    fn wait_ready(&self, rig: &Rig) -> Result<()> {
        until(Timeout::LONG, "every Nomad client to be ready", || {
            let list = nomad(rig, &["node", "status"])
                .map_err(|error| format!("{error}\n{}", self.agents[0].tail(10)))?;
            if list.matches(" ready").count() == rig.hosts().len() { Ok(()) } else { Err(list) }
        })
    }

    fn remove(&mut self, rig: &Rig) -> Result<()> {
        self.agents.drain(..).try_for_each(|mut agent| agent.kill())?;
        rig.hosts().iter().for_each(|host| host.engine().remove_everything());
        Ok(())
    }
}
