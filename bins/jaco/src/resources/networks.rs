//! Implements `jaco get networks`, which lists the networks with their services.

use jaco_client::Client;
use jaco_model::model::NodeName;

use crate::{
    error::Error,
    output::{Output, table::Table},
};

/// Prints all networks, shared ones first.
///
/// # Errors
/// Any error of the request.
pub(crate) async fn run(client: &Client, out: &mut Output) -> Result<(), Error> {
    let networks = client.networks().await?;
    out.result(&networks, |out| {
        let mut table = Table::new(&["NETWORK", "SHARED", "SERVICES", "NODES"]);
        for network in &networks {
            let nodes: Vec<&str> = network.nodes.iter().map(NodeName::as_str).collect();
            table.row([
                network.name.as_str().into(),
                if network.shared { "yes" } else { "no" }.into(),
                network.services.join(", ").into(),
                nodes.join(", ").into(),
            ]);
        }
        let table = table.render(out);
        out.text(&table)
    })
}
