//! Deploys with Kubernetes on containerd. Every host runs etcd, the control plane and pods.
//!
//! `node.sh` has the configuration. Pods leave an unreachable node immediately instead of after
//! five minutes, because the other orchestrators do not wait either.

use std::time::Duration;

use jaco_harness::{BackgroundService, Machine, Result, ServiceAction, Timeout, until};
use serde_json::json;

use crate::{
    Contender,
    contender::{IMAGE, MARK, SCRIPT},
    observer::{Version, wait_for_replicas},
};

const START_TIMEOUT: Timeout = Timeout(Duration::from_mins(4));
/// Removes what outlives the namespaces of a node. A node that has not started lacks some of it.
const CLEAN_UP: &str = "set +e
    ip link del cni0; ip route flush root 10.88.0.0/16
    nft delete table ip kube-proxy; nft delete table ip6 kube-proxy
    find /sys/fs/cgroup/k8s.io /sys/fs/cgroup/*/k8s.io -depth -type d -delete
    rm -rf kubernetes";

/// A cluster of Kubernetes.
#[derive(Debug, Default)]
pub struct Kubernetes {
    nodes: Vec<BackgroundService>,
    replicas: usize,
}

impl Kubernetes {
    /// The programs that must be in `PATH`.
    pub const PROGRAMS: [&str; 7] = [
        "etcd",
        "kube-apiserver",
        "kube-controller-manager",
        "kube-proxy",
        "kube-scheduler",
        "kubectl",
        "kubelet",
    ];

    fn apply(&self, machine: &Machine, arguments: &[&str]) -> Result<()> {
        let container = json!({
            "name": "app",
            "image": IMAGE,
            "imagePullPolicy": "Never",
            "command": ["sh", "-c", SCRIPT, MARK],
            "args": arguments,
        });
        let deployment = json!({
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": "bench"},
            "spec": {
                "replicas": self.replicas,
                "selector": {"matchLabels": {"app": "bench"}},
                "strategy": {"rollingUpdate": {"maxSurge": 3, "maxUnavailable": 0}},
                "template": {
                    "metadata": {"labels": {"app": "bench"}},
                    "spec": {
                        "containers": [container],
                        "terminationGracePeriodSeconds": 1,
                        "automountServiceAccountToken": false,
                        "dnsPolicy": "Default",
                    },
                },
            },
        });
        machine.write("bench.json", &deployment.to_string())?;
        kubectl(machine, "apply --server-side --validate=false -f bench.json").map(drop)
    }
}

fn kubectl(machine: &Machine, arguments: &str) -> Result<String> {
    machine.run_script(&format!("bin/kubectl --kubeconfig kubernetes/kubeconfig {arguments}"))
}

/// Gives all machines one certificate, with which every component serves and logs in.
fn share_certificate(machines: &[Machine]) -> Result<()> {
    let names: Vec<_> = machines.iter().map(|host| format!("IP:{}", host.address())).collect();
    machines[0].run_script(&format!(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem \
         -out cert.pem -subj /O=system:masters/CN=bench -addext subjectAltName={}",
        names.join(",")
    ))?;

    for file in ["cert.pem", "key.pem"] {
        let text = machines[0].run(&["cat", file])?;
        for machine in machines {
            machine.write(&format!("kubernetes/{file}"), &text)?;
        }
    }
    Ok(())
}

impl Contender for Kubernetes {
    fn name(&self) -> &'static str {
        "Kubernetes"
    }

    fn form(&mut self, machines: &[Machine]) -> Result<()> {
        share_certificate(machines)?;
        let addresses: Vec<_> = machines.iter().map(|host| host.address().to_string()).collect();
        for (number, machine) in (1..).zip(machines) {
            for program in Self::PROGRAMS {
                machine.provide(program)?;
            }
            machine.run_script(&format!(
                "id=$(docker create {IMAGE} sleep 86400); docker commit $id pause:bench
                 docker rm $id; docker save {IMAGE} pause:bench >kubernetes/images.tar"
            ))?;
            machine.write("node.sh", include_str!("node.sh"))?;

            let addresses = addresses.join(" ");
            let line =
                format!("unshare -p --mount-proc --kill-child sh node.sh {number} {addresses}");
            let words: Vec<_> = line.split(' ').collect();
            let node = BackgroundService::define(machine, "kubernetes", &words)?;
            node.control(ServiceAction::Start)?;
            self.nodes.push(node);
        }

        let first = &machines[0];
        let describe = |seen: String| {
            let logs = first.run_script("tail -n 4 kubernetes.log kubernetes/log/*");
            format!("{seen}\n{}", logs.unwrap_or_else(|error| error.to_string()))
        };
        until(START_TIMEOUT, "every node of Kubernetes to accept pods", || {
            let taints = kubectl(first, "get nodes -o custom-columns=TAINTS:.spec.taints");
            let taints = taints.map_err(|error| describe(error.to_string()))?;
            let ready = taints.matches("<none>").count();
            if ready == machines.len() { Ok(()) } else { Err(describe(taints)) }
        })
    }

    fn deploy(&mut self, machines: &[Machine], replicas: usize) -> Result<()> {
        self.replicas = replicas;
        self.apply(&machines[0], &[])
    }

    fn update(&mut self, machines: &[Machine]) -> Result<()> {
        self.apply(&machines[0], &["updated"])
    }

    fn programs(&self) -> &'static str {
        "etcd|kube.*"
    }

    fn choose_follower(&self, machines: &[Machine]) -> Result<usize> {
        let metrics = machines[2].run(&["curl", "-sSf", "http://127.0.0.1:2379/metrics"])?;
        Ok(if metrics.contains("\netcd_server_is_leader 1") { 1 } else { 2 })
    }

    fn remove(&mut self, machines: &[Machine]) -> Result<()> {
        for node in self.nodes.drain(..) {
            node.control(ServiceAction::Kill)?;
        }
        wait_for_replicas(machines, Version::Updated, 0)?;
        machines.iter().try_for_each(|machine| machine.run_script(CLEAN_UP).map(drop))
    }
}
