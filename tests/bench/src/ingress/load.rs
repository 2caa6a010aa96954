//! Sends load to a proxy and measures the cost.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    process::Command,
};

use jaco_harness::{HarnessError, Result, Run as _};
use rustix::net::{self, AddressFamily, SocketType};

use super::{BIG, DOMAIN, Gateway, ROUTES, failed, usage, write};

/// The script for wrk. It sends requests to all hosts in turn.
const SCRIPT: &str = "\
local requests, at = {}, 0
function init(args)
  local headers = {}
  for n = 0, tonumber(args[1]) - 1 do
    headers['Host'] = 'site-' .. n .. '.' .. args[2]
    requests[n] = wrk.format('GET', wrk.path, headers)
  end
end
function request()
  at = (at + 1) % (#requests + 1)
  return requests[at]
end
";

/// The names of events in `perf`.
const SYSTEM_CALLS: &str = "raw_syscalls:sys_enter";
const CONTEXT_SWITCHES: &str = "context-switches";

/// The averages for one request.
pub(super) struct KernelEvents {
    pub(super) system_calls: f64,
    pub(super) context_switches: f64,
}

impl KernelEvents {
    /// Returns whether `perf` can count them. Some kernels have no tracepoints.
    pub(super) fn are_countable() -> bool {
        Command::new("perf").args(["stat", "-e", SYSTEM_CALLS, "true"]).text().is_ok()
    }
}

/// Results are requests or MiB per second of the proxy's processor time.
impl Gateway {
    /// Sends HTTP/1.1 requests without TLS over 64 open connections for a second.
    pub(super) fn http1(&self) -> Result<f64> {
        self.measure_per_cpu_second(&mut self.prepare_wrk()?, requests_of_wrk)
    }

    /// Sends the same requests, and counts what each of them costs in the kernel.
    pub(super) fn count_kernel_events(&self) -> Result<KernelEvents> {
        let wrk = self.prepare_wrk()?;
        let counts = self.directory.join("perf.csv");
        let processes = usage::list_processes(self.pid).join(",");

        let mut perf = Command::new("perf");
        perf.args(["stat", "-x,", "-e", SYSTEM_CALLS, "-e", CONTEXT_SWITCHES, "-p", &processes]);
        perf.arg("-o").arg(&counts).arg("--").arg(wrk.get_program()).args(wrk.get_args());
        let printed = perf.text()?;
        let counts = fs::read_to_string(&counts).map_err(failed("read", &counts))?;

        let parse = || {
            let requests = requests_of_wrk(&printed)? as f64;
            Some(KernelEvents {
                system_calls: find_count(&counts, SYSTEM_CALLS)? / requests,
                context_switches: find_count(&counts, CONTEXT_SWITCHES)? / requests,
            })
        };
        parse().ok_or_else(|| HarnessError::Command {
            line: format!("{perf:?}"),
            status: "a request has failed, or an event was not counted".to_owned(),
            output: format!("{printed}{counts}"),
        })
    }

    fn prepare_wrk(&self) -> Result<Command> {
        let script = self.directory.join("requests.lua");
        write(&script, SCRIPT)?;
        let mut wrk = Command::new("wrk");
        wrk.args(["-t1", "-c64", "-d1s", "-s"]).arg(&script);
        wrk.arg(format!("http://127.0.0.1:{}/small", self.port));
        wrk.args(["--", &ROUTES.to_string(), DOMAIN]);
        Ok(wrk)
    }

    /// Sends requests over TLS, each with its own handshake.
    pub(super) fn handshakes(&self) -> Result<f64> {
        let mut h2load = Command::new("h2load");
        h2load.args(["--h1", "-t", "1", "-c", "32", "-n", "1500"]);
        h2load.args(["-H", "Connection: close"]);
        self.over_tls(&mut h2load)
    }

    /// Sends HTTP/2 requests over TLS for a second: 16 connections with 16 streams each.
    pub(super) fn http2(&self) -> Result<f64> {
        let mut h2load = Command::new("h2load");
        h2load.args(["-t", "1", "-c", "16", "-m", "16", "-D", "1"]);
        self.over_tls(&mut h2load)
    }

    fn over_tls(&self, h2load: &mut Command) -> Result<f64> {
        h2load.arg("--connect-to=127.0.0.1");
        h2load.arg(self.secure_url());
        self.measure_per_cpu_second(h2load, requests_of_h2load)
    }

    /// Returns the median response time in microseconds, at 4,000 requests in one second.
    pub(super) fn latency(&self) -> Result<f64> {
        let log = self.directory.join("latency");
        let _ = fs::remove_file(&log);
        let mut h2load = Command::new("h2load");
        h2load
            .args(["--h1", "-c8", "-n4000", "--rps=500", "--connect-to=127.0.0.1", "--log-file"])
            .arg(&log);
        h2load.arg(format!("http://site-1.{DOMAIN}:{}/small", self.port)).text()?;
        let text = fs::read_to_string(&log).map_err(failed("read", &log))?;
        let times: Vec<f64> =
            text.lines().filter_map(|line| line.split('\t').nth(2)?.parse().ok()).collect();
        Ok(crate::median(&times))
    }

    /// Opens connections, sends one request on each, and returns the MiB that they add while they are idle.
    pub(super) fn idle(&self, connections: usize) -> Result<f64> {
        let before = usage::memory(self.pid);
        let request = format!("GET /small HTTP/1.1\r\nHost: site-0.{DOMAIN}\r\n\r\n");
        let open = |number: usize| -> std::io::Result<TcpStream> {
            // JACO limits the connections of one address.
            let socket = net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
            net::bind(&socket, &SocketAddr::from(([127, 1, number.to_le_bytes()[0], 1], 0)))?;
            net::connect(&socket, &SocketAddr::from(([127, 0, 0, 1], self.port)))?;
            let mut stream = TcpStream::from(socket);
            stream.write_all(request.as_bytes())?;
            let mut answer = Vec::new();
            while !answer.ends_with(b"answer\n") {
                let mut part = [0; 1024];
                match stream.read(&mut part)? {
                    0 => return Err(std::io::ErrorKind::UnexpectedEof.into()),
                    length => answer.extend_from_slice(&part[..length]),
                }
            }
            Ok(stream)
        };
        let opened: std::io::Result<Vec<TcpStream>> = (0..connections).map(open).collect();
        let held = opened.map_err(|source| HarnessError::Start {
            program: format!("a connection to {}", self.name),
            source,
        })?;
        let with = usage::memory(self.pid);
        drop(held);
        Ok(with.saturating_sub(before) as f64 / 1024.0)
    }

    /// Downloads a GiB through the layer 4 port, over four connections at the same time.
    pub(super) fn layer4(&self) -> Result<f64> {
        let url = format!("http://127.0.0.1:{}/big", self.port + 2);
        let mut curl = Command::new("curl");
        curl.args(["-sSf", "-Z", "--parallel-immediate"]);
        for _ in 0..4 {
            curl.args(["-o", "/dev/null", &url]);
        }
        self.measure_per_cpu_second(&mut curl, |_| Some((4 * BIG) >> 20))
    }

    /// Runs a command and divides its number of results by the processor time that the proxy used.
    fn measure_per_cpu_second(
        &self,
        command: &mut Command,
        done: impl Fn(&str) -> Option<u64>,
    ) -> Result<f64> {
        let before = usage::read_cpu_time(self.pid);
        let printed = command.text()?;
        let used = usage::read_cpu_time(self.pid).saturating_sub(before);
        let done = done(&printed).ok_or_else(|| HarnessError::Command {
            line: format!("{command:?}"),
            status: "not everything was answered well".to_owned(),
            output: printed.clone(),
        })?;
        Ok(done as f64 / used.as_secs_f64())
    }
}

/// Finds the count of an event in the output of `perf stat -x,`.
fn find_count(printed: &str, event: &str) -> Option<f64> {
    let line = printed.lines().find(|line| line.split(',').nth(2) == Some(event))?;
    line.split(',').next()?.parse().ok()
}

/// Parses the number of requests from the output of wrk. Returns `None` if some failed.
fn requests_of_wrk(printed: &str) -> Option<u64> {
    let bad = ["Non-2xx", "Socket errors"].iter().any(|word| printed.contains(word));
    let line = printed.lines().find(|line| line.contains(" requests in "))?;
    (!bad).then(|| line.split_whitespace().next()?.parse().ok()).flatten()
}

/// Parses the number of requests from the output of h2load. Returns `None` if some failed.
fn requests_of_h2load(printed: &str) -> Option<u64> {
    let line = printed.lines().find_map(|line| line.strip_prefix("requests: "))?;
    let count = |what: &str| -> Option<u64> {
        line.split(", ").find_map(|part| part.strip_suffix(what)?.trim().parse().ok())
    };
    (count("failed")? == 0 && count("errored")? == 0).then(|| count("succeeded")).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_clients_print_is_read() {
        let wrk = "  2 threads and 4 connections\n  12345 requests in 3.00s, 1.00MB read\n";
        assert_eq!(requests_of_wrk(wrk), Some(12_345));
        assert_eq!(requests_of_wrk(&format!("{wrk}  Non-2xx or 3xx responses: 3\n")), None);
        let h2load = "requests: 70 total, 70 started, 70 done, 70 succeeded, 0 failed, 0 errored, \
                      0 timeout\n";
        assert_eq!(requests_of_h2load(h2load), Some(70));
        assert_eq!(requests_of_h2load(&h2load.replace("0 failed", "1 failed")), None);
        assert_eq!(requests_of_h2load("nothing"), None);

        let perf = "# started\n\n29,,raw_syscalls:sys_enter,5,100.00,,\n\
                    <not counted>,,context-switches,0,100.00,,\n";
        assert_eq!(find_count(perf, SYSTEM_CALLS), Some(29.0));
        assert_eq!(find_count(perf, CONTEXT_SWITCHES), None);
    }
}
