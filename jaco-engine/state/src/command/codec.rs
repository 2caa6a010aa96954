//! Encodes and decodes log entries and outcomes as versioned protobuf (`log.proto`).
//!
//! An entry is decoded in full or not at all. A command or field that this version does not know is an error that
//! stops the node: skipping it would make the node's state differ from that of the others.

use jaco_model::{
    convert::{InvalidMessage, convert_all, parse},
    model::{NodeId, Timestamp},
    pb,
};
use prost::Message as _;

use super::{Command, Envelope, Outcome};
use crate::state::row::{Row, from_json, json, required};

/// The reasons why a log entry or an outcome cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    /// The bytes are not valid protobuf.
    #[error("a log entry cannot be read")]
    Malformed(#[from] prost::DecodeError),
    /// A newer version of JACO wrote a command this one does not have.
    #[error(
        "the log contains command {number}, which this version of JACO does not know: \
         upgrade this node"
    )]
    UnknownCommand {
        /// Its field number in `LogEntry`; 0 if the entry contains no command.
        number: u32,
    },
    /// A newer version of JACO wrote a field this one does not have.
    #[error("a log entry has a field that this version of JACO does not know: upgrade this node")]
    UnknownField,
    /// A value in it breaks a rule of the model.
    #[error("a log entry contains an invalid value")]
    Invalid(#[from] InvalidMessage),
}

/// Encodes a log entry.
#[must_use]
pub fn encode(envelope: &Envelope) -> Vec<u8> {
    pb::LogEntry {
        at: envelope.at.0,
        actor: Some(envelope.actor.clone().into()),
        request_id: envelope.request_id.clone(),
        command: Some(envelope.command.write()),
    }
    .encode_to_vec()
}

/// Decodes the output of [`encode`].
///
/// # Errors
/// [`DecodeError`]. The caller must not skip the entry.
pub fn decode(bytes: &[u8]) -> Result<Envelope, DecodeError> {
    let m = pb::LogEntry::decode(bytes)?;
    let len = m.encoded_len();
    let Some(command) = m.command else {
        return Err(DecodeError::UnknownCommand { number: command_number(bytes) });
    };
    if len != bytes.len() {
        return Err(DecodeError::UnknownField);
    }
    Ok(Envelope {
        at: Timestamp(m.at),
        actor: required("actor", m.actor)?.try_into()?,
        request_id: m.request_id,
        command: Command::read(command)?,
    })
}

/// Returns the field number of the command in an entry, or 0 if there is none.
fn command_number(mut bytes: &[u8]) -> u32 {
    use prost::encoding::{DecodeContext, decode_key, skip_field};
    while let Ok((number, wire)) = decode_key(&mut bytes) {
        if number >= 16 {
            return number;
        }
        if skip_field(wire, number, &mut bytes, DecodeContext::default()).is_err() {
            break;
        }
    }
    0
}

/// Encodes an outcome.
#[must_use]
pub fn encode_outcome(outcome: &Outcome) -> Vec<u8> {
    use pb::log_outcome::{
        Admitted, Deleted, Done, KeyReserved, Outcome as Wire, RevisionInForce, RolledBack,
        TaskCreated,
    };
    let wire = match outcome {
        Outcome::Done => Wire::Done(Done {}),
        Outcome::Revision { number, changed } => {
            Wire::Revision(RevisionInForce { number: *number, changed: *changed })
        }
        Outcome::RolledBack { restored, number } => {
            Wire::RolledBack(RolledBack { restored: *restored, number: *number })
        }
        Outcome::Deleted { volumes } => {
            Wire::Deleted(Deleted { volumes: convert_all(volumes.clone()) })
        }
        Outcome::Admitted { node } => Wire::Admitted(Admitted { node: node.0 }),
        Outcome::KeyReserved { key_id } => Wire::KeyReserved(KeyReserved { key_id: *key_id }),
        Outcome::TaskCreated { replica, node } => {
            Wire::TaskCreated(TaskCreated { replica: replica.to_string(), node: node.0 })
        }
        Outcome::Rejected(error) => Wire::Rejected(json(error)),
    };
    pb::LogOutcome { outcome: Some(wire) }.encode_to_vec()
}

/// Decodes the output of [`encode_outcome`].
///
/// # Errors
/// [`DecodeError`] if the bytes are invalid or of a newer version.
pub fn decode_outcome(bytes: &[u8]) -> Result<Outcome, DecodeError> {
    use pb::log_outcome::Outcome as Wire;
    let m = pb::LogOutcome::decode(bytes)?;
    if m.encoded_len() != bytes.len() {
        return Err(DecodeError::UnknownField);
    }
    Ok(match required("outcome", m.outcome)? {
        Wire::Done(_) => Outcome::Done,
        Wire::Revision(r) => Outcome::Revision { number: r.number, changed: r.changed },
        Wire::RolledBack(r) => Outcome::RolledBack { restored: r.restored, number: r.number },
        Wire::Deleted(d) => Outcome::Deleted { volumes: convert_all(d.volumes) },
        Wire::Admitted(a) => Outcome::Admitted { node: NodeId(a.node) },
        Wire::KeyReserved(k) => Outcome::KeyReserved { key_id: k.key_id },
        Wire::TaskCreated(t) => {
            Outcome::TaskCreated { replica: parse("replica", &t.replica)?, node: NodeId(t.node) }
        }
        Wire::Rejected(bytes) => Outcome::Rejected(from_json("rejected", &bytes)?),
    })
}
