//! Targets for the protobuf messages of the API. A value of the model must be equal after it is encoded and decoded.

use std::fmt::Debug;

use jaco_manifest::{Diagnostic, Source};
use jaco_model::{error::ApiError, model, pb};
use prost::Message;

/// Decodes a message. The first byte selects its type.
pub(crate) fn messages(data: &[u8]) {
    let Some((kind, rest)) = data.split_first() else { return };
    let Some(read) = READERS.get(usize::from(*kind)) else { return };
    read(rest);
}

const READERS: [fn(&[u8]); 24] = [
    apply,
    status,
    back_and_forth::<pb::Node, model::Node>,
    back_and_forth::<pb::MemberStatus, model::MemberStatus>,
    back_and_forth::<pb::ClusterStatusResponse, model::ClusterStatus>,
    back_and_forth::<pb::Route, model::RouteDefinition<model::Hidden>>,
    back_and_forth::<pb::ServiceStatus, model::ServiceStatus>,
    back_and_forth::<pb::RolloutStatus, model::RolloutStatus>,
    back_and_forth::<pb::DeploymentStatus, model::DeploymentStatus>,
    back_and_forth::<pb::Difference, model::Difference>,
    back_and_forth::<pb::AuditEvent, model::AuditEvent>,
    back_and_forth::<pb::Reason, model::Reason>,
    back_and_forth::<pb::ReplicaStatus, model::ReplicaStatus>,
    back_and_forth::<pb::ReplicaEvent, model::ReplicaEvent>,
    back_and_forth::<pb::Diagnostic, Diagnostic>,
    back_and_forth::<pb::Actor, model::Actor>,
    back_and_forth::<pb::OperatorToken, model::OperatorToken>,
    back_and_forth::<pb::TerminalSize, model::TerminalSize>,
    back_and_forth::<pb::PathInfo, model::PathInfo>,
    back_and_forth::<pb::NodeUsage, model::NodeUsage>,
    back_and_forth::<pb::ReplicaUsage, model::ReplicaUsage>,
    back_and_forth::<pb::RegistryLogin, model::RegistryLogin>,
    back_and_forth::<pb::StoredImage, model::StoredImage>,
    back_and_forth::<pb::ImageSummary, model::ImageSummary>,
];

fn back_and_forth<P, M>(data: &[u8])
where
    P: Message + Default + From<M>,
    M: TryFrom<P, Error: Debug> + Clone + PartialEq + Debug,
{
    let Ok(message) = P::decode(data) else { return };
    let Ok(value) = M::try_from(message) else { return };
    let sent = P::from(value.clone()).encode_to_vec();
    let read = P::decode(sent.as_slice()).expect("what is written is read");
    assert_eq!(M::try_from(read).expect("a value of the model is valid"), value);
}

/// Checks the manifest of an apply request as the server does.
fn apply(data: &[u8]) {
    let Ok(request) = pb::ApplyRequest::decode(data) else { return };
    let jaco = Source { name: request.jaco_name, text: request.jaco };
    let compose = Source { name: request.compose_name, text: request.compose };
    match jaco_manifest::check(&jaco, &compose) {
        Ok(_) => {}
        Err(found) => assert!(!found.is_empty()),
    }
}

/// Decodes the details of a failed call as the client does.
fn status(data: &[u8]) {
    let details = data.to_vec().into();
    let status = tonic::Status::with_details(tonic::Code::Internal, "message", details);
    let error = ApiError::from(status);
    let again = ApiError::from(tonic::Status::from(error.clone()));
    assert_eq!((again.code, again.message), (error.code, error.message));
}
