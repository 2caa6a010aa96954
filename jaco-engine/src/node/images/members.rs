//! Fetches the images that the replicas of this node need from other nodes, or else from the
//! cluster's backups.

use async_trait::async_trait;
use jaco_control::rpc::fetch_image;
use jaco_runtime::{
    RuntimeError,
    container::{ImageRef, ImageSource},
};

use crate::node::backups::BackupTargets;

/// The other members of the cluster, and the backups of their images.
pub(crate) struct OtherNodes(pub(crate) BackupTargets);

#[async_trait]
impl ImageSource for OtherNodes {
    async fn fetch(&self, image: &ImageRef) -> Result<bool, RuntimeError> {
        let BackupTargets { api, membership, .. } = &self.0;
        let wanted = (image.name.as_str(), image.platform.as_deref());
        let mut fetched = fetch_image(api, membership, wanted, None).await;

        if fetched != Ok(true) {
            fetched = match self.0.restore_image(image).await {
                Ok(false) => fetched,
                restored => restored,
            };
        }
        fetched.map_err(|error| RuntimeError::PullFailed {
            image: image.name.clone(),
            message: error.message,
        })
    }
}
