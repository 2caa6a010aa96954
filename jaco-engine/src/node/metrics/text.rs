//! Encodes metrics in the text format of Prometheus (OpenMetrics). Pure.
//!
//! `docs/operations/metrics.md` documents the names.

use std::{collections::BTreeMap, fmt};

use jaco_model::model::{MeshStatus, VolumeBackupStatus, VolumeCopy, VolumeExposure};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric as _, text::encode},
    metrics::{MetricType, counter::ConstCounter},
    registry::{Registry, Unit},
};

use super::{MemberMetrics, MetricsSnapshot};

/// Returns the metrics as text.
pub(super) fn encode_metrics(snapshot: MetricsSnapshot) -> String {
    let mut registry = Registry::with_prefix("jaco");
    registry.register_collector(Box::new(snapshot));
    let mut text = String::new();
    encode(&mut text, &registry).expect("writing to a string does not fail");
    text
}

impl Collector for MetricsSnapshot {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut out = MetricsEncoder(encoder);
        out.info("build", "Version of jacod", &[("version", self.version)])?;
        out.gauge("node_ready", "1 if the node is ready, else 0", i64::from(self.ready))?;
        let help = "Times that firewall rules were restored after another program changed them";
        out.counter("firewall_repairs", help, self.repairs)?;
        let queries = self.queries.iter().map(|(outcome, count)| (*outcome, *count));
        let help = "DNS queries of containers, by outcome";
        out.counters("dns_queries", help, None, "outcome", queries)?;
        out.routes(self)?;
        out.health(&self.health)?;
        if let Some(mesh) = &self.mesh {
            out.mesh(mesh)?;
        }
        self.member.as_ref().map_or(Ok(()), |member| out.member(member))
    }
}

/// Writes metrics in the OpenMetrics format.
pub(super) struct MetricsEncoder<'e>(pub(super) DescriptorEncoder<'e>);

impl MetricsEncoder<'_> {
    fn mesh(&mut self, mesh: &MeshStatus) -> fmt::Result {
        let device = [("device", mesh.device.as_str())];
        self.info("mesh", "WireGuard implementation of this node", &device)?;
        let ages = mesh.peers.iter().filter_map(|peer| {
            let age = std::time::Duration::from_millis(peer.handshake_ms?);
            Some((peer.node.as_str(), age.as_secs_f64()))
        });
        let help = "Time since the last WireGuard handshake with a peer; absent if there was none";
        let mut family = self.0.encode_descriptor(
            "mesh_handshake_age",
            help,
            Some(&Unit::Seconds),
            MetricType::Gauge,
        )?;
        for (peer, age) in ages {
            family.encode_family(&[("peer", peer)])?.encode_gauge(&age)?;
        }
        let received = mesh.peers.iter().map(|peer| (peer.node.as_str(), peer.received));
        let help = "Bytes received from a peer, including WireGuard overhead";
        self.counters("mesh_received", help, Some(&Unit::Bytes), "peer", received)?;
        let sent = mesh.peers.iter().map(|peer| (peer.node.as_str(), peer.sent));
        let help = "Bytes sent to a peer, including WireGuard overhead";
        self.counters("mesh_sent", help, Some(&Unit::Bytes), "peer", sent)
    }

    fn member(&mut self, member: &MemberMetrics) -> fmt::Result {
        self.gauge("raft_term", "Current raft term", gauge_value(member.term))?;
        let help = "1 if this node is the raft leader, else 0";
        self.gauge("raft_is_leader", help, i64::from(member.leads))?;
        let help = "Index of the last committed raft entry known to this node";
        self.gauge("raft_commit_index", help, gauge_value(member.commit))?;
        let help = "Index of the last raft entry applied on this node";
        self.gauge("raft_applied_index", help, gauge_value(member.applied))?;
        let help = "Time from the proposal of a command until this node has applied it";
        let commits = &member.commits;
        let encoder = self.0.encode_descriptor(
            "raft_commit_duration",
            help,
            Some(&Unit::Seconds),
            commits.metric_type(),
        )?;
        commits.encode(encoder)?;
        let help = "Replicas assigned to this node, by state";
        let mut family = self.0.encode_descriptor("replicas", help, None, MetricType::Gauge)?;
        for (state, count) in &member.replicas {
            family.encode_family(&[("state", *state)])?.encode_gauge(&gauge_value(*count))?;
        }
        let help = "1 if the last ended run of a scheduled service has failed";
        let mut family =
            self.0.encode_descriptor("schedule_last_run_failed", help, None, MetricType::Gauge)?;
        for ((deployment, service), has_failed) in &member.run_failures {
            let labels = [("deployment", deployment.as_str()), ("service", service.as_str())];
            family.encode_family(&labels)?.encode_gauge(&i64::from(*has_failed))?;
        }
        self.certificates(member.certificates.iter())?;
        self.copies(&member.standing_copies)?;
        self.volume_backups(&member.volume_backups)?;
        self.exposure(&member.exposure)?;
        self.backups(member)
    }

    /// Encodes a gauge whose labels may have any characters, as the ids of volumes do.
    fn labelled<'l, const N: usize>(
        &mut self,
        (name, help, unit): (&str, &str, Option<&Unit>),
        values: impl Iterator<Item = ([(&'l str, &'l str); N], u64)>,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, unit, MetricType::Gauge)?;
        for (labels, value) in BTreeMap::from_iter(values) {
            let labels = labels.map(|(key, text)| {
                (key, text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n"))
            });
            family.encode_family(&labels)?.encode_gauge(&gauge_value(value))?;
        }
        Ok(())
    }

    fn volume_backups(&mut self, statuses: &[VolumeBackupStatus]) -> fmt::Result {
        let mut encode = |name, help, unit, value: fn(&VolumeBackupStatus) -> u64| {
            self.labelled(
                (name, help, unit),
                statuses.iter().map(|status| ([("volume", &*status.volume.id)], value(status))),
            )
        };
        let help = "Instant of a volume's newest good backup, in Unix time; 0 if it has none";
        encode("volume_backup_timestamp", help, Some(&Unit::Seconds), |status| {
            status.taken_at.map_or(0, |at| at.0 / 1000)
        })?;
        encode(
            "volume_backup_size",
            "Size of a volume in that backup",
            Some(&Unit::Bytes),
            |status| status.bytes,
        )?;
        let help =
            "1 if the last backup of a volume has failed, or has found a problem with older ones";
        encode("volume_backup_failed", help, None, |status| {
            (status.error.is_some() || status.warning.is_some()).into()
        })
    }

    fn exposure(&mut self, volumes: &[VolumeExposure]) -> fmt::Result {
        let mut values = Vec::new();
        for own in
            volumes.iter().filter(|exposed| exposed.limit.is_none() && !exposed.services.is_empty())
        {
            for (lost, loss) in [("node", &own.if_node_lost), ("all", &own.if_all_lost)] {
                let seconds = loss.recovery_point().map_or(0, |point| point.taken_at.0 / 1000);
                values.push(([("volume", &*own.volume.id), ("lost", lost)], seconds));
            }
        }

        let help = "Instant of the newest data that would survive a loss, in Unix time; 0 for none";
        let family = ("volume_recovery_point_timestamp", help, Some(&Unit::Seconds));
        self.labelled(family, values.into_iter())
    }

    fn copies(&mut self, copies: &[VolumeCopy]) -> fmt::Result {
        let mut encode = |name, help, unit, value: fn(&VolumeCopy) -> u64| {
            let all = copies.iter().flat_map(|copy| {
                copy.volumes
                    .iter()
                    .map(move |v| ([("volume", &*v.id), ("node", copy.node.as_str())], value(copy)))
            });
            self.labelled((name, help, unit), all)
        };
        let help = "Instant that a standing copy shows, in Unix time; 0 while it is incomplete";
        encode("volume_copy_timestamp", help, Some(&Unit::Seconds), |copy| {
            copy.taken_at.map_or(0, |at| at.0 / 1000)
        })?;
        encode(
            "volume_copy_failed",
            "1 if the last update of a standing copy has failed",
            None,
            |copy| copy.error.is_some().into(),
        )
    }

    fn backups(&mut self, member: &MemberMetrics) -> fmt::Result {
        let last = member.backup.as_ref();
        let help = "Time of the last scheduled backup, in Unix time";
        let seconds = last.map(|backup| backup.taken_at / 1000);
        self.optional_gauge("backup_last_success_timestamp", help, &Unit::Seconds, seconds)?;
        let help = "Length of the last scheduled backup";
        self.optional_gauge("backup_last", help, &Unit::Bytes, last.map(|backup| backup.bytes))?;
        let help = "Scheduled backups that have failed in a row on this node";
        self.gauge("backup_failures", help, i64::from(member.backup_failures))
    }

    fn info(&mut self, name: &str, help: &str, labels: &[(&str, &str); 1]) -> fmt::Result {
        self.0.encode_descriptor(name, help, None, MetricType::Info)?.encode_info(labels)
    }

    fn gauge(&mut self, name: &str, help: &str, value: i64) -> fmt::Result {
        self.0.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value)
    }

    fn optional_gauge(
        &mut self,
        name: &str,
        help: &str,
        unit: &Unit,
        value: Option<u64>,
    ) -> fmt::Result {
        let mut encoder = self.0.encode_descriptor(name, help, Some(unit), MetricType::Gauge)?;
        value.map_or(Ok(()), |value| encoder.encode_gauge(&gauge_value(value)))
    }

    fn counter(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        ConstCounter::new(value).encode(self.0.encode_descriptor(
            name,
            help,
            None,
            MetricType::Counter,
        )?)
    }

    fn counters<'l>(
        &mut self,
        name: &str,
        help: &str,
        unit: Option<&Unit>,
        label: &str,
        values: impl Iterator<Item = (&'l str, u64)>,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, unit, MetricType::Counter)?;
        for (value, count) in values {
            ConstCounter::new(count).encode(family.encode_family(&[(label, value)])?)?;
        }
        Ok(())
    }
}

/// Converts a value for a gauge, which is limited to `i64::MAX`.
pub(super) fn gauge_value(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use jaco_ingress::proxy::{RouteKey, RouteStats};
    use jaco_net::dns::QueryOutcome;

    use jaco_model::model::{MeshKey, MeshKind, MeshPeerStatus};
    use jaco_raft::submit::commit_times;
    use jaco_state::testing::builders::transfer;

    use super::*;

    fn snapshot() -> MetricsSnapshot {
        MetricsSnapshot {
            version: "0.1.0",
            health: Vec::new(),
            ready: false,
            repairs: 0,
            queries: QueryOutcome::ALL.map(|outcome| (outcome.as_str(), 0)).into(),
            routes: BTreeMap::new(),
            mesh: None,
            member: None,
        }
    }

    fn routes() -> BTreeMap<RouteKey, RouteStats> {
        let key = RouteKey {
            domain: "shop.example".to_owned(),
            path: "/".to_owned(),
            deployment: "shop".parse().unwrap(),
            service: "web".parse().unwrap(),
        };
        let mut stats = RouteStats { answers: [0, 3, 0, 1, 0], retries: 1, ..Default::default() };
        stats.durations[1] = 3;
        stats.durations[12] = 1;
        stats.duration_sum = std::time::Duration::from_millis(31_005);
        stats.upstream_errors = 2;
        [(key, stats)].into()
    }

    #[test]
    fn a_node_without_a_cluster_has_little_to_tell() {
        insta::assert_snapshot!(encode_metrics(snapshot()));
    }

    #[test]
    fn a_member_tells_everything_by_the_names_of_its_peers() {
        let peer = |node: &str, handshake_ms| MeshPeerStatus {
            node: node.parse().unwrap(),
            public_key: MeshKey([2; 32]),
            endpoint: None,
            handshake_ms,
            received: 1_000,
            sent: 2_000,
        };
        let commits = commit_times();
        [0.003, 0.02, 7.0].into_iter().for_each(|seconds| commits.observe(seconds));
        let used_by_database = |volume| {
            let mut exposure = VolumeExposure::new(volume);
            exposure.services.push("shop/db".to_owned());
            exposure
        };
        let member = MemberMetrics {
            volume_backups: transfer().volumes.into_iter().map(VolumeBackupStatus::new).collect(),
            exposure: transfer().volumes.into_iter().map(used_by_database).collect(),
            standing_copies: vec![VolumeCopy::new(
                "c",
                Default::default(),
                &transfer().to,
                &transfer().volumes,
            )],
            run_failures: [(("shop".parse().unwrap(), "dump".parse().unwrap()), true)].into(),
            term: 3,
            commit: 41,
            applied: 40,
            leads: true,
            commits,
            replicas: BTreeMap::from([("failed", 1), ("running", 4)]),
            certificates: [("shop.example".to_owned(), 1_800_000_000)].into(),
            backup: Some(jaco_model::pb::ScheduledBackup {
                taken_at: 1_800_000_000_123,
                index: 40,
                bytes: 41_279,
                location: "node-a:/var/backups/jaco/x.tar.gz".to_owned(),
                on_network: false,
            }),
            backup_failures: 2,
        };
        let mesh = MeshStatus {
            device: MeshKind::Userspace,
            reason: None,
            interface: "jaco0".to_owned(),
            public_key: MeshKey([1; 32]),
            listen_port: 51_820,
            address: None,
            peers: vec![peer("node-b", Some(1_500)), peer("node-c", None)],
        };
        let member = MetricsSnapshot {
            ready: true,
            repairs: 2,
            routes: routes(),
            mesh: Some(mesh),
            member: Some(member),
            ..snapshot()
        };
        insta::assert_snapshot!(encode_metrics(member));
    }

    /// The documentation lists exactly the existing metrics.
    #[test]
    fn every_metric_is_documented() {
        let page = include_str!("../../../../docs/operations/metrics.md");
        let member = MemberMetrics {
            term: 0,
            commit: 0,
            applied: 0,
            leads: false,
            commits: commit_times(),
            replicas: BTreeMap::new(),
            certificates: BTreeMap::new(),
            standing_copies: Vec::new(),
            volume_backups: Vec::new(),
            exposure: Vec::new(),
            run_failures: BTreeMap::new(),
            backup: None,
            backup_failures: 0,
        };
        let mesh = MeshStatus {
            device: MeshKind::Fake,
            reason: None,
            interface: String::new(),
            public_key: MeshKey([1; 32]),
            listen_port: 0,
            address: None,
            peers: Vec::new(),
        };
        let health =
            super::super::health::list_gauges(&Default::default(), Vec::new(), &Default::default());
        let snapshot =
            MetricsSnapshot { health, mesh: Some(mesh), member: Some(member), ..snapshot() };
        let text = encode_metrics(snapshot);
        let names = text.lines().filter_map(|line| {
            let (name, kind) = line.strip_prefix("# TYPE ")?.split_once(' ')?;
            Some(match kind {
                "counter" => format!("{name}_total"),
                "info" => format!("{name}_info"),
                _ => name.to_owned(),
            })
        });
        let names: Vec<_> = names.collect();
        let documented: Vec<_> = page
            .lines()
            .filter_map(|line| line.strip_prefix("| `jaco_")?.split('`').next())
            .collect();
        let documented: Vec<_> = documented.iter().map(|name| format!("jaco_{name}")).collect();
        assert_eq!(names, documented);
    }
}
