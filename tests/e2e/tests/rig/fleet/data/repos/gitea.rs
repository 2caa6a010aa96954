//! Runs a real Gitea with the private repository `ann/orders`, where the hosts can reach it.

use std::{
    fs,
    net::Ipv4Addr,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Process, Run as _, Timeout, until};
use serde_json::{Value, json};

/// Gitea does not run as root.
const NOBODY: u32 = 65_534;
const HTTPS_PORT: u16 = 3443;
const SSH_PORT: u16 = 3022;

pub(in crate::fleet::data) struct Gitea {
    directory: PathBuf,
    address: Ipv4Addr,
    token: String,
    process: Option<Process>,
}

impl Gitea {
    pub(in crate::fleet::data) fn start(fleet: &Fleet) -> Outcome<Self> {
        let directory = fleet.scratch()?.join("gitea");
        fs::create_dir_all(&directory)?;
        let address = fleet.cluster().rig().gateway();
        let mut gitea = Self { directory, address, token: String::new(), process: None };
        gitea.configure()?;
        Command::new("chown").args(["-R", &NOBODY.to_string()]).arg(&gitea.directory).text()?;

        gitea.prepare("migrate").text()?;
        let user =
            "--username ann --email ann@example.com --random-password --must-change-password=false";
        gitea.prepare(&format!("admin user create {user}")).text()?;
        let token =
            gitea.prepare("admin user generate-access-token -u ann --raw --scopes all").text()?;
        token.trim().clone_into(&mut gitea.token);
        fs::write(gitea.locate("token"), token)?;

        gitea.serve()?;
        gitea.call("POST", "user/repos", &json!({"name": "orders", "private": true}))?;
        Ok(gitea)
    }

    fn configure(&self) -> Outcome {
        let address = self.address;
        let identity = rcgen::generate_simple_self_signed([address.to_string()])?;
        fs::write(self.locate("ca.pem"), identity.cert.pem())?;
        fs::write(self.locate("key.pem"), identity.signing_key.serialize_pem())?;

        let root = self.directory.display();
        let config = format!(
            "WORK_PATH = {root}\n\
             [server]\nPROTOCOL = https\nHTTP_ADDR = {address}\nHTTP_PORT = {HTTPS_PORT}\n\
             DOMAIN = {address}\nCERT_FILE = {root}/ca.pem\nKEY_FILE = {root}/key.pem\n\
             OFFLINE_MODE = true\nSTART_SSH_SERVER = true\nBUILTIN_SSH_SERVER_USER = git\n\
             SSH_LISTEN_HOST = {address}\nSSH_PORT = {SSH_PORT}\nSSH_ROOT_PATH = {root}/ssh\n\
             [database]\nDB_TYPE = sqlite3\n[security]\nINSTALL_LOCK = true\n\
             [webhook]\nALLOWED_HOST_LIST = {address}/24\n[cron.update_checker]\nENABLED = false\n\
             [actions]\nENABLED = false\n[log]\nLEVEL = warn\n"
        );
        Ok(fs::write(self.locate("app.ini"), config)?)
    }

    /// Returns the path of one of its files, such as `token` or `ca.pem`.
    pub(in crate::fleet::data) fn locate(&self, file: &str) -> String {
        self.directory.join(file).display().to_string()
    }

    fn isolate(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.env_clear().envs(std::env::var("PATH").map(|path| ("PATH", path)));
        command.env("HOME", &self.directory);
        command
    }

    fn prepare(&self, arguments: &str) -> Command {
        let mut command = self.isolate("gitea");
        command.uid(NOBODY).gid(NOBODY).env("USER", "nobody").current_dir(&self.directory);
        command.args(["--config", &self.locate("app.ini")]).args(arguments.split(' '));
        command
    }

    fn serve(&mut self) -> Outcome {
        self.process =
            Some(Process::start(&mut self.prepare("web"), &self.directory.join("web.log"))?);
        let ask = || self.call("GET", "version", &json!({})).map_err(|error| error.to_string());
        until(Timeout::LONG, "Gitea to respond", ask)?;
        Ok(())
    }

    /// Restarts with a new SSH host key, and returns its fingerprint.
    pub(super) fn replace_host_key(&mut self) -> Outcome<String> {
        self.process.take().unwrap().kill()?;
        fs::remove_dir_all(self.locate("data/ssh"))?;
        self.serve()?;
        let key = self.locate("data/ssh/gitea.rsa.pub");
        let described = Command::new("ssh-keygen").args(["-l", "-f", &key]).text()?;
        Ok(described.split(' ').nth(1).unwrap().to_owned())
    }

    pub(in crate::fleet::data) fn https_url(&self) -> String {
        format!("https://{}:{HTTPS_PORT}/ann/orders.git", self.address)
    }

    pub(super) fn ssh_url(&self) -> String {
        format!("ssh://git@{}:{SSH_PORT}/ann/orders.git", self.address)
    }

    pub(super) fn call(&self, method: &str, path: &str, body: &Value) -> Outcome<Value> {
        let mut curl = self.isolate("curl");
        curl.args(["-fsS", "--cacert", &self.locate("ca.pem"), "--oauth2-bearer", &self.token]);
        curl.args(["-X", method, "-H", "Content-Type: application/json", "-d", &body.to_string()]);
        let response =
            curl.arg(format!("https://{}:{HTTPS_PORT}/api/v1/{path}", self.address)).text()?;
        Ok(serde_json::from_str(&response).unwrap_or_default())
    }

    pub(super) fn run_git(&self, directory: &Path, arguments: &[&str]) -> Outcome<String> {
        let mut git = self.isolate("git");
        git.current_dir(directory).env("GIT_SSL_CAINFO", self.locate("ca.pem"));
        git.args(["-c", "user.name=Ann", "-c", "user.email=ann@example.com", "-c"]);
        git.arg(format!("http.extraHeader=Authorization: Bearer {}", self.token));
        Ok(git.args(arguments).text()?.trim().to_owned())
    }

    /// Commits a directory and pushes it by force. Returns the commit's hash.
    pub(in crate::fleet::data) fn push(&self, directory: &Path, subject: &str) -> Outcome<String> {
        self.run_git(directory, &["init", "-q"])?;
        self.run_git(directory, &["add", "."])?;
        self.run_git(directory, &["commit", "-q", "-m", subject])?;
        self.run_git(directory, &["push", "-qf", &self.https_url(), "HEAD:refs/heads/main"])?;
        self.run_git(directory, &["rev-parse", "HEAD"])
    }
}
