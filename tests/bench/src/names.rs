//! Compares name servers: JACO's responder and dnsmasq. Each is one process with the same names and gets
//! the same queries.

use std::{
    fmt::Write as _,
    fs,
    net::{IpAddr, SocketAddr},
    path::Path,
    process::Command,
};

use jaco_harness::{HarnessError, Process, Result, Run as _, Timeout, until};

const SERVICES: u32 = 200;
const REPLICAS: u32 = 3;
const SECONDS: &str = "5";

/// A running name server.
#[derive(Debug)]
pub struct NameServer {
    name: &'static str,
    address: SocketAddr,
    _process: Process,
}

/// The results of a DNS client.
#[derive(Debug, Clone, Copy)]
pub struct QueryRate {
    /// Responses per second.
    pub per_second: f64,
    /// Average latency in milliseconds.
    pub milliseconds: f64,
    /// Queries without a response.
    pub lost: u64,
}

fn write(path: &Path, text: &str) -> Result<()> {
    let failed = |source| HarnessError::File { operation: "write", path: path.to_owned(), source };
    fs::write(path, text).map_err(failed)
}

impl NameServer {
    /// Starts JACO's responder from the program `responder`.
    ///
    /// # Errors
    /// Fails if the server does not start or does not respond.
    pub fn jaco(program: &Path, directory: &Path) -> Result<Self> {
        let address = SocketAddr::from(([127, 53, 0, 1], 5353));
        let mut command = Command::new(program);
        let numbers = [SERVICES.to_string(), REPLICAS.to_string()];
        command.arg(address.to_string()).args(numbers);
        Self::start("JACO", address, &mut command, directory)
    }

    /// Starts dnsmasq. It reads the names from a hosts file and forwards nothing.
    ///
    /// # Errors
    /// Fails if the server does not start or does not respond.
    pub fn dnsmasq(directory: &Path) -> Result<Self> {
        let address = SocketAddr::from(([127, 53, 0, 2], 5353));
        let mut hosts = String::new();
        for number in 0..SERVICES {
            for index in 0..REPLICAS {
                let [_, b, c, d] = (number * REPLICAS + index).to_be_bytes();
                let ip = IpAddr::from([10, b, c, d]);
                let _ = writeln!(hosts, "{ip} service-{number}.shop.jaco.internal");
            }
        }
        let file = directory.join("hosts");
        write(&file, &hosts)?;
        let mut command = Command::new("dnsmasq");
        command.args([
            "--keep-in-foreground",
            "--conf-file=/dev/null",
            "--no-resolv",
            "--no-hosts",
        ]);
        command.args([
            "--bind-interfaces",
            "--local=/jaco.internal/",
            "--local-ttl=1",
            "--pid-file=",
        ]);
        command.args(["--user=root", "--log-facility=-"]);
        command.arg(format!("--addn-hosts={}", file.display()));
        command.arg(format!("--listen-address={}", address.ip()));
        command.arg(format!("--port={}", address.port()));
        Self::start("dnsmasq", address, &mut command, directory)
    }

    fn start(
        name: &'static str,
        address: SocketAddr,
        command: &mut Command,
        directory: &Path,
    ) -> Result<Self> {
        let log = directory.join(format!("{name}.log"));
        let process = Process::start(command, &log)?;
        let server = Self { name, address, _process: process };
        let one = directory.join("one");
        write(&one, "service-0.shop.jaco.internal A\n")?;
        until(Timeout::SHORT, &format!("{name} to answer"), || {
            match server.ask(&one, &["-n", "1", "-t", "1"]) {
                Ok(QueryRate { lost: 0, .. }) => Ok(()),
                Ok(rate) => Err(format!("{rate:?}")),
                Err(error) => Err(error.to_string()),
            }
        })?;
        Ok(server)
    }

    /// Returns the name for the table.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Queries all names for five seconds with up to 100 queries at the same time. One in eight names does not exist.
    ///
    /// # Errors
    /// Fails if the client `dnsperf` cannot run.
    pub fn measure(&self, directory: &Path) -> Result<QueryRate> {
        let mut questions = String::new();
        for number in 0..SERVICES {
            let service = if number % 8 == 7 { "none" } else { "service" };
            let kind = if number % 8 == 3 { "AAAA" } else { "A" };
            let _ = writeln!(questions, "{service}-{number}.shop.jaco.internal {kind}");
        }
        let file = directory.join("questions");
        write(&file, &questions)?;
        self.ask(&file, &["-l", SECONDS, "-c", "4", "-q", "100"])
    }

    fn ask(&self, questions: &Path, how: &[&str]) -> Result<QueryRate> {
        let ip = self.address.ip().to_string();
        let port = self.address.port().to_string();
        let mut dnsperf = Command::new("dnsperf");
        dnsperf.args(["-s", &ip, "-p", &port]).args(how).arg("-d").arg(questions);
        Ok(parse_rate(&dnsperf.text()?).unwrap_or(QueryRate {
            per_second: 0.0,
            milliseconds: 0.0,
            lost: 1,
        }))
    }
}

/// Parses the output of dnsperf.
fn parse_rate(printed: &str) -> Option<QueryRate> {
    let value = |label: &str| {
        let line = printed.lines().find_map(|line| line.trim().strip_prefix(label))?;
        line.split_whitespace().next()
    };
    Some(QueryRate {
        per_second: value("Queries per second:")?.parse().ok()?,
        milliseconds: value("Average Latency (s):")?.parse::<f64>().ok()? * 1000.0,
        lost: value("Queries lost:")?.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_dnsperf_prints_is_read() {
        let printed = "Statistics:\n\n  Queries sent:         20\n  Queries completed:    19 (95.00%)\n  \
                       Queries lost:         1 (5.00%)\n\n  Queries per second:   5432.1\n\n  \
                       Average Latency (s):  0.000250 (min 0.0001, max 0.001)\n";
        let read = parse_rate(printed).unwrap();
        assert_eq!((read.per_second, read.milliseconds, read.lost), (5432.1, 0.25, 1));
        assert!(parse_rate("nothing").is_none());
    }
}
