//! Checks after each round that the database, its copies and the daemons are as promised.

use std::{collections::BTreeSet, time::SystemTime};

use serde_json::Value;

use crate::{
    Result, SoakError,
    ledger::{Period, parse_announced_loss},
    procedures::Procedure,
    report::{Report, format_time},
    site::{Site, insist},
};

/// A copy of the ledger's volume.
#[derive(Debug)]
struct ListedCopy {
    id: String,
    role: String,
    taken_at: Option<SystemTime>,
    expires: bool,
}

fn list_copies(site: &Site) -> Result<Vec<ListedCopy>> {
    let read = |row: &Value| {
        Some(ListedCopy {
            id: row["id"].as_str()?.to_owned(),
            role: row["role"].as_str()?.to_owned(),
            taken_at: row["taken_at"].as_str().map(humantime::parse_rfc3339).transpose().ok()?,
            expires: !row["expires_at"].is_null(),
        })
    };
    let rows = site.list("volume copies")?;
    let own = rows.iter().filter(|row| row["volumes"].to_string().contains("\"ledger/data\""));
    own.map(|row| read(row).ok_or_else(|| SoakError::Output(row.to_string()))).collect()
}

/// Waits for a standing copy from after an instant, and returns its id.
pub(crate) fn await_standing_copy(site: &Site, instant: SystemTime) -> Result<String> {
    insist("a new standing copy", || {
        let copies = list_copies(site)?;
        let mut standing = copies.iter().filter(|copy| copy.role == "standing");
        let new = standing.find(|copy| copy.taken_at > Some(instant));
        new.map(|copy| copy.id.clone()).ok_or_else(|| SoakError::Output(format!("{copies:?}")))
    })
}

pub(crate) fn expect_none_missing(missing: &BTreeSet<u64>, place: &str) -> Result<()> {
    let Some((first, last)) = missing.first().zip(missing.last()) else { return Ok(()) };
    let count = missing.len();
    Err(SoakError::Lost(format!("{place} lacks {count} acknowledged writes, {first} to {last}")))
}

pub(crate) fn check_daemons(site: &Site) -> Result<()> {
    for node in &site.nodes {
        let panic = node.machine.run_script("grep -a -m1 -A3 'panicked at' jacod.log || true")?;
        if !panic.is_empty() || node.service.find_pid()?.is_none() {
            return Err(SoakError::Crash(format!(
                "{}: {panic}\n{}",
                node.name,
                node.service.tail()
            )));
        }
    }
    Ok(())
}

pub(crate) struct Auditor<'a> {
    site: &'a Site,
    report: &'a Report,
    /// The copies that the last round has set aside.
    kept: Vec<ListedCopy>,
    /// The ids of the copies that the audit has removed.
    removed: BTreeSet<String>,
}

impl<'a> Auditor<'a> {
    pub(crate) fn new(site: &'a Site, report: &'a Report) -> Self {
        Self { site, report, kept: Vec::new(), removed: BTreeSet::new() }
    }

    /// Checks a settled cluster after a procedure. `rewound` is the period whose writes the
    /// operator has discarded.
    pub(crate) fn check(&mut self, last: Option<Procedure>, rewound: Option<Period>) -> Result<()> {
        check_daemons(self.site)?;
        self.check_writes(rewound)?;
        self.check_removed_copies(last)?;
        self.check_kept_copies(last)?;
        self.check_forbidden_problems()?;

        let Some(began) = self.site.ledger().find_silent_outage() else { return Ok(()) };
        let began = format_time(began);
        Err(SoakError::Outage(format!("most requests failed from {began}, without a problem")))
    }

    fn check_writes(&self, rewound: Option<Period>) -> Result<()> {
        let instant = SystemTime::now();
        let rows = self.site.read_rows("ledger")?;
        let mut missing = self.site.ledger().find_missing(&rows, instant);
        if let Some(period) = rewound {
            let discarded = self.site.ledger().write_off(&mut missing, &period);
            self.report.count("Writes that the operator discarded".into(), discarded.len() as u64);
        }
        if missing.is_empty() {
            return Ok(());
        }

        let mut diverged = BTreeSet::new();
        let failovers = self.site.first().run("audit --type volume_failover -o json")?;
        for period in failovers.split('"').filter_map(parse_announced_loss) {
            diverged.extend(self.site.ledger().write_off(&mut missing, &period));
        }
        expect_none_missing(&missing, "the database")?;

        self.report.note(&format!("  a failover has lost {} writes, as announced", diverged.len()));
        self.report.count("Writes lost in announced failovers".into(), diverged.len() as u64);
        self.find_in_diverged_copies(diverged)
    }

    /// Checks that the writes that a failover has lost can be recovered as the manual says.
    fn find_in_diverged_copies(&self, mut missing: BTreeSet<u64>) -> Result<()> {
        let copies = list_copies(self.site)?;
        for ListedCopy { id, .. } in copies.iter().filter(|copy| copy.role == "diverged") {
            self.run(&format!("volume clone ledger/data rescue/data --copy {id}"))?;
            self.run("apply rescue --wait")?;
            missing = &missing - &self.site.read_rows("rescue")?;
            self.run("delete rescue --volumes --purge --wait")?;
        }
        expect_none_missing(&missing, "the diverged copy")
    }

    /// Checks that no removed copy has come back, as it would if its deletion were not flushed.
    fn check_removed_copies(&mut self, last: Option<Procedure>) -> Result<()> {
        // A node that is removed by force keeps the copies that it has not deleted yet.
        if last == Some(Procedure::ReplaceNode) {
            self.removed.clear();
        }

        let listed = list_copies(self.site)?;
        match listed.iter().find(|copy| self.removed.contains(&copy.id)) {
            Some(copy) => {
                Err(SoakError::Inconsistency(format!("a removed copy has returned: {copy:?}")))
            }
            None => Ok(()),
        }
    }

    /// Checks that no problem is listed that none of the faults can explain.
    fn check_forbidden_problems(&self) -> Result<()> {
        let problems = insist("the list of problems", || self.site.list("problems"))?;
        let is_forbidden = |problem: &&Value| {
            matches!(problem["kind"].as_str(), Some("state_differs" | "deletion_stuck"))
        };
        match problems.iter().find(is_forbidden) {
            Some(problem) => Err(SoakError::Inconsistency(problem.to_string())),
            None => Ok(()),
        }
    }

    /// Checks that the copies that were set aside have survived a round, and then removes them.
    fn check_kept_copies(&mut self, last: Option<Procedure>) -> Result<()> {
        let may_be_taken = last.is_some_and(Procedure::may_take_expiring_copies);
        let listed = list_copies(self.site)?;
        for ListedCopy { id, role, expires, .. } in &self.kept {
            if may_be_taken && *expires && !listed.iter().any(|copy| copy.id == *id) {
                continue;
            }

            let export = format!("volume export ledger/data --copy {id} >copy.tar");
            let read = self.run(&format!("{export}; tar -tf copy.tar | grep global/pg_control"));
            read.map_err(|error| SoakError::Lost(format!("the {role} copy {id}: {error}")))?;
            self.run(&format!("volume remove {id} --purge"))?;
            self.removed.insert(id.clone());
            self.report.count("Kept copies that were read back".to_owned(), 1);
        }

        let is_new = |copy: &ListedCopy| {
            matches!(&*copy.role, "previous" | "diverged")
                && !self.kept.iter().any(|removed| removed.id == copy.id)
        };
        self.kept = listed.into_iter().filter(is_new).collect();
        Ok(())
    }

    /// Deletes the files of the kept copies behind the back of JACO, to test the audit.
    pub(crate) fn plant_deleted_copies(&self) -> Result<()> {
        for ListedCopy { id, .. } in &self.kept {
            self.report.note(&format!("  planted: the copy {id} is deleted"));
            for node in &self.site.nodes {
                let engine = "$(docker info --format '{{.DockerRootDir}}')";
                // The node's sweep writes to the directory above, where `rm` would race with it.
                let data = format!("{engine}/volumes/jaco-copies_*/*/{id}/data");
                node.machine.run_script(&format!("rm -rf {data}"))?;
            }
        }
        Ok(())
    }

    /// Checks that no critical problem outlasts the faults.
    pub(crate) fn check_problems_end(&self) -> Result<()> {
        insist("the critical problems to end", || {
            let problems = self.site.list("problems")?;
            let is_open = |row: &&Value| row["critical"] == true && row["recovered_at"].is_null();
            let open = problems.iter().find(is_open);
            open.map_or(Ok(()), |problem| Err(SoakError::Output(problem.to_string())))
        })
    }

    fn run(&self, arguments: &str) -> Result<String> {
        insist("a command of the audit", || Ok(self.site.first().run(arguments)?))
    }
}
