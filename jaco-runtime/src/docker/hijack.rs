//! Connections that the engine upgrades from HTTP to plain streams of bytes.
//!
//! The client library guesses from the first bytes whether such a stream is framed. It waits forever when the output
//! of a terminal looks like a frame. Here the caller says which of the two it is.

use std::{io, path::Path, pin::Pin};

use bytes::{Buf as _, Bytes, BytesMut};
use http::{Request, Response, StatusCode, header, request::Builder};
use hyper::{
    body::{Body as _, Incoming},
    client::conn::http1,
};
use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;
use tokio_util::codec::Decoder;

use super::error;
use crate::container::{ExecOutput, RuntimeError};

/// A stream of bytes to and from the engine.
pub(super) type RawStream = TokioIo<hyper::upgrade::Upgraded>;

/// Posts `body` to `path` and takes over the connection.
pub(super) async fn hijack(
    socket: &Path,
    path: &str,
    body: String,
    operation: &'static str,
) -> Result<RawStream, RuntimeError> {
    let request = Request::post(path)
        .header(header::CONTENT_TYPE, "application/json")
        .header(header::CONNECTION, "Upgrade")
        .header(header::UPGRADE, "tcp");
    let response =
        send(socket, (request, body), StatusCode::SWITCHING_PROTOCOLS, operation).await?;
    Ok(TokioIo::new(hyper::upgrade::on(response).await.map_err(|e| lost(socket, e))?))
}

/// Gets a response that the client library cannot parse.
pub(super) async fn get(
    socket: &Path,
    path: &str,
    operation: &'static str,
) -> Result<Vec<u8>, RuntimeError> {
    let response =
        send(socket, (Request::get(path), String::new()), StatusCode::OK, operation).await?;
    Ok(read_body(response.into_body()).await)
}

/// Sends JSON, and ignores the body of the response.
pub(super) async fn post(
    socket: &Path,
    path: &str,
    body: String,
    operation: &'static str,
) -> Result<(), RuntimeError> {
    let request = Request::post(path).header(header::CONTENT_TYPE, "application/json");
    send(socket, (request, body), StatusCode::OK, operation).await?;
    Ok(())
}

async fn send(
    socket: &Path,
    (request, body): (Builder, String),
    expected: StatusCode,
    operation: &'static str,
) -> Result<Response<Incoming>, RuntimeError> {
    let stream = UnixStream::connect(socket).await.map_err(|e| lost(socket, e))?;
    let (mut sender, connection) =
        http1::handshake(TokioIo::new(stream)).await.map_err(|e| lost(socket, e))?;
    // The task ends with the connection, or when the connection is taken over.
    tokio::spawn(connection.with_upgrades());
    let request = request.header(header::HOST, "docker").body(body);
    let request =
        request.map_err(|e| RuntimeError::NotUnderstood { operation, source: e.into() })?;
    let response = sender.send_request(request).await.map_err(|e| lost(socket, e))?;
    if response.status() != expected {
        let status = response.status().as_u16();
        return Err(error::answer(status, message(response.into_body()).await));
    }
    Ok(response)
}

fn lost(socket: &Path, error: impl std::error::Error + Send + Sync + 'static) -> RuntimeError {
    RuntimeError::Unreachable { endpoint: socket.display().to_string(), source: error.into() }
}

async fn read_body(mut body: Incoming) -> Vec<u8> {
    let mut text = Vec::new();
    while let Some(Ok(frame)) = std::future::poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await
    {
        text.extend_from_slice(frame.data_ref().map_or(&[][..], Bytes::as_ref));
    }
    text
}

/// Reads the message of an error response.
async fn message(body: Incoming) -> String {
    let text = read_body(body).await;
    let parsed: Option<serde_json::Value> = serde_json::from_slice(&text).ok();
    match parsed.as_ref().and_then(|v| v["message"].as_str()) {
        Some(message) => message.to_owned(),
        None => String::from_utf8_lossy(&text).trim().to_owned(),
    }
}

/// Decodes the engine's frames of output: a header of eight bytes with the stream and the length, then the output.
/// Parts of a frame are returned at once.
#[derive(Debug, Default)]
pub(super) struct FrameDecoder {
    stderr: bool,
    unread: usize,
}

const FRAME_HEADER_BYTES: usize = 8;

impl Decoder for FrameDecoder {
    type Item = ExecOutput;
    type Error = io::Error;

    fn decode(&mut self, bytes: &mut BytesMut) -> io::Result<Option<ExecOutput>> {
        while self.unread == 0 {
            let Some(header) = bytes.first_chunk::<FRAME_HEADER_BYTES>() else { return Ok(None) };
            let [stream, _, _, _, length @ ..] = *header;
            if stream > 2 {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "not a frame of output"));
            }
            self.stderr = stream == 2;
            self.unread = u32::from_be_bytes(length) as usize;
            bytes.advance(FRAME_HEADER_BYTES);
        }
        if bytes.is_empty() {
            return Ok(None);
        }
        let piece = bytes.split_to(self.unread.min(bytes.len())).freeze();
        self.unread -= piece.len();
        Ok(Some(ExecOutput { stderr: self.stderr, bytes: piece }))
    }

    fn decode_eof(&mut self, bytes: &mut BytesMut) -> io::Result<Option<ExecOutput>> {
        match self.decode(bytes)? {
            None if self.unread > 0 || !bytes.is_empty() => {
                Err(io::ErrorKind::UnexpectedEof.into())
            }
            other => Ok(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(stream: u8, text: &str) -> Vec<u8> {
        let length = u32::try_from(text.len()).unwrap().to_be_bytes();
        [&[stream, 0, 0, 0], &length[..], text.as_bytes()].concat()
    }

    #[test]
    fn frames_come_apart_wherever_they_are_cut() {
        let all =
            [frame(1, "out"), frame(2, ""), frame(2, "\u{1}\u{2}err"), frame(0, "x")].concat();
        for cut in 0..=all.len() {
            let mut decoder = FrameDecoder::default();
            let mut bytes = BytesMut::new();
            let mut out = Vec::new();
            let mut err = Vec::new();
            for part in [&all[..cut], &all[cut..]] {
                bytes.extend_from_slice(part);
                while let Some(piece) = decoder.decode(&mut bytes).unwrap() {
                    let to = if piece.stderr { &mut err } else { &mut out };
                    to.extend_from_slice(&piece.bytes);
                }
            }
            assert!(decoder.decode_eof(&mut bytes).unwrap().is_none());
            assert_eq!((out, err), (b"outx".to_vec(), b"\x01\x02err".to_vec()), "cut at {cut}");
        }
    }

    #[test]
    fn a_stream_that_is_cut_in_a_frame_is_an_error() {
        let mut bytes = BytesMut::from(&frame(1, "out")[..9]);
        let mut decoder = FrameDecoder::default();
        assert!(decoder.decode_eof(&mut bytes).unwrap().is_some());
        assert!(decoder.decode_eof(&mut bytes).is_err());
    }
}
