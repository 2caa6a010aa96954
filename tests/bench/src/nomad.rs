//! Deploys with Nomad. Every host is a server and a client.
//!
//! Nomad has no network between hosts, so containers join a bridge of their engine. It cannot start a replica before it stops
//! the old one without canaries, so its update stops first.

use jaco_harness::{BackgroundService, Machine, Result, ServiceAction, Timeout, until};

use crate::{
    Contender,
    contender::{IMAGE, MARK, SCRIPT},
};

/// A cluster of Nomad agents.
#[derive(Debug, Default)]
pub struct Nomad {
    agents: Vec<BackgroundService>,
    replicas: usize,
}

fn nomad(machines: &[Machine], arguments: &[&str]) -> Result<String> {
    machines[0].run(&[&["bin/nomad"], arguments].concat())
}

/// Returns a configuration that calls neither Nomad's makers nor the metadata services of clouds.
fn render_config(machines: &[Machine], host: &Machine) -> String {
    let address = host.address();
    let engine = host.engine_url();
    let directory = host.path("nomad");
    let hosts = machines.len();
    let first = machines[0].address();
    format!(
        r#"name = "{address}"
data_dir = "{directory}"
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
    fn run_job(&self, machines: &[Machine], arguments: &[&str]) -> Result<()> {
        let command = [&["sh", "-c", SCRIPT, MARK], arguments].concat();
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
        args = {command:?}
        network_mode = "bench"
      }}
    }}
  }}
}}
"#
        );
        machines[0].write("bench.nomad", &job)?;
        nomad(machines, &["job", "run", "-detach", "bench.nomad"]).map(drop)
    }
}

impl Contender for Nomad {
    fn name(&self) -> &'static str {
        "Nomad"
    }

    fn form(&mut self, machines: &[Machine]) -> Result<()> {
        for host in machines {
            host.provide("nomad")?;
            host.run_script("rm -rf nomad; docker network create bench")?;
            host.write("nomad.hcl", &render_config(machines, host))?;
            // The mounts of its tasks go away with its own mount namespace.
            let command = ["unshare", "-m", "bin/nomad", "agent", "-config", "nomad.hcl"];
            let agent = BackgroundService::define(host, "nomad", &command)?;
            agent.control(ServiceAction::Start)?;
            self.agents.push(agent);
        }

        until(Timeout::LONG, "every Nomad client to be ready", || {
            let list = nomad(machines, &["node", "status"])
                .map_err(|error| format!("{error}\n{}", self.agents[0].tail()))?;
            if list.matches(" ready").count() == machines.len() { Ok(()) } else { Err(list) }
        })
    }

    fn deploy(&mut self, machines: &[Machine], replicas: usize) -> Result<()> {
        self.replicas = replicas;
        self.run_job(machines, &[])
    }

    fn update(&mut self, machines: &[Machine]) -> Result<()> {
        self.run_job(machines, &["updated"])
    }

    fn programs(&self) -> &'static str {
        "nomad|dockerd|containerd"
    }

    fn choose_follower(&self, machines: &[Machine]) -> Result<usize> {
        let leader = nomad(machines, &["operator", "api", "/v1/status/leader"])?;
        Ok(machines
            .iter()
            .rposition(|host| !leader.contains(&format!("{}:", host.address())))
            .unwrap_or(0))
    }

    fn remove(&mut self, _: &[Machine]) -> Result<()> {
        self.agents.drain(..).try_for_each(|agent| agent.control(ServiceAction::Kill))
    }
}
