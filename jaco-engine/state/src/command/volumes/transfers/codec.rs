//! Encodes the commands about transfers.

use jaco_model::{
    convert::{InvalidMessage, parse},
    model::{DeletionCause, NodeId},
    pb,
};

use super::{AdvanceTransfer, StartTransfer, copies::RemoveCopy};
use crate::state::row::{Row, from_json, json};

impl Row for StartTransfer {
    type Message = pb::VolumeTransfer;
    fn write(&self) -> pb::VolumeTransfer {
        self.0.write()
    }
    fn read(m: pb::VolumeTransfer) -> Result<Self, InvalidMessage> {
        m.try_into().map(Self)
    }
}

impl Row for AdvanceTransfer {
    type Message = pb::AdvanceTransfer;
    fn write(&self) -> pb::AdvanceTransfer {
        pb::AdvanceTransfer { id: self.id.clone(), step: self.step, event: json(&self.event) }
    }
    fn read(m: pb::AdvanceTransfer) -> Result<Self, InvalidMessage> {
        Ok(Self { id: m.id, step: m.step, event: from_json("event", &m.event)? })
    }
}

impl Row for RemoveCopy {
    type Message = pb::RemoveCopy;
    fn write(&self) -> pb::RemoveCopy {
        let cause = (self.cause != DeletionCause::Requested).then(|| self.cause.to_string());
        pb::RemoveCopy { id: self.id.to_string(), cause, witness: self.witness.map(|node| node.0) }
    }
    fn read(m: pb::RemoveCopy) -> Result<Self, InvalidMessage> {
        let cause = m.cause.map(|cause| parse("cause", &cause)).transpose()?;
        let cause = cause.unwrap_or(DeletionCause::Requested);
        Ok(Self { id: m.id.into(), cause, witness: m.witness.map(NodeId) })
    }
}
