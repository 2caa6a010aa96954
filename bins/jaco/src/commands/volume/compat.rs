//! Keeps `--node` working where `--from` or `--to` has replaced it.

use jaco_model::model::NodeName;

use crate::output::Output;

/// The deprecated `--node` of a command in which it means `--from`.
#[derive(Debug, clap::Args)]
pub(super) struct NodeAsSource {
    #[arg(long, value_name = "NODE", hide = true, conflicts_with = "from")]
    node: Option<NodeName>,
}

/// The deprecated `--node` of a command in which it means `--to`.
#[derive(Debug, clap::Args)]
pub(super) struct NodeAsTarget {
    #[arg(long, value_name = "NODE", hide = true, conflicts_with = "to")]
    node: Option<NodeName>,
}

impl NodeAsSource {
    /// Returns the node, with a warning if it was specified.
    pub(super) fn read(&self, out: &Output) -> Option<NodeName> {
        let node = self.node.clone()?;
        out.warn(&format!("`--node` is deprecated for this command; use `--from {node}`"));
        Some(node)
    }
}

impl NodeAsTarget {
    /// Returns the node, with a warning if it was specified.
    pub(super) fn read(&self, out: &Output) -> Option<NodeName> {
        let node = self.node.clone()?;
        out.warn(&format!("`--node` is deprecated for this command; use `--to {node}`"));
        Some(node)
    }
}
