//! Runs the binary in a project's directory, against an in-memory cluster and a script that stands for `docker`.

use std::{fs, path::Path, process::Stdio, time::Duration};

use jaco_client::testing::FakeCluster;
use jaco_model::model::Digest;
use tokio::process::Command;

pub(super) const LAYER: &[u8] = b"the only layer";
const COMMAND_TIMEOUT: Duration = Duration::from_mins(1);

/// A machine whose working directory is named `shop`. Its engine has one image, `shop.web:1`, and always builds that image.
pub(super) struct Laptop {
    pub(super) fake: FakeCluster,
    pub(super) directory: tempfile::TempDir,
}

impl Laptop {
    pub(super) fn new() -> Self {
        let fake = FakeCluster::default();
        let directory = tempfile::tempdir().unwrap();
        fake.edit(|t| t.nodes = vec![super::members::node_b()]);
        fake.serve_unix(&directory.path().join("jaco.sock")).unwrap();
        write_docker(directory.path());
        fs::create_dir(directory.path().join("shop")).unwrap();
        std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_jaco"), directory.path().join("jaco"))
            .unwrap();
        Self { fake, directory }
    }

    pub(super) fn with_compose(text: &str) -> Self {
        let laptop = Self::new();
        laptop.write("compose.yaml", text);
        laptop
    }

    /// Writes a file, relative to the working directory.
    pub(super) fn write(&self, path: &str, text: &str) {
        let path = self.directory.path().join("shop").join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// Runs `jaco`, and returns everything that it has printed.
    pub(super) async fn jaco(&self, arguments: &[&str]) -> String {
        self.run(&format!("jaco '{}'", arguments.join("' '"))).await.1
    }

    /// Runs a line of shell, checks its exit code and a part of its output, and returns the output.
    pub(super) async fn check(&self, line: &str, code: i32, expected: &str) -> String {
        let (exit, text) = self.run(line).await;
        assert!(
            exit == Some(code) && text.contains(expected),
            "{line}: expected {expected:?}, got {exit:?}\n{text}"
        );
        text
    }

    /// Returns whether a call to the cluster began with this text.
    pub(super) fn has_called(&self, prefix: &str) -> bool {
        self.fake.calls().iter().any(|call| call.starts_with(prefix))
    }

    /// Returns the services of the last apply or preview.
    pub(super) fn sent_services(&self) -> serde_json::Value {
        let compose = self.fake.read(|t| t.last_apply.clone().unwrap().compose);
        serde_json::from_str::<serde_json::Value>(&compose).unwrap()["services"].take()
    }

    async fn run(&self, line: &str) -> (Option<i32>, String) {
        let home = self.directory.path();
        let mut command = Command::new("/bin/sh");
        command
            .args(["-c", line])
            .current_dir(home.join("shop"))
            .stdin(Stdio::null())
            .kill_on_drop(true);
        command.env_clear().env("HOME", home).env("JACO_SOCKET", home.join("jaco.sock"));
        command.env("PATH", format!("{}:/usr/bin:/bin", home.display()));
        let output =
            tokio::time::timeout(COMMAND_TIMEOUT, command.output()).await.expect(line).unwrap();
        (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    }
}

/// Writes the program, and the image of its engine.
fn write_docker(directory: &Path) {
    let layer = Digest::of(LAYER);
    let id = Digest::of(b"image");
    let config = format!(r#"{{"rootfs": {{"diff_ids": ["sha256:{layer}"]}}}}"#);
    let manifest = format!(r#"[{{"Config": "config.json", "Layers": ["blobs/sha256/{layer}"]}}]"#);
    let mut tar = tar::Builder::new(Vec::new());
    for (path, content) in [
        (format!("blobs/sha256/{layer}"), LAYER),
        ("config.json".to_owned(), config.as_bytes()),
        ("manifest.json".to_owned(), manifest.as_bytes()),
    ] {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        tar.append_data(&mut header, path, content).unwrap();
    }
    fs::write(directory.join("image.tar"), tar.into_inner().unwrap()).unwrap();
    let description = format!(
        r#"[{{"Id": "sha256:{id}", "Os": "linux", "Architecture": "amd64", "Size": 7,
            "RootFS": {{"Type": "layers", "Layers": ["sha256:{layer}"]}}}}]"#
    );
    fs::write(directory.join("image.json"), description).unwrap();
    let script = format!(
        "#!/bin/sh\n\
         directory=${{0%/*}}\n\
         case \"$*\" in\n\
         version*) echo linux/amd64 ;;\n\
         'buildx version') test -e \"$directory/buildx\" ;;\n\
         build*) echo \"$*\"; echo \"token=$NPM_TOKEN\" ;;\n\
         'image inspect shop.web:1'|'image inspect shop-web'|'image inspect acme/web') cat \"$directory/image.json\" ;;\n\
         'image save sha256:{id}') cat \"$directory/image.tar\" ;;\n\
         *) echo \"Error: No such image: $3\" >&2; exit 1 ;;\n\
         esac\n"
    );
    fs::write(directory.join("script"), script).unwrap();
    // Another process writes the program, so that no process of this one has it open when it starts.
    let script = directory.join("script");
    let program = directory.join("docker");
    let mut install = std::process::Command::new("install");
    let installed = install.args(["-m", "755"]).args([script, program]).status().unwrap();
    assert!(installed.success(), "{installed}");
}
