//! Draws the hosts as boxes, with their replicas, their volumes and the floating address.

use std::collections::BTreeMap;

use jaco_client::{
    NodeSummary,
    model::{
        CopyRole, NodeName, NodeStatus, ReplicaState, ReplicaStatus, VolumeCopy, VolumeDetails,
        VolumeState, units,
    },
};
use maud::{Html, html};

use super::Overview;
use crate::{
    html::{BadgeState as _, Tone, current_badge},
    pages::{edge::name_role, nodes::render_meters},
    visit::link_to,
};

/// A larger map has no room for the names of replicas and volumes.
const MAX_LABELLED_HOSTS: usize = 6;
const MAX_LABELLED_REPLICAS: usize = 24;
const MAX_SQUARES_PER_HOST: usize = 200;
const MAX_LEGEND_ENTRIES: usize = 14;
/// Nodes send a heartbeat every second.
const SILENCE_MS: u64 = 3000;

/// Returns whether a node is down, or about to be declared down.
pub(super) fn is_silent(row: &NodeSummary) -> bool {
    row.node.status == NodeStatus::Down || row.heard_ms > Some(SILENCE_MS)
}

impl Overview<'_> {
    pub(super) fn render_map(&self) -> Html {
        let mut by_node = BTreeMap::<&NodeName, Vec<_>>::new();
        for replica in self.status.replicas().filter(|replica| !has_ended(replica)) {
            by_node.entry(&replica.node).or_default().push(replica);
        }
        let is_dense = self.nodes.len() > MAX_LABELLED_HOSTS
            || by_node.values().any(|replicas| replicas.len() > MAX_LABELLED_REPLICAS);

        html! {
            div.heading {
                h2 { "Cluster" }
                div.legend {
                    @if self.hues.len() <= MAX_LEGEND_ENTRIES {
                        @for (name, hue) in &self.hues {
                            a.swatch.(hue) href=(link_to("deployment", name.as_str()))
                                data-group=(name) { (name) }
                        }
                    } @else {
                        "Point at a square to see its deployment."
                    }
                }
            }
            div #map .dense[is_dense] {
                @for row in &self.nodes {
                    @let replicas = by_node.remove(&row.node.name).unwrap_or_default();
                    (self.render_host(row, replicas, is_dense))
                }
            }
        }
    }

    fn render_host(
        &self,
        row: &NodeSummary,
        mut replicas: Vec<&ReplicaStatus>,
        is_dense: bool,
    ) -> Html {
        let name = &row.node.name;
        let floating = self
            .edge
            .floating_address
            .as_ref()
            .filter(|floating| floating.holder.as_ref() == Some(name));
        let surplus = replicas.len().saturating_sub(MAX_SQUARES_PER_HOST);
        if surplus > 0 {
            replicas.sort_by_key(|replica| replica.state == ReplicaState::Running);
            replicas.truncate(MAX_SQUARES_PER_HOST);
        }

        html! {
            article.card.host.silent[is_silent(row)] id={ "host-" (name) } {
                div.heading {
                    h3 { a href=(link_to("nodes", name.as_str())) { (name) } }
                    small { (name_role(&self.edge, row).to_lowercase()) }
                    @if let Some(own) = floating {
                        span.address title="Floating address" data-key="address" { (own.address) }
                    }
                    @if is_silent(row) && row.node.status != NodeStatus::Down {
                        (Tone::Warning.badge("no heartbeat"))
                    } @else {
                        (current_badge(self.visit, &row.node.status))
                    }
                }
                (render_meters(row, &self.last_minute))
                div.squares {
                    @for replica in replicas { (self.render_square(replica, is_dense)) }
                    @if surplus > 0 { small { "and " (surplus) " more" } }
                }
                div.disks { (self.render_data(name, is_dense)) }
            }
        }
    }

    fn render_square(&self, replica: &ReplicaStatus, is_dense: bool) -> Html {
        let id = &replica.id;
        // The colour is the deployment's, so the shape shows the state.
        let shape = match (replica.state, replica.state.tone()) {
            (ReplicaState::Lost, _) => "lost",
            (ReplicaState::Updating, _) | (_, Tone::Good) => "up",
            (_, Tone::Bad | Tone::Warning) => "failing",
            _ => "changing",
        };

        html! {
            // A keyboard reaches the replicas of a large map through their hosts.
            a.(shape).(self.find_hue(&id.deployment)) href=(link_to("explain", &id.to_string()))
                title={ (id) ": " (replica.state) } tabindex=[is_dense.then_some("-1")]
                data-key=(id) data-group=(id.deployment)
            {
                @if !is_dense { span { (id.deployment) } b { (id.service) } }
            }
        }
    }

    fn render_data(&self, node: &NodeName, is_dense: bool) -> Html {
        let is_standing =
            |copy: &&VolumeCopy| copy.role == CopyRole::Standing && copy.node == *node;
        html! {
            @for volume in self.volumes.iter().filter(|volume| volume.state != VolumeState::Spare) {
                @if volume.summary.node == *node { (self.render_volume(volume, None, is_dense)) }
                @for copy in volume.copies.iter().filter(is_standing) {
                    (self.render_volume(volume, Some(copy), is_dense))
                }
            }
        }
    }

    fn render_volume(
        &self,
        volume: &VolumeDetails,
        copy: Option<&VolumeCopy>,
        is_dense: bool,
    ) -> Html {
        let deployment = &volume.summary.deployment;
        let (remark, is_failing) = match copy {
            Some(VolumeCopy { error: Some(_), .. }) => ("copy failed".to_owned(), true),
            Some(VolumeCopy { taken_at: Some(at), .. }) if !is_dense => {
                (format!("copy, {} old", units::age(self.visit.now, *at)), false)
            }
            Some(VolumeCopy { taken_at: Some(_), .. }) => ("copy".to_owned(), false),
            Some(_) => ("first copy".to_owned(), false),
            None if volume.state == VolumeState::InUse => (String::new(), false),
            None => (volume.state.to_string(), volume.state == VolumeState::Missing),
        };

        html! {
            a.(self.find_hue(deployment)).copy[copy.is_some()].failing[is_failing]
                href=(link_to("explain", &volume.id)) title={ (volume.id) " " (remark) }
                tabindex=[is_dense.then_some("-1")] data-group=(deployment)
            {
                i {}
                @if !is_dense { span { (volume.id) " " small { (remark) } } }
            }
        }
    }
}

/// Returns whether a replica is only history, like the last runs of a schedule.
fn has_ended(replica: &ReplicaStatus) -> bool {
    replica.state.tone() == Tone::Idle
        || (replica.tick.is_some() && replica.state.tone() == Tone::Bad)
}
