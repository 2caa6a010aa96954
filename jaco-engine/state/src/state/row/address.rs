//! Converts virtual addresses of services.

use jaco_model::{
    convert::{InvalidMessage, parse},
    model::{Timestamp, VirtualAddress, VirtualAddressKey},
    pb,
};

use super::Row;
use crate::state::ReleasedAddress;

impl Row for VirtualAddress {
    type Message = pb::VirtualAddressRow;
    fn write(&self) -> pb::VirtualAddressRow {
        pb::VirtualAddressRow {
            deployment: self.key.deployment.to_string(),
            network: self.key.network.to_string(),
            service: self.key.service.to_string(),
            address: self.address.to_string(),
        }
    }
    fn read(m: pb::VirtualAddressRow) -> Result<Self, InvalidMessage> {
        let key = VirtualAddressKey {
            deployment: parse("deployment", &m.deployment)?,
            network: parse("network", &m.network)?,
            service: parse("service", &m.service)?,
        };
        Ok(Self { key, address: parse("address", &m.address)? })
    }
}

impl Row for ReleasedAddress {
    type Message = pb::ReleasedAddressRow;
    fn write(&self) -> pb::ReleasedAddressRow {
        pb::ReleasedAddressRow { row: Some(self.row.write()), at: self.at.0 }
    }
    fn read(m: pb::ReleasedAddressRow) -> Result<Self, InvalidMessage> {
        // An absent row has empty names, which are invalid.
        let row = VirtualAddress::read(m.row.unwrap_or_default())?;
        Ok(Self { row, at: Timestamp(m.at) })
    }
}
