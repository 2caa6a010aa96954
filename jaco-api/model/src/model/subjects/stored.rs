//! Reads subjects from the strings that nodes of every release send and store.
//!
//! The strings remain the only form on the wire. Problems are part of the replicated state, where a
//! further field would make old and new nodes differ, and `Difference` cannot get fields.

use super::{DifferenceSubject, ExplanationSubject, ProblemSubject};
use crate::model::{ClusterProblem, DeploymentName, Difference, Explanation, ServiceName};

/// Reads `deployment/service`.
fn read_service(name: &str) -> Option<(DeploymentName, ServiceName)> {
    let (deployment, service) = name.split_once('/')?;
    Some((deployment.parse().ok()?, service.parse().ok()?))
}

impl ClusterProblem {
    /// Returns what the problem is about, or `None` if only a later release knows its subject.
    #[must_use]
    pub fn about(&self) -> Option<ProblemSubject> {
        ProblemSubject::from_id(&self.id)
    }
}

impl ProblemSubject {
    /// Reads the id of a problem. Returns `None` if only a later release knows its subject.
    #[must_use]
    pub fn from_id(id: &str) -> Option<Self> {
        let (scope, name) = id.split_once('/').unwrap_or((id, ""));

        Some(match (scope, name) {
            ("cluster", "leader") => ProblemSubject::Leader,
            ("cluster", "backup") => ProblemSubject::ClusterBackup,
            ("cluster", "floating-address") => ProblemSubject::FloatingAddress,
            ("cluster", "dns-records") => ProblemSubject::DnsRecords,
            ("cluster", "versions") => ProblemSubject::Versions,
            ("node", _) => ProblemSubject::Node(name.parse().ok()?),
            ("disk", _) => ProblemSubject::Disk(name.parse().ok()?),
            ("rollout", _) => ProblemSubject::Rollout(name.parse().ok()?),
            ("ports", _) => ProblemSubject::Ports(name.parse().ok()?),
            ("settings", _) => ProblemSubject::StoredSettings(name.parse().ok()?),
            ("images", _) => ProblemSubject::Images(name.parse().ok()?),
            ("drill", _) => ProblemSubject::Drill(name.parse().ok()?),
            ("service", _) => {
                let (deployment, service) = read_service(name)?;
                ProblemSubject::Service { deployment, service }
            }
            ("route", _) => ProblemSubject::Route { address: name.to_owned() },
            ("certificate", _) => ProblemSubject::Certificate { domain: name.to_owned() },
            ("volume", _) => ProblemSubject::Volume(name.into()),
            ("failover", _) => ProblemSubject::Failover(name.into()),
            ("notify", _) => ProblemSubject::NotificationTarget { name: name.to_owned() },
            ("test", "") => ProblemSubject::TestMessage,
            ("port", _) => ProblemSubject::Port { name: name.to_owned() },
            ("schedule", _) => {
                let (deployment, service) = read_service(name)?;
                ProblemSubject::Schedule { deployment, service }
            }
            ("clock", _) => ProblemSubject::Clock(name.parse().ok()?),
            ("drain", _) => ProblemSubject::Drain(name.parse().ok()?),
            ("maintenance", _) => ProblemSubject::Maintenance(name.parse().ok()?),
            ("repo", _) => ProblemSubject::Repo(name.parse().ok()?),
            ("forge", _) => ProblemSubject::CommitStatuses(name.parse().ok()?),
            ("stack", _) => {
                let (repo, label) = name.split_once('/')?;
                ProblemSubject::Stack { repo: repo.parse().ok()?, label: label.to_owned() }
            }
            ("state", _) => ProblemSubject::State(name.parse().ok()?),
            ("deletion", _) => ProblemSubject::Deletion(name.into()),
            ("replaced", _) => ProblemSubject::ReplacedData(name.into()),
            ("deleted-copies", _) => ProblemSubject::DeletedCopies(name.parse().ok()?),
            ("traefik", _) => ProblemSubject::LabelRoutes(name.parse().ok()?),
            _ => return None,
        })
    }
}

impl Explanation {
    /// Returns what is explained, or `None` if only a later release knows its subject.
    #[must_use]
    pub fn about(&self) -> Option<ExplanationSubject> {
        let (noun, name) = self.subject.split_once(' ')?;

        Some(match noun {
            "deployment" => ExplanationSubject::Deployment(name.parse().ok()?),
            "service" => {
                let (deployment, service) = read_service(name)?;
                ExplanationSubject::Service { deployment, service }
            }
            "replica" => ExplanationSubject::Replica(name.parse().ok()?),
            "route" => ExplanationSubject::Route { address: name.to_owned() },
            "volume" => ExplanationSubject::Volume(name.into()),
            "node" => ExplanationSubject::Node(name.parse().ok()?),
            _ => return None,
        })
    }
}

impl Difference {
    /// Returns what differs, or `None` if only a later release knows its subject.
    #[must_use]
    pub fn about(&self) -> Option<DifferenceSubject> {
        let (noun, name) = self.subject.split_once(' ').unwrap_or((&self.subject, ""));

        Some(match noun {
            "service" => DifferenceSubject::Service(name.parse().ok()?),
            "network" => DifferenceSubject::Network(name.parse().ok()?),
            "volume" => DifferenceSubject::Volume(name.parse().ok()?),
            "route" => DifferenceSubject::Route { address: name.to_owned() },
            "page" => DifferenceSubject::Page { name: name.to_owned() },
            "port" => DifferenceSubject::Port { binding: name.to_owned() },
            "certificates" => DifferenceSubject::Certificates,
            _ => return None,
        })
    }

    /// Returns the service that differs, if the subject is a service.
    #[must_use]
    pub fn service(&self) -> Option<ServiceName> {
        match self.about()? {
            DifferenceSubject::Service(service) => Some(service),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Change;

    fn read_problem(id: &str) -> Option<ProblemSubject> {
        ClusterProblem { id: id.to_owned(), ..Default::default() }.about()
    }

    fn read_explanation(subject: &str) -> Option<ExplanationSubject> {
        Explanation { subject: subject.to_owned(), ..Default::default() }.about()
    }

    fn read_difference(subject: &str) -> Option<DifferenceSubject> {
        let subject = subject.to_owned();
        Difference { change: Change::Added, subject, fields: [].into(), effect: None }.about()
    }

    #[test]
    fn the_problem_ids_of_0_1_2_are_read_and_written() {
        for id in [
            "cluster/leader",
            "cluster/backup",
            "node/a",
            "disk/a",
            "rollout/shop",
            "ports/shop",
            "service/shop/web.v2",
            "route/shop.example/api",
            "route/",
            "certificate/*.shop.example",
            "volume/shop/./my data",
            "failover/0f3a",
            "notify/phone",
            "test",
        ] {
            assert_eq!(read_problem(id).unwrap().to_string(), id);
        }
    }

    #[test]
    fn the_explanation_subjects_of_0_1_2_are_read_and_written() {
        for subject in [
            "deployment shop",
            "service shop/web",
            "replica shop.web.1",
            "route shop.example/",
            "volume shop/./my data",
        ] {
            assert_eq!(read_explanation(subject).unwrap().to_string(), subject);
        }
    }

    #[test]
    fn the_difference_subjects_of_0_1_2_are_read_and_written() {
        for subject in [
            "service web",
            "network default",
            "volume data",
            "route */",
            "page 503",
            "port 127.0.0.1:5432/tcp",
            "certificates",
        ] {
            assert_eq!(read_difference(subject).unwrap().to_string(), subject);
        }
    }

    #[test]
    fn the_subjects_of_later_releases_are_unknown() {
        assert_eq!(read_problem("cluster/clock"), None);
        assert_eq!(read_explanation("team a"), None);
        assert_eq!(read_difference("secret password"), None);
    }
}
