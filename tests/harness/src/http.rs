//! Fetches pages over HTTP from inside a network namespace, and reads the requests of other clients.

use std::{
    io::{self, BufRead, Read, Write},
    net::{SocketAddr, TcpStream},
    ops::RangeInclusive,
    path::Path,
    time::Duration,
};

use crate::{HarnessError, Result, Timeout, vantage::enter};

/// The usual time limit for a connection, and for each part of the response.
pub(crate) const REQUEST_TIMEOUT: Timeout = Timeout(Duration::from_secs(5));
/// The statuses of pages and redirects.
pub(crate) const SUCCESSFUL_STATUSES: RangeInclusive<u16> = 200..=399;

/// Fetches a page from inside the machine's own network.
///
/// # Errors
/// There is no answer, or it is an error.
pub fn http_get(url: &str) -> Result<String> {
    fetch(Path::new("/proc/self/ns/net"), ("GET", None), url, "")
}

/// Posts an empty body to the site `name` from the machine's own network.
///
/// # Errors
/// There is no answer, or it is an error.
pub fn http_post(name: &str, url: &str) -> Result<String> {
    fetch(Path::new("/proc/self/ns/net"), ("POST", Some(name)), url, "")
}

/// Sends a request to `http://address:port/path` from inside a network namespace. Returns the body of a
/// successful response. The Host header is the address unless `host` is given.
pub(crate) fn fetch(
    namespace: &Path,
    request: (&str, Option<&str>),
    url: &str,
    body: &str,
) -> Result<String> {
    let (method, host) = request;
    let request =
        HttpRequest { method, url, host, headers: "", body, expected: SUCCESSFUL_STATUSES };
    request.send(namespace, REQUEST_TIMEOUT)
}

/// A request, and the statuses with which it succeeds.
pub(crate) struct HttpRequest<'a> {
    pub(crate) method: &'a str,
    /// `http://address:port/path`.
    pub(crate) url: &'a str,
    /// The Host header, if it is not the address.
    pub(crate) host: Option<&'a str>,
    /// Further headers, each with its line end.
    pub(crate) headers: &'a str,
    pub(crate) body: &'a str,
    pub(crate) expected: RangeInclusive<u16>,
}

impl HttpRequest<'_> {
    /// Sends the request from inside a network namespace. Returns the body of a response with an expected status.
    pub(crate) fn send(self, namespace: &Path, Timeout(timeout): Timeout) -> Result<String> {
        let Self { method, url, host, headers, body, expected } = self;
        let failed = |output: String| HarnessError::Command {
            line: format!("{method} {url}"),
            status: "no page".to_owned(),
            output,
        };

        let (address, path) = split(url).ok_or_else(|| failed("not an http url".to_owned()))?;
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: {}\r\nContent-Length: {}\r\n\
             Connection: close\r\n{headers}\r\n{body}",
            host.map_or_else(|| address.to_string(), str::to_owned),
            body.len()
        );
        let exchange = enter(namespace, move || {
            let mut stream = TcpStream::connect_timeout(&address, timeout)?;
            stream.set_read_timeout(Some(timeout))?;
            stream.write_all(request.as_bytes())?;
            let mut answer = Vec::new();
            stream.read_to_end(&mut answer)?;
            Ok(String::from_utf8_lossy(&answer).into_owned())
        });
        let answer = exchange.map_err(|error| {
            let cause = std::error::Error::source(&error).map(ToString::to_string);
            failed(cause.unwrap_or_else(|| error.to_string()))
        })?;

        let status: u16 = answer.split(' ').nth(1).and_then(|s| s.parse().ok()).unwrap_or(0);
        match answer.split_once("\r\n\r\n") {
            Some((_, body)) if expected.contains(&status) => Ok(body.to_owned()),
            _ => Err(failed(answer)),
        }
    }
}

/// Reads a whole request. Returns its method with the path, and its body.
pub(crate) fn read_request(stream: &mut impl BufRead) -> io::Result<(String, String)> {
    let mut first = None;
    let mut length = 0;
    loop {
        let mut line = String::new();
        if stream.read_line(&mut line)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let line = line.trim_end();
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().map_err(io::Error::other)?;
        }
        if line.is_empty() {
            break;
        }
        let words = || line.split(' ').take(2).collect::<Vec<_>>().join(" ");
        first = first.or_else(|| Some(words()));
    }
    let mut body = String::new();
    stream.take(length).read_to_string(&mut body)?;
    Ok((first.unwrap_or_default(), body))
}

fn split(url: &str) -> Option<(SocketAddr, String)> {
    let rest = url.strip_prefix("http://")?;
    let (address, path) = rest.split_once('/').unwrap_or((rest, ""));
    Some((address.parse().ok()?, format!("/{path}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_read_to_the_end_of_its_body() {
        let request = "POST /token HTTP/1.1\r\ncontent-Length: 3\r\nHost: a\r\n\r\na=bPOST";
        let mut stream = request.as_bytes();
        let read = read_request(&mut stream).unwrap();
        assert_eq!(read, ("POST /token".to_owned(), "a=b".to_owned()));
        assert_eq!(stream, b"POST");
    }

    #[test]
    fn urls_are_split_into_address_and_path() {
        let address: SocketAddr = "10.0.0.2:8080".parse().unwrap();
        assert_eq!(split("http://10.0.0.2:8080"), Some((address, "/".to_owned())));
        assert_eq!(split("http://10.0.0.2:8080/a/b?c"), Some((address, "/a/b?c".to_owned())));
        assert_eq!(split("http://web:8080/"), None);
    }
}
