//! Runs a certificate authority for the rig: the ACME server Pebble, its name server, and a balancer in
//! front of the hosts, so that each validation request reaches another host.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    HarnessError, Host, Process, Result, Rig, Timeout,
    balancer::Balancer,
    identity::ServerIdentity,
    pebble::{PEBBLE, Pebble, PebbleOptions},
    until,
};

const NAMED: &str = "/usr/sbin/named";
/// The ports of the server, and those of the second server for dry runs.
const PORTS: [u16; 2] = [14000, 15000];
const DRY_PORTS: [u16; 2] = [14001, 15001];
const DNS: u16 = 5353;
const HTTP: u16 = 5002;
const HTTPS: u16 = 5001;
const TSIG: &str = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";

/// The behaviour of the authority.
#[derive(Debug, Clone)]
pub struct AuthorityOptions {
    /// The validity of certificates in seconds.
    pub life: u32,
    /// The maximum delay in seconds before it validates a domain.
    pub sleep: u32,
    /// The percentage of requests that it rejects with a bad nonce.
    pub rejected_nonces: u32,
}

impl Default for AuthorityOptions {
    fn default() -> Self {
        Self { life: 90 * 24 * 3600, sleep: 1, rejected_nonces: 15 }
    }
}

/// An ACME server that validates domains on the hosts. Dropping it ends its programs.
#[derive(Debug)]
pub struct Authority {
    directory: PathBuf,
    at: Ipv4Addr,
    options: AuthorityOptions,
    identity: ServerIdentity,
    pebble: Pebble,
    /// Kept only to end the process when dropped.
    _named: Process,
    http: Balancer,
    https: Balancer,
}

impl Authority {
    /// Changes the zone `example` with commands of `nsupdate`.
    ///
    /// # Errors
    /// Fails if the name server refuses them.
    pub fn update_zone(&self, commands: &str) -> Result<()> {
        let file = self.directory.join("update");
        let server = self.at;
        let script = format!(
            "server {server}\nzone example\nkey hmac-sha256:update-key {TSIG}\n{commands}\nsend\n"
        );
        write(&file, &script)?;

        crate::run("nsupdate", &[file])?;
        Ok(())
    }

    /// Returns true if the programs are installed.
    #[must_use]
    pub fn is_installed() -> bool {
        [PEBBLE, NAMED].iter().all(|program| Path::new(program).exists())
    }

    /// Starts the authority on the switch of a rig. All names below `example` lead to the hosts.
    ///
    /// # Errors
    /// A file cannot be written, a port is taken, or a program does not start.
    pub fn start(rig: &Rig, directory: &Path, options: &AuthorityOptions) -> Result<Self> {
        fs::create_dir_all(directory).map_err(HarnessError::file("create", directory))?;
        let at = rig.gateway();
        let hosts: Vec<_> = rig.hosts().iter().map(Host::address).collect();
        let balancer = |listen, port| {
            Balancer::start(SocketAddr::new(at.into(), listen), hosts.clone(), port)
                .map_err(HarnessError::file("listen for", directory))
        };
        let http = balancer(HTTP, 80)?;
        let https = balancer(HTTPS, 443)?;
        let named = names(directory, at)?;
        let identity = ServerIdentity::make(directory, at)?;
        let pebble = pebble(&directory.join("pebble"), at, PORTS, &identity, options)?;
        let directory = directory.to_owned();
        let options = options.clone();
        Ok(Self { directory, at, options, identity, pebble, _named: named, http, https })
    }

    /// Starts a second server that validates the same names and has the same root certificate.
    ///
    /// # Errors
    /// A file cannot be written, a port is taken, or the program does not start.
    pub fn start_dry_run_server(&self) -> Result<Pebble> {
        let home = self.directory.join("dry-runs");
        pebble(&home, self.at, DRY_PORTS, &self.identity, &self.options)
    }

    /// Returns the ACME server.
    pub fn server(&mut self) -> &mut Pebble {
        &mut self.pebble
    }

    /// Returns the lines of jacod.yaml with which a node uses this authority.
    #[must_use]
    pub fn config(&self) -> String {
        format!(
            "acme_ca: {}\nacme_ca_bundle: {}\nacme_email: ops@example.com\n",
            self.pebble.url(),
            self.identity.root.display()
        )
    }

    /// Returns the line of jacod.yaml with which a node publishes records on the name server.
    #[must_use]
    pub fn dns_config(&self) -> String {
        let at = self.at;
        let key_file = self.directory.join("tsig");
        format!(
            "acme_dns: {{server: '{at}:{DNS}', resolvers: ['{at}'], zones: [example], \
             key: {{name: update-key, file: {}}}}}\n",
            key_file.display()
        )
    }

    /// Returns the root of the issued certificates as PEM. It changes with each start of the server.
    ///
    /// # Errors
    /// The server does not answer.
    pub fn root(&self) -> Result<String> {
        self.pebble.issuer()
    }

    /// Returns the number of issued certificates.
    #[must_use]
    pub fn certificates(&self) -> usize {
        self.pebble.certificates()
    }

    /// Returns the number of orders.
    #[must_use]
    pub fn orders(&self) -> usize {
        self.pebble.orders()
    }

    /// Returns the number of registered accounts.
    #[must_use]
    pub fn accounts(&self) -> usize {
        self.pebble.accounts()
    }

    /// Returns the number of connections that the balancer has sent to each host, on both ports.
    #[must_use]
    pub fn validation_connections(&self) -> Vec<usize> {
        let http = self.http.served();
        let https = self.https.served();
        http.iter().zip(https).map(|(a, b)| a + b).collect()
    }

    /// Makes the server stop answering without closing connections, or continue.
    pub fn hang(&mut self, hangs: bool) {
        self.pebble.hang(hangs);
    }

    /// Returns the last lines of the log.
    #[must_use]
    pub fn report(&self) -> String {
        self.pebble.report()
    }
}

fn write(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text).map_err(HarnessError::file("write", path))
}

/// Starts the name server for `example`, which accepts updates.
fn names(directory: &Path, at: Ipv4Addr) -> Result<Process> {
    let home = directory.join("names");
    fs::create_dir_all(&home).map_err(HarnessError::file("create", &home))?;
    let place = home.display();
    let config = format!(
        r#"options {{ directory "{place}";
    listen-on port {DNS} {{ {at}; }}; listen-on port 53 {{ {at}; }}; listen-on-v6 {{ none; }};
    recursion no; dnssec-validation no;
    pid-file "{place}/pid"; session-keyfile "{place}/session.key"; lock-file none; }};
controls {{ }};
key "update-key" {{ algorithm hmac-sha256; secret "{TSIG}"; }};
zone "example" {{ type primary; file "zone"; allow-update {{ key "update-key"; }}; }};
"#
    );
    write(&home.join("named.conf"), &config)?;
    let zone = format!(
        "$TTL 1\n@ SOA ns.example. ops.example. 1 60 60 600 1\n@ NS ns.example.\nns A {at}\n\
         * A {at}\n*.deep A {at}\n"
    );
    write(&home.join("zone"), &zone)?;
    write(&directory.join("tsig"), TSIG)?;
    let mut command = Command::new(NAMED);
    command.args(["-g", "-n", "1", "-c"]).arg(home.join("named.conf"));
    let named = Process::start(&mut command, &home.join("log"))?;

    // It opens its ports before it has loaded the key and the zone, and rejects updates until then.
    until(Timeout::NORMAL, "the name server to load its zone", || {
        let log = named.tail(20);
        if log.lines().any(|line| line.ends_with(" running")) { Ok(()) } else { Err(log) }
    })?;
    Ok(named)
}

fn pebble(
    home: &Path,
    at: Ipv4Addr,
    ports: [u16; 2],
    identity: &ServerIdentity,
    options: &AuthorityOptions,
) -> Result<Pebble> {
    let names = SocketAddr::new(at.into(), DNS);
    let setup = PebbleOptions { home, at, ports, names, validation_ports: [HTTP, HTTPS] };
    Pebble::start(&setup, identity, options)
}
