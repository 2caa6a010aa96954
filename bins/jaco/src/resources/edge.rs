//! Shows the floating address, the DNS records and the witnesses.

use jaco_model::model::{EdgeStatus, NodeName, RaftRole, units};

use crate::output::{
    style::upper,
    table::{Field, Table},
};

pub(crate) fn build_table(edge: &EdgeStatus) -> Table {
    let mut table = Table::new(&["ADDRESS", "KIND", "NODES", "RECORDS", "REASON"]);
    if let Some(own) = &edge.floating_address {
        table.row([
            own.address.to_string().into(),
            "floating".into(),
            Field::counted(units::join(&own.holder)),
            "".into(),
            own.problem.clone().unwrap_or_default().into(),
        ]);
    }
    if let Some(own) = &edge.dns_records {
        table.row([
            own.name.as_str().into(),
            "dns".into(),
            Field::counted(units::join(&own.nodes)),
            Field::counted(units::join(&own.addresses)),
            own.problem.clone().unwrap_or_default().into(),
        ]);
    }
    table
}

/// Returns the role of a node. A witness shows its role in Raft only while it does not just vote.
pub(crate) fn name_role(edge: &EdgeStatus, node: &NodeName, role: RaftRole) -> String {
    match (edge.is_witness(node), role) {
        (false, _) => upper(&role),
        (true, RaftRole::Voter) => "WITNESS".to_owned(),
        (true, _) => format!("WITNESS/{}", upper(&role)),
    }
}
