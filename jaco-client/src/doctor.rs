//! Diagnoses the network of nodes.

use futures::TryStreamExt as _;
use jaco_model::{
    model::{DoctorReport, NodeName},
    pb,
};

use crate::{Client, Error, call::MAX_MESSAGE_BYTES, retry::Idempotent};

/// # Diagnosis
impl Client {
    /// Checks the network of one node or of all nodes. Returns the reports sorted by node. With `repair`, the nodes
    /// also repair what they can. A node that does not answer has a report that says so.
    ///
    /// # Errors
    /// `unknown_node`; `permission_denied` when a caller who is not an administrator asks for a repair; an error when
    /// the server does not answer.
    pub async fn diagnose(
        &self,
        node: Option<&NodeName>,
        repair: bool,
    ) -> Result<Vec<DoctorReport>, Error> {
        let node = node.map(NodeName::to_string).unwrap_or_default();
        let request = pb::DiagnoseRequest { node, repair };
        let reports = self
            .call(Idempotent::Yes, &request, |c, r| async move {
                pb::nodes_client::NodesClient::new(c)
                    .max_decoding_message_size(MAX_MESSAGE_BYTES)
                    .diagnose(r)
                    .await
            })
            .await?;
        let read = |report: pb::DoctorReport| DoctorReport::try_from(report).map_err(Error::answer);
        let mut reports: Vec<_> = reports
            .map_err(Error::from)
            .and_then(async |report| read(report))
            .try_collect()
            .await?;
        reports.sort_by(|a, b| a.node.cmp(&b.node));
        Ok(reports)
    }
}
