//! Compares `jacod` with other proxies. All run on one test host with their default number of threads, and get the same load
//! for the same upstream in turn.
//!
//! The speed of a machine changes within seconds, so each load runs many times for a second, and in changing order.

mod gateway;
mod load;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use jaco_harness::{
    ApplicationImage, Cluster, HarnessError, NetworkProbe, Node, NodeOptions, Result, Run as _,
    Signal, Stack,
};

use self::{gateway::Gateway, load::KernelEvents};
use crate::{
    Measure::{self, Cost, Rate},
    Samples, usage,
};

/// The domain of all routes: `site-0.bench.test`, `site-1.bench.test` and so on.
const DOMAIN: &str = "bench.test";
/// The route with TLS.
const SECURE: &str = "secure.bench.test";
/// The number of routes without TLS.
const ROUTES: usize = 10;
/// The size of the file for layer 4, in bytes.
const BIG: u64 = 256 << 20;
const IDLE_CONNECTIONS: usize = 5000;

const MEMORY: Measure = Cost("Memory added by 5,000 idle connections (MiB)");
const SYSTEM_CALLS: Measure = Cost("System calls per HTTP/1.1 request, access log on");
const CONTEXT_SWITCHES: Measure = Cost("Context switches per 1,000 of these requests");

/// A load, its measure without access logs, and its measure with JACO's access log.
type ProxyLoad = (fn(&Gateway) -> Result<f64>, Measure, Option<Measure>);
const LOADS: [ProxyLoad; 5] = [
    (
        Gateway::http1,
        Rate("HTTP/1.1 requests per CPU second, no access log"),
        Some(Rate("HTTP/1.1 requests per CPU second, access log on")),
    ),
    (
        Gateway::http2,
        Rate("HTTP/2 requests per CPU second, no access log"),
        Some(Rate("HTTP/2 requests per CPU second, access log on")),
    ),
    (Gateway::handshakes, Rate("TLS handshakes per CPU second"), None),
    (Gateway::layer4, LAYER4, None),
    (Gateway::latency, Cost("Median response time at 4,000 requests per second (µs)"), None),
];
const LAYER4: Measure = Rate("TCP MiB per CPU second");

/// The certificate and the upstream that all proxies share.
struct ProxyTestbed {
    directory: PathBuf,
    upstream: String,
}

/// Compares the proxies on a cluster of one host. Each round restarts them, and runs each load `seconds` times.
///
/// # Errors
/// Fails if a proxy does not start, or a request fails.
pub fn compare_proxies(mut cluster: Cluster, rounds: u8, seconds: u8) -> Result<Samples> {
    usage::raise_descriptors();
    let testbed = deploy_upstream(&mut cluster)?;
    // The cluster returns, because only the machine's own network namespace can remove its rig.
    let (_cluster, samples) = NetworkProbe::of_host(cluster.rig().host(0)).enter(move || {
        let mut samples = Samples::default();
        let measured = (0..rounds)
            .try_for_each(|_| measure_round(cluster.node_mut(0), &testbed, seconds, &mut samples));
        Ok((cluster, measured.map(|()| samples)))
    })?;
    samples
}

fn measure_round(
    node: &mut Node,
    testbed: &ProxyTestbed,
    seconds: u8,
    samples: &mut Samples,
) -> Result<()> {
    set_access_log(node, true)?;
    node.stop()?;
    node.start()?;
    let pid = node.process().map_or(0, |process| process.pid());
    let mut gateways = vec![Gateway::jaco(pid, testbed)?];
    for logs in [false, true] {
        gateways.extend([Gateway::haproxy(testbed, logs)?, Gateway::nginx(testbed, logs)?]);
    }
    gateways.push(Gateway::caddy(testbed)?);
    for gateway in gateways.iter().filter(|gateway| !gateway.logs) {
        samples.add(MEMORY, gateway.name, gateway.idle(IDLE_CONNECTIONS)?);
    }

    // JACO's second run meets a thread that is still saturated, so the settings take turns too.
    let mut log_settings = [false, true];
    for (load, silent, logged) in LOADS.into_iter().flat_map(|load| vec![load; seconds.into()]) {
        for gateway in
            gateways.iter().filter(|gateway| silent != LAYER4 || gateway.has_layer4_port())
        {
            match logged {
                Some(logged) if gateway.logs => samples.add(logged, gateway.name, load(gateway)?),
                Some(logged) if gateway.pid == pid => {
                    for logs in log_settings {
                        let measure = if logs { logged } else { silent };
                        set_access_log(node, logs)?;
                        samples.add(measure, gateway.name, load(gateway)?);
                    }
                }
                _ if gateway.logs => {}
                _ => {
                    let value = load(gateway)?;
                    [silent]
                        .into_iter()
                        .chain(logged)
                        .for_each(|measure| samples.add(measure, gateway.name, value));
                }
            }
        }
        gateways.reverse();
        log_settings.reverse();
    }

    // Counting takes time, so it has runs of its own.
    if KernelEvents::are_countable() {
        set_access_log(node, true)?;
        for gateway in gateways.iter().filter(|gateway| !gateway.logs) {
            let events = gateway.count_kernel_events()?;
            samples.add(SYSTEM_CALLS, gateway.name, events.system_calls);
            samples.add(CONTEXT_SWITCHES, gateway.name, events.context_switches * 1000.0);
        }
    }
    Ok(())
}

fn set_access_log(node: &mut Node, is_on: bool) -> Result<()> {
    let config = fs::read_to_string(node.config()).map_err(failed("read", node.config()))?;
    let others = config.split("access_log").next().unwrap_or_default();
    write(node.config(), &format!("{others}access_log: {is_on}\n"))?;
    node.process().into_iter().for_each(|process| process.signal(Signal::HUP));
    Ok(())
}

/// Starts the daemon with an nginx container behind its routes.
fn deploy_upstream(cluster: &mut Cluster) -> Result<ProxyTestbed> {
    let config = "log_level: info\nhttp_addr: 0.0.0.0:8000\nhttps_addr: 0.0.0.0:8001\n".to_owned();
    cluster.prepare(&NodeOptions { config, ..NodeOptions::default() })?;
    cluster.start()?;
    cluster.form()?;
    let engine = cluster.rig().host(0).engine();
    let directory = cluster.rig().directory().join("proxies");
    engine.load_applications(&[ApplicationImage::Nginx])?;
    let routes = (0..ROUTES).map(|number| format!("domain: site-{number}.{DOMAIN}, tls: off"));
    let routes = routes.chain([format!("domain: {SECURE}, tls: {SECURE}")]);
    let routes: Vec<_> =
        routes.map(|route| format!("{{service: web, port: 80, {route}}}")).collect();
    let compose = format!(
        r#"services:
  web:
    image: nginx:stable
    command: [sh, -c, "truncate -s {BIG} /tmp/big && exec nginx"]
    ports: ["8002:80"]
    configs: [{{source: web, target: /etc/nginx/nginx.conf}}]
configs:
  web:
    content: |
      daemon off;
      events {{ worker_connections 8000; }}
      http {{
        access_log off; sendfile on; keepalive_requests 1000000000; keepalive_timeout 600s;
        server {{ root /tmp; location /small {{ return 200 "a small answer\n"; }} }}
      }}
"#
    );
    let stack = Stack::write(
        &directory,
        &format!("deployment: bench\nroutes: [{}]", routes.join(", ")),
        &compose,
    )?;
    certificate(&directory)?;
    cluster.cli(0).run(&["apply", &stack.manifest(), "--wait=90s"])?;
    cluster
        .cli(0)
        .command(&["cert", "import", SECURE, "--cert", "chain.pem", "--key", "key.pem"])
        .current_dir(&directory)
        .text()?;
    let address = engine.docker(&[
        "inspect",
        "-f",
        "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}",
        "jaco.bench.web.1",
    ])?;
    Ok(ProxyTestbed { directory, upstream: format!("{}:80", address.trim()) })
}

/// Creates the certificate: one file with chain and key, and one file for each, because the proxies differ.
fn certificate(directory: &Path) -> Result<()> {
    let chain = directory.join("chain.pem");
    let key = directory.join("key.pem");
    let mut openssl = Command::new("openssl");
    openssl.args(["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]);
    openssl.args(["-nodes", "-days", "30", "-subj", "/CN=bench"]);
    openssl.args(["-addext", &format!("subjectAltName=DNS:*.{DOMAIN}")]);
    openssl.arg("-keyout").arg(&key).arg("-out").arg(&chain).text()?;
    let read = |path: &Path| fs::read_to_string(path).map_err(failed("read", path));
    write(&directory.join("both.pem"), &(read(&chain)? + &read(&key)?))
}

pub(crate) fn failed<'a>(
    operation: &'static str,
    path: &'a Path,
) -> impl Fn(std::io::Error) -> HarnessError + 'a {
    move |source| HarnessError::File { operation, path: path.to_owned(), source }
}

pub(crate) fn write(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text).map_err(failed("write", path))
}
