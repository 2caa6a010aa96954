//! Converts the status of the floating address and of the DNS records.

use super::{InvalidMessage, parse, parse_all};
use crate::{
    model::{DnsRecordsStatus, EdgeStatus, FloatingAddressStatus, TrafficExclusion},
    pb,
};

impl From<EdgeStatus> for pb::EdgeStatus {
    fn from(status: EdgeStatus) -> Self {
        let excluded = status.excluded_nodes.iter();
        Self {
            floating_address: status.floating_address.map(|floating| pb::FloatingAddressStatus {
                address: floating.address.to_string(),
                holder: floating.holder.map(|name| name.to_string()),
                problem: floating.problem,
            }),
            dns_records: status.dns_records.map(|records| pb::DnsRecordsStatus {
                name: records.name,
                addresses: records.addresses.iter().map(ToString::to_string).collect(),
                nodes: records.nodes.iter().map(ToString::to_string).collect(),
                problem: records.problem,
            }),
            excluded_nodes: excluded
                .map(|(node, why)| (node.to_string(), why.to_string()))
                .collect(),
        }
    }
}

impl TryFrom<pb::EdgeStatus> for EdgeStatus {
    type Error = InvalidMessage;

    fn try_from(message: pb::EdgeStatus) -> Result<Self, InvalidMessage> {
        let mut status = Self::default();
        if let Some(own) = message.floating_address {
            status.floating_address = Some(FloatingAddressStatus {
                address: parse("address", &own.address)?,
                holder: own.holder.map(|name| parse("holder", &name)).transpose()?,
                problem: own.problem,
            });
        }
        if let Some(own) = message.dns_records {
            status.dns_records = Some(DnsRecordsStatus {
                name: own.name,
                addresses: parse_all("addresses", &own.addresses)?,
                nodes: parse_all("nodes", &own.nodes)?,
                problem: own.problem,
            });
        }
        for (node, reason) in message.excluded_nodes {
            let reason = TrafficExclusion::from_name(&reason).unwrap_or(TrafficExclusion::Other);
            status.excluded_nodes.insert(parse("excluded_nodes", &node)?, reason);
        }
        Ok(status)
    }
}
