//! Reads the files of a release from a web server or from this host.
//!
//! In: the place of a file. Out: its content, which is not trusted yet. Nothing is written.

use std::{
    fs::{self, File},
    io::Read as _,
    path::Path,
    time::Duration,
};

use http::Uri;
use jaco_https::{HttpsError, configure_client, load_system_roots, read_body};

use super::{error::UpgradeError, source::ReleaseSource};

/// Maximum time without any data from the server.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time for a whole file.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// Returns the content of a file with at most `max_bytes` bytes.
pub(super) async fn fetch(
    source: &ReleaseSource,
    max_bytes: usize,
) -> Result<Vec<u8>, UpgradeError> {
    let content = match source {
        ReleaseSource::File(path) => read(path, max_bytes),
        ReleaseSource::Web(uri) => download(uri, max_bytes).await.map_err(|error| error.describe()),
    };
    content.map_err(|problem| UpgradeError::Download { file: source.to_string(), problem })
}

fn read(path: &Path, max_bytes: usize) -> Result<Vec<u8>, String> {
    // A pipe could block forever.
    if !fs::metadata(path).map_err(|error| error.to_string())?.is_file() {
        return Err("it is not a file".to_owned());
    }
    let file = File::open(path).map_err(|error| error.to_string())?;
    let mut content = Vec::new();
    let mut limited = file.take(max_bytes as u64 + 1);
    limited.read_to_end(&mut content).map_err(|error| error.to_string())?;
    if content.len() > max_bytes {
        Err(format!("it is larger than {} KiB", max_bytes >> 10))
    } else {
        Ok(content)
    }
}

async fn download(uri: &Uri, max_bytes: usize) -> Result<Vec<u8>, HttpsError> {
    let client = configure_client(load_system_roots())?
        .read_timeout(IDLE_TIMEOUT)
        .timeout(TRANSFER_TIMEOUT)
        .build()?;
    let response = client.get(uri.to_string()).send().await?.error_for_status()?;
    read_body(response, max_bytes).await
}

#[cfg(test)]
mod tests {
    use base64::prelude::*;
    use jaco_test_machine::reserve_address;
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpListener,
    };

    use super::*;

    /// Serves one answer per connection, and returns the requests.
    async fn serve(answers: Vec<String>) -> (String, tokio::task::JoinHandle<Vec<String>>) {
        let listener = TcpListener::bind(reserve_address()).await.unwrap();
        let url = format!("http://me:se%40cret@{}/jaco.tar.gz", listener.local_addr().unwrap());
        let served = tokio::spawn(async move {
            let mut requests = Vec::new();
            for answer in answers {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request = Vec::new();
                while !request.ends_with(b"\r\n\r\n") {
                    request.push(stream.read_u8().await.unwrap());
                }
                requests.push(String::from_utf8(request).unwrap());
                stream.write_all(answer.as_bytes()).await.unwrap();
            }
            requests
        });
        (url, served)
    }

    fn answer(head: &str, body: &str) -> String {
        format!(
            "HTTP/1.1 {head}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )
    }

    #[tokio::test]
    async fn redirects_are_followed_with_the_user_of_the_url() {
        let moved = answer("302 Found\r\nlocation: /there", "");
        let (url, served) = serve(vec![moved, answer("200 OK", "content")]).await;
        let content = fetch(&url.parse().unwrap(), 7).await.unwrap();
        assert_eq!(content, b"content");
        let requests = served.await.unwrap();
        let expected = format!("authorization: Basic {}", BASE64_STANDARD.encode("me:se@cret"));
        assert!(requests[1].starts_with("GET /there ") && requests[1].contains(&expected));
    }

    #[tokio::test]
    async fn problems_are_named_without_the_secrets_of_the_url() {
        for (reply, expected) in [
            (answer("404 Not Found", "no"), "404"),
            (answer("200 OK", "content"), "larger than"),
            ("HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nco".to_owned(), ""),
            (answer("302 Found\r\nlocation: ftp://example.com/", ""), "not allowed"),
        ] {
            let (url, _served) = serve(vec![reply]).await;
            let error = fetch(&url.parse().unwrap(), 6).await.unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains("cret"), "{error}");
        }
        let missing = fetch(&"/nonexistent/jaco.tar.gz".parse().unwrap(), 6).await.unwrap_err();
        assert!(missing.to_string().contains("/nonexistent/jaco.tar.gz"), "{missing}");
        let device = fetch(&"/dev/null".parse().unwrap(), 6).await.unwrap_err();
        assert!(device.to_string().contains("not a file"), "{device}");
    }
}
