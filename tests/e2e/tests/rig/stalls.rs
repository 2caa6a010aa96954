//! Tests a daemon whose log or service manager has stopped reading.

use std::{
    fs::{self, File},
    io::Write as _,
    os::unix::net::UnixDatagram,
};

use jaco_e2e::{Bench, Outcome};
use jaco_harness::{NodeOptions, Timeout};
use rustix::fs::{CWD, Mode, OFlags, mkfifoat, open};

use crate::stacks::{QUIET, named, shell};

pub(crate) fn a_node_works_while_its_log_is_stalled(bench: &mut Bench) -> Outcome {
    let node = bench.prepare(&NodeOptions::default())?;
    let log = node.log();
    mkfifoat(CWD, &log, Mode::RUSR | Mode::WUSR)?;
    let mut pipe =
        File::from(open(&log, OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?);
    while pipe.write_all(b"\n").is_ok() {}

    let spawned = node.spawn();
    // Otherwise the report of a failure would read the pipe forever.
    fs::remove_file(&log)?;
    spawned?;

    deploy_and_stop(bench)
}

pub(crate) fn a_node_works_while_systemd_is_stalled(bench: &mut Bench) -> Outcome {
    let node = bench.prepare(&NodeOptions::default())?;
    let path = node.directory().join("full.sock");
    let _manager = UnixDatagram::bind(&path)?;
    // A single sender's own buffer may fill up before the manager's queue does.
    let notify = || {
        let sender = UnixDatagram::unbound()?;
        sender.set_nonblocking(true)?;
        sender.send_to(b"READY=1", &path)
    };
    while notify().is_ok() {}

    node.environment.push(("NOTIFY_SOCKET", path.display().to_string()));
    node.spawn()?;

    deploy_and_stop(bench)
}

fn deploy_and_stop(bench: &mut Bench) -> Outcome {
    bench.node().wait_for(Timeout::NORMAL, "an answer", &["cluster", "status"], |_| true)?;
    bench.cli().run(&["cluster", "init"])?;
    let stack = bench.stack(&named("stalled"), &shell(QUIET, ""))?;
    bench.cli().run(&["apply", &stack.manifest(), "--wait=60s"])?;
    assert_eq!(bench.containers("app")?.len(), 1);

    bench.node_mut().stop()?;
    Ok(())
}
