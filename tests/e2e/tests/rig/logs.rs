//! Tests the limit for the logs of containers, and a damaged log.

use std::{fs::OpenOptions, io::Write as _, os::unix::net::UnixDatagram};

use jaco_e2e::{Bench, Outcome};
use jaco_harness::{NodeOptions, Timeout, until};

use crate::stacks::{QUIET, named, shell};

/// Writes 3000 lines, which take about 250 KB in the files of the engine.
const WRITE: &str = "i=0; while [ $$i -lt 3000 ]; do i=$$((i+1)); echo line $$i; done";

pub(crate) fn logs_are_limited_if_their_driver_can_do_it(bench: &mut Bench) -> Outcome {
    let config = "container_log_limit: 96k\n".to_owned();
    bench.prepare(&NodeOptions { config, ..NodeOptions::default() })?;
    bench.form()?;
    let writer = shell(&format!("{WRITE}; {QUIET}"), "");
    let stack = bench.stack(&named("writer"), &writer)?;
    bench.cli().run(&["apply", &stack.manifest(), "--wait=60s"])?;
    let kept = until(Timeout::NORMAL, "the last line", || {
        let read = bench.cli().run(&["logs", "writer/app"]).map_err(|error| error.to_string())?;
        let count = read.stdout.lines().count();
        if read.stdout.contains("line 3000") { Ok(count) } else { Err(format!("{count} lines")) }
    })?;
    // Each of the three files has about 400 lines.
    assert!((600..1500).contains(&kept), "{kept} lines are kept");

    // An engine refuses containers with options that their log driver does not have.
    let path = bench.host().directory().join("syslog.sock");
    let _syslog = UnixDatagram::bind(&path)?;
    let flags =
        format!("--log-driver syslog --log-opt syslog-address=unixgram://{}", path.display());
    bench.host_mut().stop_engine()?;
    bench.host_mut().start_engine_with(&flags)?;
    bench.host().wait_for_engine()?;
    let stack = bench.stack(&named("quiet"), &shell(QUIET, ""))?;
    bench.cli().run(&["apply", &stack.manifest(), "--wait=60s"])?;
    let quiet = ["inspect", "--format", "{{.HostConfig.LogConfig.Type}}", "jaco.quiet.app.1"];
    assert_eq!(bench.engine().docker(&quiet)?, "syslog");
    Ok(())
}

pub(crate) fn the_lines_after_a_damaged_place_are_shown(bench: &mut Bench) -> Outcome {
    bench.cluster()?;
    let stack = bench.stack(&named("writer"), &shell(&format!("echo before; {QUIET}"), ""))?;
    let cli = bench.cli();
    cli.run(&["apply", &stack.manifest(), "--wait=60s"])?;

    // A power failure leaves zeros where the file has grown.
    let path =
        bench.engine().docker(&["inspect", "--format", "{{.LogPath}}", "jaco.writer.app.1"])?;
    OpenOptions::new().append(true).open(path)?.write_all(&[0; 300])?;
    cli.run(&["exec", "writer/app", "--", "sh", "-c", "seq 3 >/proc/1/fd/1"])?;

    until(Timeout::NORMAL, "the last line", || {
        let logs = cli.run(&["logs", "writer/app"]).map_err(|error| error.to_string())?;
        let all = format!("{}{}", logs.stdout, logs.stderr);
        let is_whole = ["before", "is damaged", " 3\n"].iter().all(|part| all.contains(part));
        is_whole.then_some(()).ok_or(all)
    })?;
    Ok(())
}
