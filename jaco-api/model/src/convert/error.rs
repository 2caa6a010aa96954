//! Converts errors and diagnostics to and from `google.rpc.Status` with `ErrorInfo` (AIP-193).

use prost::Message as _;
use tonic::{Code, Status};

use super::rpc_status::{Any, ErrorInfo, RpcStatus};
use crate::{
    diagnostic::Diagnostic,
    error::{ApiError, DOMAIN, ErrorCode},
    pb,
};

const ERROR_INFO: &str = "type.googleapis.com/google.rpc.ErrorInfo";
const DIAGNOSTICS: &str = "type.googleapis.com/jaco.v1.Diagnostics";

/// Limit of the size of the diagnostics in a status, which is sent in HTTP/2 trailers. Peers accept trailers of up
/// to 16 KiB.
const MAX_DIAGNOSTICS_BYTES: usize = 6 * 1024;

/// Returns the diagnostics that fit into a status, and the number of those that do not.
fn fit_into_status(diagnostics: Vec<Diagnostic>) -> (pb::Diagnostics, usize) {
    let total = diagnostics.len();
    let mut size = 0;
    let items: Vec<pb::Diagnostic> = diagnostics
        .into_iter()
        .map(pb::Diagnostic::from)
        .take_while(|d| {
            size += d.encoded_len();
            size <= MAX_DIAGNOSTICS_BYTES
        })
        .collect();
    let left = total - items.len();
    (pb::Diagnostics { items }, left)
}

impl From<ApiError> for Status {
    fn from(e: ApiError) -> Self {
        let (diagnostics, left) = fit_into_status(e.diagnostics);
        let mut metadata = e.details;
        if left > 0 {
            metadata.insert("more_problems".to_owned(), left.to_string());
        }
        let info =
            ErrorInfo { reason: e.code.as_str().to_owned(), domain: DOMAIN.to_owned(), metadata };
        let any = |type_url: &str, value| Any { type_url: type_url.to_owned(), value };
        let mut details = vec![any(ERROR_INFO, info.encode_to_vec())];
        if !diagnostics.items.is_empty() {
            details.push(any(DIAGNOSTICS, diagnostics.encode_to_vec()));
        }
        let code = e.code.grpc();
        let status = RpcStatus { code: code as i32, message: e.message.clone(), details };
        Self::with_details(code, e.message, status.encode_to_vec().into())
    }
}

impl From<Status> for ApiError {
    /// Derives the error code from the gRPC code if the status has no `ErrorInfo` of JACO.
    fn from(status: Status) -> Self {
        let fallback = || Self::new(code_of(status.code()), status.message());
        let Ok(rpc) = RpcStatus::decode(status.details()) else { return fallback() };
        let mut error = None;
        let mut diagnostics = Vec::new();
        for any in &rpc.details {
            match any.type_url.as_str() {
                ERROR_INFO => {
                    let Ok(info) = ErrorInfo::decode(&*any.value) else { continue };
                    if info.domain == DOMAIN {
                        error = info.reason.parse::<ErrorCode>().ok().map(|code| Self {
                            code,
                            message: status.message().to_owned(),
                            details: info.metadata,
                            diagnostics: Vec::new(),
                        });
                    }
                }
                DIAGNOSTICS => {
                    let Ok(list) = pb::Diagnostics::decode(&*any.value) else { continue };
                    diagnostics.extend(list.items.into_iter().filter_map(|d| d.try_into().ok()));
                }
                _ => {}
            }
        }
        let mut error = error.unwrap_or_else(fallback);
        error.diagnostics = diagnostics;
        error
    }
}

/// Returns true if a status has an error code of JACO. Other ones come from the transport or from another server.
#[must_use]
pub fn has_error_code(status: &Status) -> bool {
    RpcStatus::decode(status.details()).is_ok_and(|rpc| {
        rpc.details
            .iter()
            .filter(|any| any.type_url == ERROR_INFO)
            .any(|any| ErrorInfo::decode(&*any.value).is_ok_and(|info| info.domain == DOMAIN))
    })
}

fn code_of(code: Code) -> ErrorCode {
    match code {
        Code::Unauthenticated => ErrorCode::TokenInvalid,
        Code::PermissionDenied => ErrorCode::PermissionDenied,
        Code::InvalidArgument | Code::OutOfRange => ErrorCode::ValidationFailed,
        Code::Unavailable => ErrorCode::NoLeader,
        Code::Unimplemented => ErrorCode::VersionMismatch,
        Code::Aborted => ErrorCode::Conflict,
        Code::ResourceExhausted => ErrorCode::RateLimited,
        _ => ErrorCode::Internal,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnostic::Severity;

    #[test]
    fn every_code_survives_the_wire() {
        for code in ErrorCode::ALL {
            let sent = ApiError::new(*code, "because").with("service", "web");
            let status = Status::from(sent.clone());
            assert_eq!(status.code(), code.grpc());
            assert!(has_error_code(&status));
            assert_eq!(ApiError::from(status), sent);
        }
        assert!(!has_error_code(&Status::unavailable("the connection is closed")));
    }

    #[test]
    fn a_status_has_the_bytes_of_google_rpc_status() {
        let field = |tag: u8, value: &[u8]| [&[tag, value.len() as u8][..], value].concat();
        let entry = [field(0x0a, b"hint"), field(0x12, b"wait")].concat();
        let info = [field(0x0a, b"no_leader"), field(0x12, b"jaco.sh"), field(0x1a, &entry)];
        let any = [field(0x0a, ERROR_INFO.as_bytes()), field(0x12, &info.concat())].concat();
        let code = vec![0x08, Code::Unavailable as u8];
        let expected = [code, field(0x12, b"no leader"), field(0x1a, &any)].concat();
        let sent = ApiError::new(ErrorCode::NoLeader, "no leader").with("hint", "wait");
        assert_eq!(Status::from(sent).details(), expected);
    }

    #[test]
    fn diagnostics_are_cut_to_what_a_trailer_may_hold() {
        let problem = Diagnostic {
            severity: Severity::Error,
            code: ErrorCode::ValidationFailed,
            file: "compose.yml".into(),
            line: 1,
            column: 1,
            length: 1,
            source: "x".repeat(100),
            path: "services.web".into(),
            message: "is wrong".into(),
            hint: None,
            topic: None,
        };
        let mut sent = ApiError::new(ErrorCode::ValidationFailed, "100 problems");
        sent.diagnostics = vec![problem; 100];
        let status = Status::from(sent);
        assert!(status.details().len() < 8 * 1024);
        let got = ApiError::from(status);
        let more: usize = got.details["more_problems"].parse().unwrap();
        assert_eq!(got.diagnostics.len() + more, 100);
        assert!(got.diagnostics.len() > 10);
    }
}
