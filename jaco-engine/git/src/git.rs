//! Runs `git`: lists branches, fetches one commit into a new bare repository, and reads its objects.

use std::{
    collections::BTreeMap,
    env,
    ffi::OsStr,
    fs,
    io::{self, BufRead as _, BufReader, Read as _, Write},
    os::unix::ffi::OsStrExt as _,
    path::PathBuf,
    process::{ChildStdin, ChildStdout, Command, Stdio},
    sync::Mutex,
    time::Duration,
};

use jaco_model::{model::GitCommit, sync::LockExt as _};

use crate::{
    CommitTree, GitError, GitRemote, GitScheme, RemoteBranches,
    sandbox::{ProcessGroup, Sandbox, find_program, inherit, spawn},
    tree::{BlobStore, ObjectKind, TreeEntry},
};

const FETCH_TIMEOUT: Duration = Duration::from_mins(5);
/// The time limit of a command that uses no network.
const LOCAL_TIMEOUT: Duration = Duration::from_mins(1);
/// Forges accept any user with a token, and GitHub's apps require this one.
const DEFAULT_USERNAME: &str = "x-access-token";
/// The file with the token or the private key.
const CREDENTIALS: &str = "credentials";

/// A sandbox that is configured for one repository.
pub(crate) struct GitSession {
    sandbox: Sandbox,
    remote: GitRemote,
    response_timeout: Duration,
}

impl GitSession {
    pub(crate) fn open(
        mut sandbox: Sandbox,
        remote: GitRemote,
        response_timeout: Duration,
    ) -> Result<Self, GitError> {
        sandbox.max_bytes = remote.max_bytes;
        let session = Self { sandbox, remote, response_timeout };

        let transport = match session.remote.url.scheme() {
            GitScheme::Ssh => session.configure_ssh()?,
            GitScheme::Https => session.configure_http()?,
            GitScheme::Http => session.configure_http()? + "[protocol \"http\"]\nallow = always\n",
        };
        let common = "[protocol]\nallow = never\n[fetch]\nunpackLimit = 1\n[pack]\nthreads = 1\n\
                      [gc]\nauto = 0\n[maintenance]\nauto = false\n";
        session.sandbox.write(".gitconfig", transport + common)?;
        Ok(session)
    }

    fn configure_ssh(&self) -> Result<String, GitError> {
        find_program("ssh")?;
        let sandbox = &self.sandbox;
        sandbox.write(CREDENTIALS, &self.remote.private_key)?;
        sandbox.write("known_hosts", format!("server {}\n", self.remote.host_key))?;

        let seconds = self.response_timeout.as_secs();
        let options = format!(
            "BatchMode yes\nIdentitiesOnly yes\nIdentityFile {}\nHostKeyAlias server\n\
             UserKnownHostsFile {}\nGlobalKnownHostsFile /dev/null\nStrictHostKeyChecking yes\n\
             CheckHostIP no\nUpdateHostKeys no\nConnectTimeout {seconds}\n\
             ServerAliveInterval {seconds}\nServerAliveCountMax 1\n",
            sandbox.locate(CREDENTIALS).display(),
            sandbox.locate("known_hosts").display(),
        );
        sandbox.write("ssh_config", options)?;
        Ok("[protocol \"ssh\"]\nallow = always\n[core]\nsshCommand = ssh -F ~/ssh_config\n".into())
    }

    fn configure_http(&self) -> Result<String, GitError> {
        let GitRemote { url, username, token, ca_pem, .. } = &self.remote;
        let seconds = self.response_timeout.as_secs();
        let mut config = format!(
            "[protocol \"https\"]\nallow = always\n\
             [http]\nlowSpeedLimit = 1\nlowSpeedTime = {seconds}\n"
        );

        let trusted = match env::var_os("SSL_CERT_FILE") {
            Some(path) if ca_pem.is_empty() => fs::read_to_string(path)?,
            _ => ca_pem.clone(),
        };
        if !trusted.is_empty() {
            self.sandbox.write("ca.pem", trusted)?;
            config.push_str("sslCAInfo = ~/ca.pem\n");
        }

        // Unlike a header, a helper does not follow a redirect to another server.
        let username = if username.is_empty() { DEFAULT_USERNAME } else { username };
        self.sandbox.write(CREDENTIALS, format!("username={username}\npassword={token}\n"))?;
        let origin = url.origin();
        Ok(format!("{config}[credential \"{origin}\"]\nhelper = \"!cat ~/{CREDENTIALS} #\"\n"))
    }

    fn prepare(&self, arguments: &[&str]) -> Result<Command, GitError> {
        let mut command = self.sandbox.prepare("git")?;
        command.args(arguments).envs(inherit(&["HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY"]));
        command.env("GIT_DIR", self.sandbox.locate("work"));
        command.env("GIT_CONFIG_NOSYSTEM", "1").env("GIT_TERMINAL_PROMPT", "0");
        Ok(command)
    }

    fn run(&self, arguments: &[&str], limit: Duration) -> Result<Vec<u8>, GitError> {
        self.sandbox.run("git", &mut self.prepare(arguments)?, limit).map_err(recognize)
    }

    pub(crate) fn list_branches(&self) -> Result<RemoteBranches, GitError> {
        let url = self.remote.url.as_str();
        let arguments = ["ls-remote", "--symref", "--", url, "HEAD", "refs/heads/*"];
        let output = self.run(&arguments, self.response_timeout)?;

        let mut branches = RemoteBranches::default();
        for line in String::from_utf8_lossy(&output).lines() {
            let Some((target, name)) = line.split_once('\t') else { continue };
            match (target.strip_prefix("ref: refs/heads/"), name.strip_prefix("refs/heads/")) {
                (Some(default), _) if name == "HEAD" => branches.default = Some(default.into()),
                (None, Some(branch)) => drop(branches.heads.insert(branch.into(), target.into())),
                _ => {}
            }
        }
        Ok(branches)
    }

    pub(crate) fn fetch(self, branch: &str) -> Result<CommitTree, GitError> {
        self.run(&["init", "--quiet", "--bare", "--template="], LOCAL_TIMEOUT)?;
        let reference = format!("refs/heads/{branch}");
        let url = self.remote.url.as_str();
        let fetch = |depth| {
            self.run(
                &["fetch", "--quiet", "--no-tags", depth, "--", url, &reference],
                FETCH_TIMEOUT,
            )
        };
        match fetch("--depth=1") {
            // A plain web server can only offer the whole history.
            Err(GitError::Failed { message, .. })
                if message.contains("does not support shallow") =>
            {
                fetch("--no-depth")?
            }
            result => result?,
        };
        fs::remove_file(self.sandbox.locate(CREDENTIALS))?;

        let head = self.run(&["log", "-1", "--format=%H%n%an%n%s", "FETCH_HEAD"], LOCAL_TIMEOUT)?;
        let head = String::from_utf8_lossy(&head);
        let read_line = |number| head.lines().nth(number).unwrap_or_default();
        let commit = GitCommit::new(read_line(0), read_line(1), read_line(2));

        let listing = self.run(&["ls-tree", "-rtlz", "FETCH_HEAD"], LOCAL_TIMEOUT)?;
        let entries: BTreeMap<_, _> =
            listing.split(|byte| *byte == 0).filter_map(parse_entry).collect();
        let max_bytes = self.remote.max_bytes;
        CommitTree::new(commit, entries, Box::new(self.open_objects()?), max_bytes)
    }

    fn open_objects(self) -> Result<Mutex<ObjectReader>, GitError> {
        let mut command = self.prepare(&["cat-file", "--batch"])?;
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = spawn(&mut command)?;
        Ok(Mutex::new(ObjectReader {
            requests: process.0.stdin.take().expect("it is a pipe"),
            responses: BufReader::new(process.0.stdout.take().expect("it is a pipe")),
            _process: process,
            _sandbox: self.sandbox,
        }))
    }
}

/// Recognizes the failures that have a remedy. Git exits with the same code for all of them.
fn recognize(error: GitError) -> GitError {
    let GitError::Failed { program, message } = error else { return error };
    if message.contains("Host key verification failed") {
        GitError::HostKeyChanged
    } else if message.contains("Permission denied (") {
        GitError::KeyRefused
    } else if message.contains("Authentication failed") || message.contains("error: 403") {
        GitError::TokenRefused
    } else {
        let cause = message.split(" fatal: Could not read from remote").next().unwrap_or_default();
        let mut message = cause.replace("fatal: ", "");
        if message.contains("certificate") {
            message.push_str("; `--ca-file` trusts a private CA");
        }
        GitError::Failed { program, message }
    }
}

/// Parses a line of `git ls-tree`: `<mode> <type> <hash> <size>\t<path>`.
fn parse_entry(line: &[u8]) -> Option<(PathBuf, TreeEntry)> {
    let (facts, path) = line.split_at(line.iter().position(|byte| *byte == b'\t')?);
    let facts = Vec::from_iter(str::from_utf8(facts).ok()?.split_whitespace());
    let [mode, _, id, size] = facts[..] else { return None };
    let kind = match mode {
        "040000" => ObjectKind::Directory,
        "120000" => ObjectKind::Link,
        "160000" => ObjectKind::Submodule,
        "100755" => ObjectKind::Executable,
        _ => ObjectKind::File,
    };
    // Directories and submodules have a dash instead of a size.
    let entry = TreeEntry { kind, id: id.to_owned(), size: size.parse().unwrap_or(0) };
    Some((OsStr::from_bytes(&path[1..]).into(), entry))
}

/// A running `git cat-file --batch`. Dropping it deletes the repository.
struct ObjectReader {
    requests: ChildStdin,
    responses: BufReader<ChildStdout>,
    _process: ProcessGroup,
    _sandbox: Sandbox,
}

impl BlobStore for Mutex<ObjectReader> {
    fn copy(&self, entry: &TreeEntry, max_bytes: u64, target: &mut dyn Write) -> io::Result<()> {
        let mut reader = self.lock_anyway();
        writeln!(reader.requests, "{}", entry.id)?;
        let mut header = String::new();
        reader.responses.read_line(&mut header)?;
        if header != format!("{} blob {}\n", entry.id, entry.size) {
            return Err(io::Error::other("git cannot read the object"));
        }

        // The rest, and the line break after it, must be consumed even if the target has failed.
        let mut response = reader.responses.by_ref().take(entry.size + 1);
        let copied = io::copy(&mut response.by_ref().take(entry.size.min(max_bytes)), target);
        io::copy(&mut response, &mut io::sink())?;
        copied?;
        if response.limit() > 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }
}
