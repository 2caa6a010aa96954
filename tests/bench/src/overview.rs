//! Fetches the overview from `jaco dashboard`, as a browser would.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use jaco_harness::{Cli, Process, Result, Run as _, Timeout, until};
use serde_json::Value;

use crate::ingress::failed;

/// The cost of one request, with the headers of both directions.
pub(crate) struct PageCost {
    pub(crate) seconds: f64,
    pub(crate) bytes: f64,
}

pub(crate) struct OverviewSession {
    _server: Process,
    /// The file with the last response.
    page: PathBuf,
    url: String,
    /// The version of the page at the last poll.
    version: u64,
}

impl OverviewSession {
    pub(crate) fn open(cli: &Cli, directory: &Path) -> Result<Self> {
        let mut command = cli.command(&["dashboard", "--no-open"]);
        let server = Process::start(&mut command, &directory.join("link"))?;
        let url = until(Timeout::NORMAL, "the link", || {
            server.tail(2).lines().next().map(str::to_owned).ok_or(String::new())
        })?;

        let mut session = Self { _server: server, page: directory.join("page"), url, version: 0 };
        session.url = session.prepare_request().args(["-w", "%{url_effective}"]).text()?;
        Ok(session)
    }

    /// Loads the whole page.
    pub(crate) fn load(&self) -> Result<PageCost> {
        measure(&mut self.prepare_request())
    }

    /// Fetches the changes since the last poll.
    pub(crate) fn poll(&mut self) -> Result<PageCost> {
        let header = format!("jaco-version: {}", self.version);
        let cost = measure(self.prepare_request().args(["-H", &header]))?;

        let body = fs::read_to_string(&self.page).map_err(failed("read", &self.page))?;
        let changes: Value = body.parse().unwrap_or_default();
        self.version = changes["version"].as_u64().unwrap_or_default();
        Ok(cost)
    }

    fn prepare_request(&self) -> Command {
        let jar = self.page.with_extension("cookies");
        let mut curl = Command::new("curl");
        curl.args(["-fsL", "--noproxy", "*", &self.url]).arg("-o").arg(&self.page);
        curl.arg("-b").arg(&jar).arg("-c").arg(&jar);
        curl
    }
}

fn measure(curl: &mut Command) -> Result<PageCost> {
    let format = "%{time_total} %{size_request} %{size_header} %{size_download}";
    let printed = curl.args(["-w", format]).text()?;
    let mut figures = printed.split(' ').flat_map(str::parse::<f64>);
    Ok(PageCost { seconds: figures.next().unwrap_or(f64::NAN), bytes: figures.sum() })
}
