//! Makes a port of this process reachable on the loopback of an engine that runs elsewhere.
//!
//! Engines push without TLS only to their own loopback. So a container in the engine's network
//! namespace listens there, and relays all connections over its standard streams. These pass
//! through the `docker` program, wherever the engine is. `relay/relay.c` is the other end.

use std::{
    collections::BTreeMap,
    io,
    net::{Ipv4Addr, SocketAddr},
    process::Stdio,
    sync::Arc,
    time::Duration,
};

use jaco_model::model::Digest;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpStream, tcp::OwnedReadHalf},
    process::{ChildStdin, ChildStdout, Command},
    sync::Mutex,
    task::JoinSet,
    time::timeout,
};

use super::{PROGRAM, export::Failure, registry::USUAL_PORT};

const AMD64_PROGRAM: &[u8] = include_bytes!("../../relay/generated/x86_64");
const ARM64_PROGRAM: &[u8] = include_bytes!("../../relay/generated/aarch64");
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// The container needs nothing but the network. Its output has the layers, and must not be logged.
const RUN_OPTIONS: &str = "--interactive --rm --pull=never --network=host --userns=host \
    --read-only --user=65534 --cap-drop=ALL --security-opt=no-new-privileges --log-driver=none";

/// A running relay. Dropping it closes the container's input, which ends and removes it.
pub(super) struct EngineRelay {
    /// The address at which the engine reaches the target.
    pub(super) address: SocketAddr,
    _forwarding: JoinSet<io::Result<()>>,
}

impl EngineRelay {
    /// Starts a container that leads to `target`.
    pub(super) async fn start(target: SocketAddr) -> Result<Self, Failure> {
        let platform = super::platform().await?;
        let image = provide_image(&platform).await?;
        tracing::info!(image, "starting a relay, because the engine has another loopback");

        let mut run = Command::new(PROGRAM);
        run.arg("run").args(RUN_OPTIONS.split(' '));
        run.args(["--platform", &platform, &image, "/relay"]);
        timeout(START_TIMEOUT, Self::connect(run, USUAL_PORT, target)).await?
    }

    async fn connect(mut relay: Command, port: u16, target: SocketAddr) -> Result<Self, Failure> {
        relay.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = relay.spawn()?;
        let input = FrameWriter(Mutex::new(child.stdin.take().ok_or("the relay has no input")?));
        let mut output = child.stdout.take().ok_or("the relay has no output")?;

        let greeting = async {
            input.write(FrameKind::Port, 0, &port.to_be_bytes()).await?;
            RelayFrame::read(&mut output).await
        };
        let Ok(RelayFrame { kind: FrameKind::Port, data, .. }) = greeting.await else {
            drop(input);
            let message = child.wait_with_output().await?.stderr;
            let message = String::from_utf8_lossy(&message);
            return Err(format!("the relay has not started: {}", message.trim()).into());
        };
        let port = u16::from_be_bytes(data[..].try_into()?);

        let mut forwarding = JoinSet::new();
        forwarding.spawn(forward_requests(output, Arc::new(input), target));
        Ok(Self { address: (Ipv4Addr::LOCALHOST, port).into(), _forwarding: forwarding })
    }
}

/// Imports the relay's image unless the engine has it, and returns its name.
async fn provide_image(platform: &str) -> Result<String, Failure> {
    let program = match platform {
        "linux/amd64" => AMD64_PROGRAM,
        "linux/arm64" => ARM64_PROGRAM,
        _ => return Err(format!("there is no relay for {platform}").into()),
    };
    let name = format!("jaco-relay:{}", Digest::of(program).short());
    if super::image(&name, None).await.is_ok() {
        return Ok(name);
    }

    let mut header = tar::Header::new_gnu();
    header.set_mode(0o555);
    header.set_size(program.len() as u64);
    let mut archive = tar::Builder::new(tempfile::NamedTempFile::new()?);
    archive.append_data(&mut header, "relay", program)?;
    let file = archive.into_inner()?;

    super::run(&["import", "--platform", platform, &file.path().to_string_lossy(), &name]).await?;
    Ok(name)
}

/// Connects to the target for each connection of the relay, until the relay ends.
async fn forward_requests(
    mut output: ChildStdout,
    input: Arc<FrameWriter>,
    target: SocketAddr,
) -> io::Result<()> {
    let mut connections = BTreeMap::new();
    let mut responses = JoinSet::new();
    loop {
        let RelayFrame { kind, connection, data } = RelayFrame::read(&mut output).await?;
        match kind {
            FrameKind::Opened => {
                let stream = TcpStream::connect(target).await?;
                stream.set_nodelay(true)?;
                let (reader, writer) = stream.into_split();
                connections.insert(connection, writer);
                responses.spawn(forward_responses(reader, Arc::clone(&input), connection));
            }
            FrameKind::Data => {
                if let Some(writer) = connections.get_mut(&connection) {
                    // If the target has closed the connection, its reader tells the relay.
                    let _ = writer.write_all(&data).await;
                }
            }
            FrameKind::Ended => drop(connections.remove(&connection)),
            FrameKind::Port => return Err(io::ErrorKind::InvalidData.into()),
        }
    }
}

async fn forward_responses(
    mut reader: OwnedReadHalf,
    input: Arc<FrameWriter>,
    connection: u8,
) -> io::Result<()> {
    let mut buffer = [0; 4096];
    while let Ok(length @ 1..) = reader.read(&mut buffer).await {
        input.write(FrameKind::Data, connection, &buffer[..length]).await?;
    }
    input.write(FrameKind::Ended, connection, &[]).await
}

#[derive(Clone, Copy)]
enum FrameKind {
    /// Opens each direction, with the preferred port or the actual one.
    Port = 0,
    Opened = 1,
    Data = 2,
    /// Says that no more data follows. From this side, it also frees the connection's number.
    Ended = 3,
}

struct RelayFrame {
    kind: FrameKind,
    connection: u8,
    data: Vec<u8>,
}

impl RelayFrame {
    async fn read(output: &mut ChildStdout) -> io::Result<Self> {
        let [kind, connection, length @ ..] = output.read_u32().await?.to_be_bytes();
        let kind = match kind {
            0 => FrameKind::Port,
            1 => FrameKind::Opened,
            2 => FrameKind::Data,
            3 => FrameKind::Ended,
            _ => return Err(io::ErrorKind::InvalidData.into()),
        };

        let mut data = vec![0; u16::from_le_bytes(length).into()];
        output.read_exact(&mut data).await?;
        Ok(Self { kind, connection, data })
    }
}

struct FrameWriter(Mutex<ChildStdin>);

impl FrameWriter {
    async fn write(&self, kind: FrameKind, connection: u8, data: &[u8]) -> io::Result<()> {
        let length = u16::try_from(data.len()).map_err(io::Error::other)?;
        let frame = [&[kind as u8, connection], &length.to_le_bytes(), data].concat();
        self.0.lock().await.write_all(&frame).await
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use futures::{StreamExt as _, stream};
    use tokio::net::TcpListener;

    use super::*;

    /// Responds to each connection with the digest of everything that it has sent.
    async fn serve_digests(listener: TcpListener) {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut request = Vec::new();
                stream.read_to_end(&mut request).await?;
                stream.write_all(&Digest::of(&request).0).await
            });
        }
    }

    async fn upload(address: SocketAddr, number: u8) {
        let request = vec![number; usize::from(number) * 1000];
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(&request).await.unwrap();
        // The response to an abandoned request must not reach the next user of its number.
        if number.is_multiple_of(7) {
            return;
        }
        stream.shutdown().await.unwrap();

        let mut response = Vec::new();
        stream.read_to_end(&mut response).await.unwrap();
        assert_eq!(response, Digest::of(&request).0);
    }

    #[tokio::test]
    async fn parallel_uploads_stay_apart_also_if_the_preferred_port_is_taken() {
        let target = jaco_test_machine::reserve_address();
        tokio::spawn(serve_digests(TcpListener::bind(target).await.unwrap()));
        let program = Command::new(format!("relay/generated/{}", std::env::consts::ARCH));

        let relay = EngineRelay::connect(program, target.port(), target).await.unwrap();

        assert_ne!(relay.address, target);
        stream::iter(0..200).for_each_concurrent(8, |number| upload(relay.address, number)).await;
    }

    #[tokio::test]
    async fn a_refused_container_fails_with_the_reason() {
        let mut refusal = Command::new("sh");
        refusal.args(["-c", "echo host network is forbidden >&2"]);
        let target = jaco_test_machine::reserve_address();

        let error = EngineRelay::connect(refusal, USUAL_PORT, target).await.err().unwrap();

        assert!(error.to_string().ends_with("host network is forbidden"), "{error}");
    }
}
