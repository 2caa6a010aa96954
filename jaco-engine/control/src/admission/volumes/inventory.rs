//! What nodes report about their volumes.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::{DeploymentName, Lineage, NodeId, StorageName};
use serde::{Deserialize, Serialize};

/// The facts about volumes that a node is asked for, in addition to the list of its volumes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct VolumeQuery {
    /// The deployment that is about to be applied. The node then checks its sent files and directories for writes, and
    /// lists the containers outside JACO.
    pub deployment: Option<DeploymentName>,
    /// True if the node measures the recorded volumes.
    pub measure: bool,
}

/// The volumes of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct NodeInventory {
    /// The volumes of its engine, and the recorded host paths that exist, by name.
    pub volumes: BTreeMap<StorageName, FoundVolume>,
    /// The running containers that the cluster does not manage.
    pub foreign_containers: Vec<ForeignContainer>,
    /// The lineages of the volumes, and of the deployment's directories, that have outlived their rows.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub left_data: BTreeMap<StorageName, Lineage>,
    /// True if its engine can mount a path inside a volume.
    pub mounts_subpaths: bool,
    /// True if its disk is so full that it would empty its trash.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_out_of_space: bool,
}

/// A volume as its node sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FoundVolume {
    /// Its creator.
    pub creator: VolumeCreator,
    /// The name of its driver.
    pub driver: String,
    /// The options of its driver.
    pub options: BTreeMap<String, String>,
    /// True if it is known to contain nothing.
    pub is_empty: bool,
    /// True if it holds a sent file or directory to which no container has written.
    pub is_unwritten: bool,
    /// True if it lacks the lineage that its row has, so that the recorded data is missing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_other_data: bool,
    /// True if it has the files of a database server. Only a query for a deployment finds that out.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_database: bool,
    /// True if the node cannot reach its files, and therefore cannot move them to the trash.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_out_of_reach: bool,
    /// Its disk usage, if that was measured.
    pub size_bytes: Option<u64>,
}

/// The creator of a volume, according to its labels.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeCreator {
    /// This cluster, for a deployment.
    Cluster(DeploymentName),
    /// Docker Compose.
    Compose {
        /// The name of the project.
        project: String,
    },
    /// Any other creator.
    #[default]
    Other,
}

/// A running container that the cluster does not manage.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ForeignContainer {
    /// Its name in the engine.
    pub name: String,
    /// Its project in Docker Compose.
    pub project: Option<String>,
    /// The volumes and the absolute paths to which it may write.
    pub written: BTreeSet<String>,
}

/// The inventories of the nodes that have answered.
pub(crate) type Inventories = BTreeMap<NodeId, NodeInventory>;

impl NodeInventory {
    /// Returns whether the node has the data that is recorded under this name.
    pub fn has_recorded(&self, name: &StorageName) -> bool {
        // The apply gives data that was left in place its row back.
        self.volumes.get(name).is_some_and(|found| !found.is_other_data)
            || self.left_data.contains_key(name)
    }
}

impl FoundVolume {
    /// Returns whether JACO takes the volume over from somebody else if it uses it.
    pub fn is_foreign(&self) -> bool {
        !matches!(self.creator, VolumeCreator::Cluster(_))
    }
}
