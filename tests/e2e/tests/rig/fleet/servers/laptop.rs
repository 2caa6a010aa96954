//! A laptop with an SSH key and a package, and three servers without JACO.

use std::{fs, path::PathBuf, process::Command};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Cli, Run as _};

const PREPARE: &str = include_str!("laptop.sh");

pub(super) struct Laptop {
    pub(super) cli: Cli,
    pub(super) home: PathBuf,
}

impl Laptop {
    /// Starts the servers `one`, `two` and `three`, each after its script.
    pub(super) fn with_servers(fleet: &mut Fleet, scripts: [&str; 3]) -> Outcome<Self> {
        let home = fleet.scratch()?.join("laptop");
        let binaries = fleet.cluster().binaries().clone();
        fs::create_dir_all(&home)?;
        let repository = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
        Command::new("sh")
            .args(["-ec", PREPARE, "sh", repository])
            .args([&binaries.jaco, &binaries.jacod])
            .current_dir(&home)
            .text()?;
        let mut config = String::new();
        for (n, name) in ["one", "two", "three"].into_iter().enumerate() {
            let host = fleet.cluster_mut().rig_mut().host_mut(n);
            host.start_server(name, &home.join("key.pub"), &home.with_file_name(name))?;
            host.run_on_server(scripts[n])?;
            host.start_engine()?;
            host.wait_for_engine()?;
            config += &format!("Host {name}\nHostName {}\n", host.address());
        }
        fs::write(home.join("config"), config)?;
        Ok(Self { cli: Cli::with_contexts(home.join("jaco"), home.clone()), home })
    }

    /// Runs a line of the shell, and returns its output and whether it has succeeded.
    pub(super) fn try_run(&self, line: &str) -> Outcome<(String, bool)> {
        let output = self.cli.with_binary("sh").try_run(&["-c", &format!("exec 2>&1; {line}")])?;
        Ok((output.stdout, output.code == 0))
    }

    pub(super) fn run(&self, line: &str) -> Outcome<String> {
        let (output, is_ok) = self.try_run(line)?;
        if is_ok { Ok(output) } else { Err(format!("{line}: {output}").into()) }
    }

    pub(super) fn assert_refused(&self, line: &str, expected: &str) -> Outcome {
        let (output, is_ok) = self.try_run(line)?;
        assert!(
            !is_ok && output.contains(expected) && output.contains("hint: "),
            "{line}: {output}"
        );
        Ok(())
    }
}
