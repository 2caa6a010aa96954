//! Collects what is needed to tell why requests have failed, while the logs still show it.

use std::{
    fmt::Write as _,
    fs,
    time::{Duration, Instant, SystemTime},
};

use jaco_e2e::{Fleet, Outcome};

/// The parts of the log lines that concern requests: drains, leases, ejections and all warnings.
const TOPICS: [&str; 6] = ["WARN", "ERROR", "::draining", "fencing", "avoiding", "upstream"];
const MAX_LINES_PER_NODE: usize = 30;

/// The beginning of a period in which no request may fail.
#[derive(Debug)]
pub(super) struct Evidence {
    began_at: SystemTime,
    began: Instant,
    cpu_stall: Option<Duration>,
    /// The length of each node's log.
    log_offsets: Vec<usize>,
}

impl Evidence {
    /// Begins the period.
    pub(super) fn begin(fleet: &Fleet) -> Outcome<Self> {
        let mut log_offsets = Vec::new();
        for node in fleet.cluster().nodes() {
            log_offsets.push(usize::try_from(fs::metadata(node.log())?.len())?);
        }
        let cpu_stall = read_cpu_stall();
        Ok(Self { began_at: SystemTime::now(), began: Instant::now(), cpu_stall, log_offsets })
    }

    /// Describes the load of the machine during the period, and what the nodes have logged in it.
    pub(super) fn describe(&self, fleet: &Fleet) -> Outcome<String> {
        let began_at = humantime::format_rfc3339_millis(self.began_at);
        let load = fs::read_to_string("/proc/loadavg")?;
        let mut text = format!("it began at {began_at}; load average {}", load.trim());
        if let Some((before, now)) = self.cpu_stall.zip(read_cpu_stall()) {
            let share = 100.0 * (now - before).div_duration_f64(self.began.elapsed());
            write!(text, "; tasks waited for a CPU for {share:.0}% of the time")?;
        }

        for (node, offset) in fleet.cluster().nodes().iter().zip(&self.log_offsets) {
            let log = fs::read(node.log())?;
            let log = String::from_utf8_lossy(log.get(*offset..).unwrap_or_default());
            let is_relevant = |line: &&str| TOPICS.iter().any(|topic| line.contains(topic));
            for line in log.lines().filter(is_relevant).take(MAX_LINES_PER_NODE) {
                write!(text, "\n      {}: {line}", node.name())?;
            }
        }
        Ok(text)
    }
}

/// Returns for how long any task has waited for a CPU since the boot, if the kernel records that.
fn read_cpu_stall() -> Option<Duration> {
    let pressure = fs::read_to_string("/proc/pressure/cpu").ok()?;
    let (_, total) = pressure.lines().next()?.split_once("total=")?;
    total.parse().ok().map(Duration::from_micros)
}
