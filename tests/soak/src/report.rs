//! Writes the report of a run, and keeps the evidence beside it.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, BufWriter, Write as _},
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
    time::SystemTime,
};

use crate::{
    ledger::Request,
    resources::{RESOURCES, Usage},
    site::Site,
};

/// What is asked of every node after a failure.
const VIEWS: [&str; 8] = [
    "cluster status",
    "status",
    "problems",
    "volume list",
    "volume copies",
    "volume transfers",
    "audit",
    "logs ledger/db --tail 200",
];

pub(crate) struct Report {
    directory: PathBuf,
    /// It is written immediately, so that it survives an interrupted run.
    timeline: File,
    totals: Mutex<BTreeMap<String, u64>>,
    print: fn(&str),
}

/// Formats a time as in the logs of the daemons.
pub(crate) fn format_time(time: SystemTime) -> String {
    humantime::format_rfc3339_millis(time).to_string()
}

impl Report {
    pub(crate) fn create(directory: &Path, print: fn(&str)) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        let timeline = File::create(directory.join("timeline.txt"))?;
        Ok(Self { directory: directory.to_owned(), timeline, totals: Mutex::default(), print })
    }

    pub(crate) fn note(&self, text: &str) {
        let line = format!("{} {}\n", format_time(SystemTime::now()), text.replace('\n', " | "));
        (self.print)(line.trim_end());
        if let Err(error) = (&self.timeline).write_all(line.as_bytes()) {
            (self.print)(&format!("cannot write the timeline: {error}"));
        }
    }

    pub(crate) fn count(&self, what: String, more: u64) {
        let mut totals = self.totals.lock().unwrap_or_else(PoisonError::into_inner);
        *totals.entry(what).or_default() += more;
    }

    fn create_file(&self, name: &str) -> io::Result<BufWriter<File>> {
        File::create(self.directory.join(name)).map(BufWriter::new)
    }

    /// Writes `report.md` and the measurements. `usage` has the samples of each node.
    pub(crate) fn finish(
        &self,
        heading: &str,
        site: &Site,
        usage: &[Vec<Usage>],
    ) -> io::Result<()> {
        self.write_requests(site)?;
        self.write_usage(site, usage)?;

        let mut page = self.create_file("report.md")?;
        writeln!(page, "{heading}\n\n| Total | Count |\n|---|--:|")?;
        for (what, count) in &*self.totals.lock().unwrap_or_else(PoisonError::into_inner) {
            writeln!(page, "| {what} | {count} |")?;
        }

        writeln!(
            page,
            "\n| Node | Resource | Median of each quarter | Grows |\n|---|---|---|---|"
        )?;
        for (node, samples) in site.nodes.iter().zip(usage) {
            for resource in &RESOURCES {
                let verdict = match resource.is_growing(samples) {
                    Some(true) => "yes",
                    Some(false) => "no",
                    None => "too short to tell",
                };
                let medians = resource.summarize(samples);
                writeln!(page, "| {} | {} | {medians:?} | {verdict} |", node.name, resource.name)?;
            }
        }

        let timeline = fs::read_to_string(self.directory.join("timeline.txt"))?;
        writeln!(page, "\n## Timeline\n\n```text\n{timeline}```")?;
        page.flush()
    }

    fn write_requests(&self, site: &Site) -> io::Result<()> {
        let mut file = self.create_file("requests.tsv")?;
        writeln!(file, "id\tsent\tended\taddress\terror")?;
        for Request { id, url, period, error } in &site.ledger().requests {
            let total = if error.is_some() { "Failed requests" } else { "Acknowledged requests" };
            self.count(total.to_owned(), 1);

            let [sent, ended] = [period.start, period.end].map(format_time);
            let error = error.as_deref().unwrap_or("-").escape_debug();
            writeln!(file, "{id}\t{sent}\t{ended}\t{url}\t{error}")?;
        }
        file.flush()
    }

    fn write_usage(&self, site: &Site, usage: &[Vec<Usage>]) -> io::Result<()> {
        let mut file = self.create_file("usage.tsv")?;
        writeln!(file, "node\ttime\tmemory_mib\tdescriptors\tdisk_mib")?;
        for (node, samples) in site.nodes.iter().zip(usage) {
            for Usage { at, memory_mib, descriptors, disk_mib } in samples {
                let at = format_time(*at);
                writeln!(file, "{}\t{at}\t{memory_mib}\t{descriptors}\t{disk_mib}", node.name)?;
            }
        }
        file.flush()
    }

    /// Fetches the log of every daemon.
    pub(crate) fn keep_logs(&self, site: &Site) -> io::Result<()> {
        for node in &site.nodes {
            let log = File::create(self.directory.join(format!("{}.log", node.name)))?;
            node.machine.command("cat jacod.log").stdout(log).status()?;
        }
        Ok(())
    }

    /// Fetches what each node says and what is on its disks, as far as it can still be read.
    pub(crate) fn keep_evidence(&self, site: &Site) -> io::Result<()> {
        for node in &site.nodes {
            let mut views = self.create_file(&format!("{}.txt", node.name))?;
            for view in VIEWS {
                let shown = node.run(&format!("{view} --timeout 5s"));
                writeln!(views, "$ jaco {view}\n{}\n", shown.unwrap_or_else(|e| e.to_string()))?;
            }
            views.flush()?;

            let pack = "set +e; exec 2>errors.txt
                (docker ps -a; ip address; ip route; nft list ruleset) >host.txt
                engine=$(docker info --format '{{.DockerRootDir}}')
                tar -c --sparse *.txt docker.log state backups -C ${engine:-docker} volumes | gzip -1";
            let archive = File::create(self.directory.join(format!("{}.tar.gz", node.name)))?;
            node.machine.command(pack).stdout(archive).status()?;
        }
        Ok(())
    }
}
