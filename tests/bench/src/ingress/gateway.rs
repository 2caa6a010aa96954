//! The compared proxies. Each keeps connections to the upstream open and adds headers with the client's
//! address, the scheme and a request id.

use std::{path::PathBuf, process::Command};

use jaco_harness::{Process, Result, Run as _, Timeout, until};

use super::{DOMAIN, ProxyTestbed, ROUTES, SECURE, write};

/// A running proxy.
pub(super) struct Gateway {
    pub(super) name: &'static str,
    /// True if this instance exists to be measured with its access log.
    pub(super) logs: bool,
    /// The port for HTTP. Those for TLS and layer 4 follow it.
    pub(super) port: u16,
    pub(super) pid: i32,
    pub(super) directory: PathBuf,
    process: Option<Process>,
}

impl Drop for Gateway {
    fn drop(&mut self) {
        // After a SIGKILL, its workers would stay.
        let _ = self.process.as_mut().map(|process| process.stop(Timeout::SHORT));
    }
}

fn list_hosts() -> Vec<String> {
    (0..ROUTES).map(|number| format!("site-{number}.{DOMAIN}")).chain([SECURE.to_owned()]).collect()
}

impl Gateway {
    pub(super) fn jaco(pid: i32, testbed: &ProxyTestbed) -> Result<Self> {
        Self {
            name: "JACO",
            logs: false,
            port: 8000,
            pid,
            directory: testbed.directory.clone(),
            process: None,
        }
        .wait_until_ready()
    }

    pub(super) fn haproxy(testbed: &ProxyTestbed, logs: bool) -> Result<Self> {
        let (name, port, log) = match logs {
            true => ("HAProxy with log", 8010, "log stdout format raw daemon\n  option httplog"),
            false => ("HAProxy", 8020, ""),
        };
        write(&testbed.directory.join("haproxy.map"), &(list_hosts().join(" web\n") + " web\n"))?;
        let tls = port + 1;
        let layer4 = port + 2;
        let upstream = &testbed.upstream;
        let config = format!(
            "global
  maxconn 9000
defaults
  timeout connect 3s
  timeout client 60s
  timeout server 60s
frontend http
  mode http
  {log}
  bind 127.0.0.1:{port}
  bind 127.0.0.1:{tls} ssl crt both.pem alpn h2,http/1.1
  option forwardfor
  unique-id-format %[uuid()]
  unique-id-header X-Request-Id
  http-request set-header X-Forwarded-Proto https if {{ ssl_fc }}
  http-request set-header X-Forwarded-Proto http unless {{ ssl_fc }}
  use_backend %[req.hdr(host),field(1,:),lower,map(haproxy.map)]
backend web
  mode http
  http-reuse always
  server web {upstream}
listen layer4
  mode tcp
  bind 127.0.0.1:{layer4}
  server web {upstream}
"
        );
        Self::start((name, logs, port), &["haproxy", "-db", "-f"], &config, testbed)
    }

    pub(super) fn nginx(testbed: &ProxyTestbed, logs: bool) -> Result<Self> {
        let (name, port, log) =
            if logs { ("nginx with log", 8030, "nginx.access") } else { ("nginx", 8040, "off") };
        let tls = port + 1;
        let hosts = list_hosts().join(" ");
        let upstream = &testbed.upstream;
        let config = format!(
            "daemon off;
user root;
worker_processes auto;
pid {port}.pid;
error_log stderr;
events {{ worker_connections 9000; }}
http {{
  access_log {log};
  keepalive_requests 1000000000;
  ssl_certificate chain.pem;
  ssl_certificate_key key.pem;
  ssl_protocols TLSv1.3;
  upstream web {{ server {upstream}; keepalive 512; keepalive_requests 1000000000; }}
  proxy_http_version 1.1;
  proxy_set_header Connection \"\";
  proxy_set_header Host $http_host;
  proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
  proxy_set_header X-Forwarded-Proto $scheme;
  proxy_set_header X-Request-Id $request_id;
  server {{
    listen 127.0.0.1:{port};
    listen 127.0.0.1:{tls} ssl http2;
    server_name {hosts};
    location / {{ proxy_pass http://web; }}
  }}
}}
"
        );
        Self::start((name, logs, port), &["nginx", "-p", ".", "-c"], &config, testbed)
    }

    pub(super) fn caddy(testbed: &ProxyTestbed) -> Result<Self> {
        let hosts = list_hosts().join(":8050, http://");
        let upstream = &testbed.upstream;
        let config = format!(
            "{{
  admin off
  auto_https off
}}
http://{hosts}:8050 {{
  reverse_proxy {upstream}
}}
https://{SECURE}:8051 {{
  tls chain.pem key.pem
  reverse_proxy {upstream}
}}
"
        );
        Self::start(
            ("Caddy", false, 8050),
            &["caddy", "run", "--adapter", "caddyfile", "--config"],
            &config,
            testbed,
        )
    }

    fn start(
        (name, logs, port): (&'static str, bool, u16),
        words: &[&str],
        config: &str,
        testbed: &ProxyTestbed,
    ) -> Result<Self> {
        let directory = testbed.directory.clone();
        let file = directory.join(format!("{port}.conf"));
        let mut command = Command::new(words[0]);
        write(&file, config)?;
        command.args(&words[1..]).arg(&file).current_dir(&directory);
        command.envs(["HOME", "XDG_DATA_HOME", "XDG_CONFIG_HOME"].map(|name| (name, &directory)));
        let process = Process::start(&mut command, &file.with_extension("log"))?;
        Self { name, logs, port, pid: process.pid(), directory, process: Some(process) }
            .wait_until_ready()
    }

    fn wait_until_ready(self) -> Result<Self> {
        until(Timeout::NORMAL, &format!("{} to respond", self.name), || {
            let mut curl = Command::new("curl");
            curl.args([
                "-sSfk",
                "--noproxy",
                "*",
                "--connect-to",
                "::127.0.0.1:",
                &self.secure_url(),
            ]);
            curl.text().map_err(|error| {
                format!("{error} {:?}", self.process.as_ref().map(|process| process.tail(5)))
            })
        })?;
        Ok(self)
    }

    pub(super) fn secure_url(&self) -> String {
        format!("https://{SECURE}:{}/small", self.port + 1)
    }

    pub(super) fn has_layer4_port(&self) -> bool {
        matches!(self.name, "JACO" | "HAProxy")
    }
}
