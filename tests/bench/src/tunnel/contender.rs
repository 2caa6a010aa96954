//! The compared tunnels: WireGuard in user space.

use std::{
    io::Write as _,
    path::PathBuf,
    process::{Child, Stdio},
};

use jaco_harness::{HarnessError, Result, Timeout, run, until};

use super::cable::{Cable, FAR, FAR_ON_CABLE, MTU, inside, start};

/// A tunnel between the two ends of a cable.
pub trait Tunnel {
    /// Returns the name for the table.
    fn name(&self) -> &'static str;

    /// Connects the ends, with the addresses 10.243.0.1 and 10.243.0.2.
    ///
    /// # Errors
    /// Fails if the tunnel cannot be started.
    fn up(&mut self, cable: &Cable) -> Result<()>;

    /// Removes the tunnel.
    ///
    /// # Errors
    /// Fails if something cannot be removed.
    fn down(&mut self, cable: &Cable) -> Result<()>;
}

/// The mesh device of `jaco-net`, in one process at each end.
#[derive(Debug)]
pub struct JacoMesh {
    program: PathBuf,
    ends: Vec<Child>,
}

impl JacoMesh {
    /// Creates a tunnel that runs the program `mesh-node`.
    #[must_use]
    pub fn new(program: PathBuf) -> Self {
        Self { program, ends: Vec::new() }
    }
}

impl Tunnel for JacoMesh {
    fn name(&self) -> &'static str {
        "JACO"
    }

    fn up(&mut self, cable: &Cable) -> Result<()> {
        let program = self.program.to_string_lossy();
        let [near, far] = cable.ends();
        let endpoint = format!("{FAR_ON_CABLE}:51820");
        self.ends.push(start(&mut inside(far, &[&program, "2", "1", MTU]))?);
        self.ends.push(start(&mut inside(near, &[&program, "1", "2", MTU, &endpoint]))?);
        Ok(())
    }

    fn down(&mut self, _: &Cable) -> Result<()> {
        for mut end in self.ends.drain(..) {
            // The program ends when its standard input ends.
            drop(end.stdin.take());
            let _ = end.wait();
        }
        Ok(())
    }
}

/// wireguard-go with its usual options.
#[derive(Debug, Default)]
pub struct WireguardGo {
    ends: Vec<Child>,
}

impl Tunnel for WireguardGo {
    fn name(&self) -> &'static str {
        "wireguard-go"
    }

    fn up(&mut self, cable: &Cable) -> Result<()> {
        let keys: Vec<String> = (0..2).map(|_| run("wg", &["genkey"])).collect::<Result<_>>()?;
        let public: Vec<String> =
            keys.iter().map(|key| run_with_input(&["wg", "pubkey"], key)).collect::<Result<_>>()?;
        for (end, namespace) in cable.ends().into_iter().enumerate() {
            let name = interface(end);
            self.ends.push(start(&mut inside(namespace, &["wireguard-go", "-f", &name]))?);
            // Its control socket is a file, and network namespaces do not separate files.
            until(Timeout::SHORT, "wireguard-go", || {
                run("wg", &["show", &name]).map(drop).map_err(|error| error.to_string())
            })?;
            let other = 1 - end;
            let allowed = format!("10.243.0.{}/32", other + 1);
            let public = public[other].trim();
            let endpoint = format!("{FAR_ON_CABLE}:51820");
            let own = ["wg", "set", &name, "private-key", "/dev/stdin", "listen-port", "51820"];
            let peer = ["peer", public, "persistent-keepalive", "25", "allowed-ips", &allowed];
            let known = if end == 0 { &["endpoint", &endpoint][..] } else { &[] };
            run_with_input(&[&own[..], &peer, known].concat(), &keys[end])?;
            let address = format!("10.243.0.{}/32", end + 1);
            run("ip", &["-n", namespace, "addr", "add", &address, "dev", &name])?;
            run("ip", &["-n", namespace, "link", "set", &name, "mtu", MTU, "up"])?;
            run("ip", &["-n", namespace, "route", "add", &allowed, "dev", &name])?;
        }
        debug_assert!(FAR.ends_with(".2"), "the far end is the second");
        Ok(())
    }

    fn down(&mut self, cable: &Cable) -> Result<()> {
        for (end, namespace) in cable.ends().into_iter().enumerate().take(self.ends.len()) {
            // The process ends when its interface is removed.
            run("ip", &["-n", namespace, "link", "del", &interface(end)])?;
        }
        for mut end in self.ends.drain(..) {
            let _ = end.kill();
            let _ = end.wait();
        }
        Ok(())
    }
}

fn interface(end: usize) -> String {
    format!("jbench{end}")
}

/// Runs a command with this standard input and returns its output.
fn run_with_input(command: &[&str], input: &str) -> Result<String> {
    let mut program = std::process::Command::new(command[0]);
    program.args(&command[1..]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let failed = |source| HarnessError::Start { program: command.join(" "), source };
    let mut child = program.spawn().map_err(failed)?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(input.as_bytes()).map_err(failed)?;
    }
    let output = child.wait_with_output().map_err(failed)?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(HarnessError::Command {
        line: command.join(" "),
        status: output.status.to_string(),
        output: String::from_utf8_lossy(&output.stdout).into_owned(),
    })
}
