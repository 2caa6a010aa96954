//! Talks to the API of a container engine, without starting `docker` for each request.

use std::{
    fmt::Write as _,
    io::{self, Read as _, Write as _},
    os::unix::net::UnixStream,
    path::Path,
    time::Duration,
};

use serde_json::Value;

use crate::{HarnessError, Result};

const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// A busy engine needs long to remove many containers at once.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(120);

/// Requests the document at `path` from the engine behind a socket. Returns `None` if it does not exist.
///
/// # Errors
/// The engine does not answer, or answers with an error.
pub(crate) fn get(socket: &Path, path: &str) -> Result<Option<Value>> {
    let Some(body) = get_text(socket, path)? else { return Ok(None) };
    serde_json::from_str(&body).map(Some).map_err(|source| HarnessError::NotJson {
        line: line(socket, "GET", path),
        output: body,
        source,
    })
}

/// Works like [`get`] for any text.
///
/// # Errors
/// The engine does not answer, or answers with an error.
pub(crate) fn get_text(socket: &Path, path: &str) -> Result<Option<String>> {
    request(socket, "GET", path, None)
}

/// Sends a request that changes something. Does nothing if `path` does not exist.
///
/// # Errors
/// The engine does not answer, or refuses the change.
pub(crate) fn change(socket: &Path, method: &str, path: &str, body: Option<&Value>) -> Result<()> {
    request(socket, method, path, body).map(drop)
}

/// Returns the body of the answer, or `None` if `path` does not exist.
fn request(
    socket: &Path,
    method: &str,
    path: &str,
    body: Option<&Value>,
) -> Result<Option<String>> {
    let failed = |status: String, output: &str| HarnessError::Command {
        line: line(socket, method, path),
        status,
        output: output.to_owned(),
    };
    let answer = exchange(socket, method, path, body);
    let answer = answer.map_err(|error| failed(error.to_string(), ""))?;
    let answer = String::from_utf8_lossy(&answer);
    let (head, body) =
        answer.split_once("\r\n\r\n").ok_or_else(|| failed("no answer".to_owned(), &answer))?;
    match head.split(' ').nth(1) {
        Some("200" | "204") => Ok(Some(body.to_owned())),
        Some("404") => Ok(None),
        status => Err(failed(status.unwrap_or("no status").to_owned(), body)),
    }
}

/// Describes a request for errors.
fn line(socket: &Path, method: &str, path: &str) -> String {
    format!("{method} {path} of {}", socket.display())
}

/// Engines send the whole body at once in HTTP/1.0, and close the connection after it.
fn exchange(socket: &Path, method: &str, path: &str, body: Option<&Value>) -> io::Result<Vec<u8>> {
    let mut stream = UnixStream::connect(socket)?;
    let timeout = if method == "GET" { READ_TIMEOUT } else { CHANGE_TIMEOUT };
    stream.set_read_timeout(Some(timeout))?;
    let body = body.map(Value::to_string).unwrap_or_default();
    let request = format!(
        "{method} {path} HTTP/1.0\r\nHost: engine\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes())?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer)?;
    Ok(answer)
}

/// Encodes a value for the query of a URL.
pub(crate) fn encode(value: &str) -> String {
    value.bytes().fold(String::new(), |mut encoded, byte| {
        if byte.is_ascii_alphanumeric() {
            encoded.push(byte.into());
        } else {
            let _ = write!(encoded, "%{byte:02X}");
        }
        encoded
    })
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead as _, BufReader},
        os::unix::net::UnixListener,
    };

    use serde_json::json;

    use super::*;

    /// Answers one request at `socket`, and returns its first line and its body.
    fn answer_once(listener: &UnixListener, answer: &str) -> (String, String) {
        let (stream, _) = listener.accept().unwrap();
        let mut reader = BufReader::new(&stream);
        let mut lines = Vec::new();
        let mut length = 0;
        loop {
            let mut line = String::new();
            reader.read_line(&mut line).unwrap();
            if line.trim().is_empty() {
                break;
            }
            if let Some(text) = line.strip_prefix("Content-Length: ") {
                length = text.trim().parse().unwrap();
            }
            lines.push(line.trim().to_owned());
        }
        let mut body = vec![0; length];
        reader.read_exact(&mut body).unwrap();
        (&stream).write_all(answer.as_bytes()).unwrap();
        (lines.swap_remove(0), String::from_utf8(body).unwrap())
    }

    #[test]
    fn what_does_not_exist_is_no_error_and_a_refusal_is_one() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("engine.sock");
        let listener = UnixListener::bind(&socket).unwrap();
        let engine = std::thread::spawn(move || {
            [
                "HTTP/1.0 200 OK\r\nServer: engine\r\n\r\n{\"Version\":\"1\"}\n",
                "HTTP/1.0 404 Not Found\r\n\r\n{}",
                "HTTP/1.0 204 No Content\r\n\r\n",
                "HTTP/1.0 409 Conflict\r\n\r\nin use",
            ]
            .map(|answer| answer_once(&listener, answer))
        });
        assert_eq!(get(&socket, "/version").unwrap(), Some(json!({"Version": "1"})));
        assert_eq!(get(&socket, "/images/a/json").unwrap(), None);
        change(&socket, "DELETE", "/volumes/a", None).unwrap();
        let body = json!({"Force": true});
        let refused = change(&socket, "POST", "/networks/a/disconnect", Some(&body)).unwrap_err();
        assert!(refused.to_string().contains("409"), "{refused}");
        let requests = engine.join().unwrap();
        assert_eq!(requests[0], ("GET /version HTTP/1.0".to_owned(), String::new()));
        assert_eq!(requests[3].1, "{\"Force\":true}");
    }
}
