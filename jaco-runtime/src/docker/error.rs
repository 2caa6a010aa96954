//! Converts errors of the Docker client by their kind and status, never by their message.

use std::{io, iter::successors};

use bollard::errors::Error;

use super::DockerRuntime;
use crate::container::RuntimeError;

/// Converts the error of a result.
pub(super) trait EngineResult<T> {
    /// Converts the error of the request `operation`.
    fn engine(self, runtime: &DockerRuntime, operation: &'static str) -> Result<T, RuntimeError>;
}

impl<T> EngineResult<T> for Result<T, Error> {
    fn engine(self, runtime: &DockerRuntime, operation: &'static str) -> Result<T, RuntimeError> {
        self.map_err(|error| from(error, runtime, operation))
    }
}

pub(super) fn from(error: Error, runtime: &DockerRuntime, operation: &'static str) -> RuntimeError {
    match error {
        Error::DockerResponseServerError { status_code, message } => answer(status_code, message),
        Error::DockerStreamError { error } => RuntimeError::Refused { status: 500, message: error },
        // The engine runs, but its queue of new connections is full.
        _ if would_block(&error) => RuntimeError::TimedOut { operation },
        Error::RequestTimeoutError => RuntimeError::TimedOut { operation },
        Error::IOError { .. }
        | Error::HyperResponseError { .. }
        | Error::HyperLegacyError { .. }
        | Error::SocketNotFoundError(_) => RuntimeError::Unreachable {
            endpoint: runtime.socket().display().to_string(),
            source: innermost(error).into(),
        },
        other => RuntimeError::NotUnderstood { operation, source: other.into() },
    }
}

fn would_block(error: &Error) -> bool {
    let mut causes = successors(Some(error as &dyn std::error::Error), |cause| (*cause).source());
    causes.any(|cause| {
        cause.downcast_ref::<io::Error>().is_some_and(|e| e.kind() == io::ErrorKind::WouldBlock)
    })
}

/// Converts an error response of the engine.
pub(super) fn answer(status: u16, message: String) -> RuntimeError {
    match status {
        404 => RuntimeError::NotFound { message },
        409 => RuntimeError::Conflict { message },
        _ => RuntimeError::Refused { status, message },
    }
}

/// Shows only the innermost error. The connector wraps it several times.
#[derive(Debug)]
struct Innermost(Error);

fn innermost(error: Error) -> Innermost {
    Innermost(error)
}

impl std::fmt::Display for Innermost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut deepest: &dyn std::error::Error = &self.0;
        while let Some(next) = deepest.source() {
            deepest = next;
        }
        std::fmt::Display::fmt(deepest, f)
    }
}

impl std::error::Error for Innermost {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        std::error::Error::source(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use rustix::net::{AddressFamily, SocketAddrUnix, SocketType, bind, listen, socket};

    use super::*;
    use crate::container::ContainerRuntime as _;

    #[tokio::test]
    async fn an_engine_whose_queue_of_connections_is_full_is_not_down() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("docker.sock");
        let listener = socket(AddressFamily::UNIX, SocketType::STREAM, None).unwrap();
        bind(&listener, &SocketAddrUnix::new(&path).unwrap()).unwrap();
        listen(&listener, 0).unwrap();
        let mut waiting = Vec::new();
        while let Ok(connection) = tokio::net::UnixStream::connect(&path).await {
            waiting.push(connection);
        }
        let error = DockerRuntime::lazy(path.to_str().unwrap()).unwrap().ping().await.unwrap_err();
        assert!(!error.is_unreachable(), "{error}");
    }
}
