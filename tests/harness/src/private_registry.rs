//! Runs Debian's image registry with a password or a token, and with a certificate of a CA that only the engines know.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    Engine, HarnessError, Process, Result, Rig, Timeout, busybox_image, identity::ServerIdentity,
    pebble::listening, token_server::TokenServer,
};

/// The path of the program.
const PROGRAM: &str = "/usr/bin/docker-registry";
/// The port on the switch. Engines insist on TLS there.
const PORT: u16 = 5443;
/// The port of the server that gives out its tokens.
const TOKEN_PORT: u16 = 5444;
/// The directory in which engines find the CAs of registries, by host.
const ENGINE_CERTIFICATES: &str = "/etc/docker/certs.d";

/// The versions of the image.
const VERSIONS: [u8; 3] = [1, 2, 3];

/// A password of the user `bob`, with the hash that the registry checks.
#[derive(Debug, Clone, Copy)]
pub struct RegistryPassword {
    /// The password.
    pub text: &'static str,
    hash: &'static str,
}

impl RegistryPassword {
    /// The first password.
    pub const FIRST: Self = Self {
        text: "right-3f1c",
        hash: "$2b$05$abcdefghijklmnopqrstuuXnGnVSh1njEQ3ACAJCC42GnZOcG4ojG",
    };
    /// Another one.
    pub const SECOND: Self = Self {
        text: "second-9b2e",
        hash: "$2b$05$abcdefghijklmnopqrstuuNHVGhgNmUutCS.mNe4tsG4B8Cmv4M/6",
    };
}

/// A registry on the switch of a rig. Dropping it ends the program.
#[derive(Debug)]
pub struct PrivateRegistry {
    process: Process,
    directory: PathBuf,
    identity: ServerIdentity,
    at: SocketAddr,
    /// Gives out tokens, if the registry asks for them.
    tokens: Option<TokenServer>,
}

impl PrivateRegistry {
    /// Returns true if the program is installed.
    #[must_use]
    pub fn is_installed() -> bool {
        Path::new(PROGRAM).exists()
    }

    /// Starts a registry with this password and the images of [`Self::image`], which no engine has. All engines and daemons
    /// of the rig trust its certificate.
    ///
    /// # Errors
    /// A file cannot be written, the program does not start, or an engine cannot send the images.
    pub fn start(rig: &Rig, directory: &Path, password: RegistryPassword) -> Result<Self> {
        fs::create_dir_all(directory).map_err(HarnessError::file("create", directory))?;
        let at = SocketAddr::new(rig.gateway().into(), PORT);
        let identity = ServerIdentity::make(directory, rig.gateway())?;
        let trusted = trusted_by_engines(at);
        fs::create_dir_all(&trusted).map_err(HarnessError::file("create", &trusted))?;
        let root = trusted.join("ca.crt");
        fs::copy(&identity.root, &root).map_err(HarnessError::file("write", &root))?;
        let process = run(directory, &identity, at, "")?;
        let directory = directory.to_owned();
        let mut registry = Self { process, directory, identity, at, tokens: None };
        registry.receive_images(rig.host(0).engine())?;
        registry.change_password(password)?;
        Ok(registry)
    }

    /// Receives the images while the registry has no password.
    fn receive_images(&self, engine: &Engine) -> Result<()> {
        let busybox = busybox_image(&self.directory)?;
        for version in VERSIONS {
            let name = self.image(version);
            let label = format!("LABEL version={version}");
            engine.import(&busybox, &name, &["ENV PATH=/bin", "CMD [\"sh\"]", &label])?;
            let sent = engine.docker(&["push", &name]);
            engine.docker(&["rmi", &name])?;
            sent?;
        }
        Ok(())
    }

    /// Accepts this password instead of the present one or of a token.
    ///
    /// # Errors
    /// A file cannot be written, or the program does not end or start.
    pub fn change_password(&mut self, password: RegistryPassword) -> Result<()> {
        let users = self.directory.join("htpasswd");
        let text = format!("bob:{}\n", password.hash);
        fs::write(&users, text).map_err(HarnessError::file("write", &users))?;
        self.tokens = None;
        self.restart(&format!("auth: {{htpasswd: {{realm: rig, path: '{}'}}}}\n", users.display()))
    }

    /// Lets the password or the present identity token expire, and accepts this token of letters and digits.
    ///
    /// Clients exchange it without TLS, because engines with the image store of containerd trust only the CAs of the system
    /// there.
    ///
    /// # Errors
    /// The port is in use, or the program does not end or start.
    pub fn change_token(&mut self, token: &str) -> Result<()> {
        if let Some(tokens) = &self.tokens {
            tokens.replace_token(token);
            return Ok(());
        }
        let at = SocketAddr::new(self.at.ip(), TOKEN_PORT);
        let tokens = TokenServer::start(at, token);
        let tokens = tokens.map_err(HarnessError::file("listen for", &self.directory))?;
        // With this kind of authentication, the registry accepts every token that the server gives out.
        let auth = format!("auth: {{silly: {{realm: '{}', service: rig}}}}\n", tokens.url());
        self.tokens = Some(tokens);
        self.restart(&auth)
    }

    /// Serves everybody, without a login.
    ///
    /// # Errors
    /// The program does not end or start.
    pub fn allow_anonymous(&mut self) -> Result<()> {
        self.tokens = None;
        self.restart("")
    }

    /// Responds with 429 to every client, until the next change of the login. The registry has no
    /// rate limit of its own, so the server of its tokens responds.
    ///
    /// # Errors
    /// See [`Self::change_token`].
    pub fn exhaust_rate_limit(&mut self) -> Result<()> {
        self.change_token("unused")?;
        self.tokens.iter().for_each(TokenServer::exhaust_rate_limit);
        Ok(())
    }

    /// Lists the requests in the access log, such as `HEAD /v2/app/manifests/1`.
    ///
    /// # Errors
    /// The log cannot be read.
    pub fn list_requests(&self) -> Result<Vec<String>> {
        let file = self.directory.join("log");
        let log = fs::read_to_string(&file).map_err(HarnessError::file("read", &file))?;
        let requests =
            log.lines().filter_map(|line| line.split_once("] \"")?.1.split_once(" HTTP/"));
        Ok(requests.map(|(request, _)| request.to_owned()).collect())
    }

    /// Sends a request for a path below `/v2/` with these options of curl, and returns the response.
    ///
    /// # Errors
    /// The registry refuses it.
    pub fn request(&self, path: &str, options: &[&str]) -> Result<String> {
        let root = self.identity.root.display().to_string();
        let url = format!("https://{}/v2/{path}", self.at);
        let common = ["-sS", "--fail-with-body", "--noproxy", "*", "--cacert", &root, &url];
        crate::run("curl", &[&common, options].concat())
    }

    fn restart(&mut self, auth: &str) -> Result<()> {
        self.process.stop(Timeout::NORMAL)?;
        self.process = run(&self.directory, &self.identity, self.at, auth)?;
        Ok(())
    }

    /// Returns the address with the port, as in the names of images.
    #[must_use]
    pub fn address(&self) -> String {
        self.at.to_string()
    }

    /// Returns the name of the busybox image with version 1, 2 or 3.
    #[must_use]
    pub fn image(&self, version: u8) -> String {
        format!("{}/acme/app:{version}", self.at)
    }
}

impl Drop for PrivateRegistry {
    fn drop(&mut self) {
        // What is left trusts an address that no other rig uses at the same time.
        let _ = fs::remove_dir_all(trusted_by_engines(self.at));
    }
}

/// Returns the directory with the CA of a registry.
fn trusted_by_engines(at: SocketAddr) -> PathBuf {
    Path::new(ENGINE_CERTIFICATES).join(at.to_string())
}

/// Starts the program and waits until it listens. `auth` is the part of its configuration about logins.
fn run(directory: &Path, identity: &ServerIdentity, at: SocketAddr, auth: &str) -> Result<Process> {
    let certificate = identity.chain.display();
    let key = identity.key.display();
    let place = directory.display();
    let config = format!(
        "version: 0.1\n\
         storage: {{delete: {{enabled: true}}, filesystem: {{rootdirectory: '{place}/images'}}}}\n\
         http:\n  addr: '{at}'\n  secret: rig\n  \
         tls: {{certificate: '{certificate}', key: '{key}'}}\n{auth}"
    );
    let file = directory.join("config.yml");
    fs::write(&file, config).map_err(HarnessError::file("write", &file))?;
    let mut command = Command::new(PROGRAM);
    command.arg("serve").arg(&file);
    let process = Process::start(&mut command, &directory.join("log"))?;
    listening(at)?;
    Ok(process)
}
