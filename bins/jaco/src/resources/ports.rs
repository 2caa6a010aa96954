//! Implements `jaco get ports`, which lists the ports that the nodes open for services.

use std::net::{IpAddr, SocketAddr};

use jaco_client::Client;
use jaco_model::model::PortSummary;

use crate::{
    error::Error,
    output::{Output, table::Table},
};

/// Prints all published ports.
///
/// # Errors
/// Any error of the request.
pub(crate) async fn run(client: &Client, out: &mut Output) -> Result<(), Error> {
    let mut ports = Vec::new();
    for port in client.ports().await? {
        ports.push(PortRow { port, address: None });
    }
    for bound in client.bound_ports().await? {
        ports.push(PortRow { port: bound.port, address: Some(bound.address) });
    }

    out.result(&ports, |out| {
        let mut table = Table::new(&["PORT", "SERVICE", "CONTAINER PORT"]);
        for PortRow { port, address } in &ports {
            let place = address.map_or_else(
                || port.port.to_string(),
                |ip| SocketAddr::new(ip, port.port).to_string(),
            );
            table.row([
                format!("{place}/{}", port.protocol).into(),
                format!("{}/{}", port.deployment, port.service).into(),
                port.target.to_string().into(),
            ]);
        }
        let table = table.render(out);
        out.text(&table)
    })
}

#[derive(serde::Serialize)]
struct PortRow {
    #[serde(flatten)]
    port: PortSummary,
    #[serde(skip_serializing_if = "Option::is_none")]
    address: Option<IpAddr>,
}
