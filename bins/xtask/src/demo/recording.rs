//! Records the overview of the dashboard while a host is lost, as an animation in real time.

use std::{
    fs,
    process::Command,
    time::{Duration, Instant},
};

use jaco_harness::{Browser, Cluster};

use super::showcase::{start_dashboard, start_visitors};
use crate::{
    error::{Result, TaskError},
    machine::{run, workspace},
    say,
};

/// The programs that a recording needs, with their packages.
pub(super) const PROGRAMS: [(&str, &str); 2] =
    [("chromedriver", "chromium-driver"), ("ffmpeg", "ffmpeg")];
const CUT_AFTER: Duration = Duration::from_secs(1);
const LENGTH: Duration = Duration::from_secs(20);
const MAX_BYTES: u64 = 1_000_000;
/// One palette without dithering keeps the text sharp and the file small.
const FILTER: &str = "fps=12,split[a][b];[a]palettegen[p];[b][p]paletteuse=dither=none";

pub(super) fn record(cluster: &Cluster) -> Result<()> {
    // The third host has the shop's database, so the browser watches from there.
    let rig = cluster.rig();
    let cli = cluster.cli(2).on_host(rig.host(2));
    let _visitors = start_visitors(cluster)?;
    let (_dashboard, link) = start_dashboard(cluster, &cli)?;
    let directory = rig.directory();
    let browser = Browser::start(rig.host(2), &directory)?;
    browser.set_screen(1120, 700, "dark")?;
    browser.open(&link)?;
    browser.wait_for("All is well")?;
    browser.wait_for_element("main:not(:has(.problem)) .site small span + span")?;

    let status = cli.json(&["status"])?;
    let holder =
        status["edge"]["floating_address"]["holder"].as_str().and_then(|name| cluster.place(name));
    let mut victim = Some(rig.host(holder.filter(|at| *at != 2).unwrap_or(1)));

    say::step("Recording the dashboard while a host is disconnected");
    let began = Instant::now();
    let mut frames = 0;
    while began.elapsed() < LENGTH {
        if let Some(host) = victim.take_if(|_| began.elapsed() >= CUT_AFTER) {
            host.cut()?;
        }
        browser.photograph(&directory.join(format!("frame-{frames}.png")))?;
        frames += 1;
    }
    let has_recovered = "document.body.matches(':has(.silent):not(:has(.site:not(.good)))')";
    if browser.evaluate(has_recovered)? != true {
        return Err(TaskError::Check { what: "the sites have not outlived the host".to_owned() });
    }

    // Each frame lasts until the time of the next file.
    let target = workspace().join("docs/failover.gif");
    let mut ffmpeg = Command::new("ffmpeg");
    ffmpeg
        .args(["-y", "-v", "error", "-ts_from_file", "2", "-i"])
        .arg(directory.join("frame-%d.png"));
    run(ffmpeg.args(["-vf", FILTER]).arg(&target))?;

    let bytes = fs::metadata(&target).map_or(0, |file| file.len());
    say::note(&format!("{}: {bytes} bytes, from {frames} frames", target.display()));
    if bytes > MAX_BYTES {
        return Err(TaskError::Check { what: "the animation is larger than 1 MB".to_owned() });
    }
    Ok(())
}
