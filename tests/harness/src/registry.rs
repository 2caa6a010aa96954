//! Runs image registries: one that is slow, and one in which a version replaces the former one.

use std::{
    collections::BTreeMap,
    env::consts::ARCH,
    fs,
    io::{self, BufRead as _, BufReader, Write as _},
    net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream},
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use serde_json::{Value, json};

use crate::{HarnessError, Result, Rig, busybox_image, busybox_image_with, run, wait::pause};

/// The engines of a rig accept a registry without TLS at this port of the switch.
pub(crate) const PORT: u16 = 5000;
/// Time for each response of a slow registry. A pull needs several.
const RESPONSE_DELAY: Duration = Duration::from_secs(2);
/// Maximum time without data from a client.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// The first byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 22;

/// Serves the busybox of this machine with every tag, until it is dropped.
#[derive(Debug)]
pub struct SlowRegistry(ImageServer);

impl SlowRegistry {
    /// Starts the registry on the switch of a rig, with its files in `directory`.
    ///
    /// # Errors
    /// The image cannot be packed, or the port is in use.
    pub fn start(rig: &Rig, directory: &Path) -> Result<Self> {
        ImageServer::start(rig.gateway(), directory, RESPONSE_DELAY).map(Self)
    }

    /// Returns the name of the image with a tag.
    #[must_use]
    pub fn image(&self, tag: &str) -> String {
        format!("{}/busybox:{tag}", self.0.at)
    }
}

/// Serves the newest version of an image, until it is dropped. No earlier version can be pulled.
#[derive(Debug)]
pub struct ReleaseRegistry {
    server: ImageServer,
    directory: PathBuf,
}

impl ReleaseRegistry {
    /// Starts the registry on the switch of the rig with this gateway, with its files in `directory`.
    ///
    /// # Errors
    /// An image cannot be packed, or the port is in use.
    pub fn start(gateway: Ipv4Addr, directory: &Path) -> Result<Self> {
        let server = ImageServer::start(gateway, directory, Duration::ZERO)?;
        Ok(Self { server, directory: directory.to_owned() })
    }

    /// Replaces the image with one that has a shell and a file of random text, and returns its name.
    ///
    /// # Errors
    /// The image cannot be packed.
    pub fn release(&self, version: usize, mebibytes: usize) -> Result<String> {
        // Four characters have three random bytes.
        let script = format!("head -c {} /dev/urandom | base64 -w 0", (mebibytes << 20) / 4 * 3);
        let files = BTreeMap::from([("/random".to_owned(), run("sh", &["-c", &script])?)]);
        let links = ["/bin/sh", "/bin/sleep"].map(|path| (path.to_owned(), "busybox".to_owned()));
        let archive = busybox_image_with(&self.directory, &files, &links.into())?;
        let image = Arc::new(Image::pack(&archive, &self.directory)?);
        *self.server.served.image.lock().unwrap_or_else(PoisonError::into_inner) = image;
        Ok(format!("{}/release:{version}", self.server.at))
    }
}

/// Serves one image with every name and tag, until it is dropped.
#[derive(Debug)]
struct ImageServer {
    at: SocketAddr,
    served: Arc<Served>,
}

#[derive(Debug)]
struct Served {
    image: Mutex<Arc<Image>>,
    stop: AtomicBool,
}

impl ImageServer {
    /// Starts the server with the busybox of this machine.
    fn start(gateway: Ipv4Addr, directory: &Path, response_delay: Duration) -> Result<Self> {
        fs::create_dir_all(directory).map_err(HarnessError::file("create", directory))?;
        let image = Image::pack(&busybox_image(directory)?, directory)?;
        let image = Mutex::new(Arc::new(image));
        let served = Arc::new(Served { image, stop: AtomicBool::new(false) });
        let at = SocketAddr::new(gateway.into(), PORT);
        let listener =
            TcpListener::bind(at).map_err(HarnessError::file("listen for", directory))?;
        let accepting = Arc::clone(&served);
        thread::spawn(move || {
            for client in listener.incoming() {
                if accepting.stop.load(Ordering::Relaxed) {
                    return;
                }
                let Ok(client) = client else { continue };
                let image = accepting.image.lock().unwrap_or_else(PoisonError::into_inner).clone();
                // Clients may close the connection at any time.
                thread::spawn(move || drop(image.serve(client, response_delay)));
            }
        });
        Ok(Self { at, served })
    }
}

impl Drop for ImageServer {
    fn drop(&mut self) {
        self.served.stop.store(true, Ordering::Relaxed);
        // Ends the blocking accept call.
        let _ = TcpStream::connect_timeout(&self.at, READ_TIMEOUT);
    }
}

/// An image with one layer.
#[derive(Debug)]
struct Image {
    manifest: Blob,
    config: Blob,
    layer: Blob,
}

impl Image {
    /// Packs an image with the files of an archive, which is compressed. Writes its documents to `directory`.
    fn pack(archive: &Path, directory: &Path) -> Result<Self> {
        let architecture = match ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        };
        let config = json!({
            "created": "2026-01-01T00:00:00Z",
            "architecture": architecture,
            "os": "linux",
            "config": {"Env": ["PATH=/bin"], "Cmd": ["sh"]},
            "rootfs": {"type": "layers", "diff_ids": [digest(archive)?]},
        });
        let config_type = "application/vnd.docker.container.image.v1+json";
        let config = Blob::write(config_type, &directory.join("config.json"), &config)?;
        run("gzip", &["--fast".as_ref(), "--force".as_ref(), archive.as_os_str()])?;
        let layer_type = "application/vnd.docker.image.rootfs.diff.tar.gzip";
        let layer = Blob::read(layer_type, &archive.with_extension("tar.gz"))?;
        let manifest_type = "application/vnd.docker.distribution.manifest.v2+json";
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": manifest_type,
            "config": config.descriptor(),
            "layers": [layer.descriptor()],
        });
        let manifest = Blob::write(manifest_type, &directory.join("manifest.json"), &manifest)?;
        Ok(Self { manifest, config, layer })
    }

    /// Serves one request. Each connection has only one.
    fn serve(&self, mut client: TcpStream, response_delay: Duration) -> io::Result<()> {
        client.set_read_timeout(Some(READ_TIMEOUT))?;
        let mut first = [0];
        client.peek(&mut first)?;
        if first == [TLS_HANDSHAKE] {
            // Then engines try again without TLS. To close the connection before everything is read could discard the
            // response.
            client.write_all(b"HTTP/1.0 400 Bad Request\r\n\r\n")?;
            client.shutdown(Shutdown::Write)?;
            return io::copy(&mut client, &mut io::sink()).map(drop);
        }
        let mut lines = BufReader::new(&client).lines();
        let request = lines.next().transpose()?.unwrap_or_default();
        for header in lines {
            if header?.is_empty() {
                break;
            }
        }
        pause(response_delay);
        let mut words = request.split(' ');
        let method = words.next();
        let path = words.next().unwrap_or_default();
        let (head, body) = self.answer(path);
        let length = body.len();
        write!(
            client,
            "HTTP/1.1 {head}\r\nDocker-Distribution-Api-Version: registry/2.0\r\n\
             Content-Length: {length}\r\nConnection: close\r\n\r\n"
        )?;
        if method == Some("HEAD") { Ok(()) } else { client.write_all(body) }
    }

    /// Returns the status with further headers, and the body.
    fn answer(&self, path: &str) -> (String, &[u8]) {
        let name = path.rsplit('/').next().unwrap_or_default();
        let part = if path.contains("/manifests/") {
            Some(&self.manifest)
        } else {
            [&self.config, &self.layer].into_iter().find(|part| part.digest == name)
        };
        match part {
            Some(Blob { media_type, digest, bytes }) => {
                let headers =
                    format!("Content-Type: {media_type}\r\nDocker-Content-Digest: {digest}");
                (format!("200 OK\r\n{headers}"), bytes)
            }
            None if path == "/v2/" => ("200 OK".to_owned(), &[]),
            None => ("404 Not Found".to_owned(), &[]),
        }
    }
}

/// A document or an archive.
#[derive(Debug)]
struct Blob {
    media_type: &'static str,
    digest: String,
    bytes: Vec<u8>,
}

impl Blob {
    fn read(media_type: &'static str, path: &Path) -> Result<Self> {
        let bytes = fs::read(path).map_err(HarnessError::file("read", path))?;
        Ok(Self { media_type, digest: digest(path)?, bytes })
    }

    fn write(media_type: &'static str, path: &Path, content: &Value) -> Result<Self> {
        fs::write(path, content.to_string()).map_err(HarnessError::file("write", path))?;
        Self::read(media_type, path)
    }

    /// Returns how other documents refer to this blob.
    fn descriptor(&self) -> Value {
        json!({"mediaType": self.media_type, "digest": self.digest, "size": self.bytes.len()})
    }
}

/// Returns the digest of a file.
fn digest(path: &Path) -> Result<String> {
    let line = run("sha256sum", &[path])?;
    Ok(format!("sha256:{}", line.split(' ').next().unwrap_or_default()))
}
