//! Fetches from `git upload-pack` behind an HTTP server.

use std::{
    fs,
    io::Write as _,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::Path,
    process::{Command, Stdio},
    sync::Arc,
    time::Duration,
};

use axum::{Router, body::Bytes, response::IntoResponse as _};
use base64::prelude::*;
use http::{HeaderMap, Method, StatusCode, Uri};
use jaco_client::file_system::FileSystem as _;
use jaco_git::{BuildRecipe, CommitFiles, GitError, GitRemote, RepoTools as _, SystemTools};
use serde_json::json;
use tokio::io::AsyncReadExt as _;

use super::{TOKEN, create_remote, serve};

fn run_git(directory: &Path, arguments: &[&str], input: &[u8]) -> Vec<u8> {
    let mut git = Command::new("git");
    git.env_clear().envs(std::env::var("PATH").map(|path| ("PATH", path)));
    git.args(["-c", "user.name=Zoë", "-c", "user.email=zoe@example.com"]).args(arguments);
    let mut child =
        git.current_dir(directory).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input).unwrap();
    child.wait_with_output().unwrap().stdout
}

struct Server {
    directory: tempfile::TempDir,
    remote: GitRemote,
}

impl Server {
    async fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().to_owned();
        run_git(&path, &["init", "-q", "-b", "trunk"], b"");

        let respond = async move |method: Method, uri: Uri, headers: HeaderMap, body: Bytes| {
            if let Some(file) = uri.path().strip_prefix("/plain/") {
                return fs::read(path.join(".git").join(file))
                    .map_err(|_| StatusCode::NOT_FOUND)
                    .into_response();
            }
            let login =
                format!("Basic {}", BASE64_STANDARD.encode(format!("x-access-token:{TOKEN}")));
            if headers.get("authorization").is_none_or(|value| *value != login) {
                return (StatusCode::UNAUTHORIZED, [("www-authenticate", "Basic")]).into_response();
            }
            if method == Method::POST {
                return run_git(&path, &["upload-pack", "--stateless-rpc", "."], &body)
                    .into_response();
            }
            let mut body = b"001e# service=git-upload-pack\n0000".to_vec();
            body.extend(run_git(
                &path,
                &["upload-pack", "--stateless-rpc", "--advertise-refs", "."],
                b"",
            ));
            ([("content-type", "application/x-git-upload-pack-advertisement")], body)
                .into_response()
        };
        let url = serve(Router::new().fallback(respond)).await;
        Self { directory, remote: create_remote(&format!("{url}/shop.git")) }
    }

    fn git(&self, arguments: &[&str]) {
        run_git(self.directory.path(), arguments, b"");
    }

    fn commit(&self, file: &str, content: impl AsRef<[u8]>) {
        fs::write(self.directory.path().join(file), content).unwrap();
        self.git(&["add", "."]);
        self.git(&["commit", "-q", "-m", "Fix the \x1b[2Jcart\n\nDetails"]);
    }

    async fn fetch(&self) -> Result<CommitFiles, GitError> {
        let tree = SystemTools::default().fetch(&self.remote, "trunk").await?;
        assert_eq!([&tree.commit().author, &tree.commit().subject], ["Zoë", "Fix the [2Jcart"]);
        Ok(CommitFiles::new(Arc::new(tree), "shop", Err("no key")))
    }
}

#[tokio::test]
async fn the_newest_commit_is_read_even_after_a_force_push() {
    let mut server = Server::start().await;
    let name = "a\tü b";
    server.commit(name, "first");
    server.commit(name, "second");
    let branches = SystemTools::default().list_branches(&server.remote).await.unwrap();
    assert_eq!(branches.default.as_deref(), Some("trunk"));

    let files = server.fetch().await.unwrap();
    assert_eq!(files.read(Path::new(name), 3).unwrap(), b"sec");
    assert_eq!(files.read(Path::new(name), 99).unwrap(), b"second");

    server.git(&["reset", "-q", "--hard", "HEAD^"]);
    assert_eq!(server.fetch().await.unwrap().read(Path::new(name), 99).unwrap(), b"first");

    server.git(&["update-server-info"]);
    server.remote = create_remote(&server.remote.url.as_str().replace("shop.git", "plain"));
    assert_eq!(server.fetch().await.unwrap().read(Path::new(name), 99).unwrap(), b"first");
}

#[tokio::test]
async fn a_wrong_token_is_named_and_no_token_follows_a_redirect() {
    let mut server = Server::start().await;
    server.commit("a", "1");
    let target = format!("{}/info/refs?service=git-upload-pack", server.remote.url.as_str());
    for token in ["revoked", ""] {
        token.clone_into(&mut server.remote.token);
        assert!(matches!(server.fetch().await, Err(GitError::TokenRefused)), "{token}");
    }

    let redirect = async move || axum::response::Redirect::temporary(&target);
    server.remote = create_remote(&serve(Router::new().fallback(redirect)).await);
    let error = server.fetch().await.err().unwrap();
    assert!(error.to_string().contains("could not read Username"), "{error}");
}

#[tokio::test]
async fn a_commit_past_the_size_limit_is_refused_however_well_it_compresses() {
    let server = Server::start().await;
    let mut noise = vec![0; 2 << 20];
    aws_lc_rs::rand::fill(&mut noise).unwrap();
    for content in [noise, vec![0; 2 << 20]] {
        server.commit("big", content);
        assert!(matches!(server.fetch().await, Err(GitError::TooLarge(_))));
    }

    // The history does not count.
    server.commit("big", "small");
    assert!(server.fetch().await.is_ok());
}

#[tokio::test]
async fn a_server_that_hangs_is_given_up_and_leaves_no_process() {
    let address = jaco_test_machine::reserve_address();
    let listener = tokio::net::TcpListener::bind(address).await.unwrap();
    let remote = create_remote(&format!("http://{address}/shop.git"));

    // A call that is dropped closes its connection.
    let patient = SystemTools { response_timeout: Duration::from_hours(1), builder: None };
    let (mut connection, _) = tokio::select! {
        _ = patient.fetch(&remote, "main") => panic!("the server has not responded"),
        accepted = listener.accept() => accepted.unwrap(),
    };
    let mut request = Vec::new();
    let closed = tokio::time::timeout(Duration::from_mins(1), connection.read_to_end(&mut request));
    assert!(closed.await.is_ok());

    let tools = SystemTools { response_timeout: Duration::from_secs(1), builder: None };
    assert!(tools.list_branches(&remote).await.is_err());
    assert!(tools.fetch(&remote, "main").await.is_err());
}

#[tokio::test]
async fn a_build_context_has_the_modes_and_links_of_its_commit() {
    let server = Server::start().await;
    let root = server.directory.path();
    jaco_test_machine::write_program(&root.join("run"), "#!/bin/sh\n");
    symlink("/outside", root.join("link")).unwrap();
    symlink("ignored", root.join(".dockerignore")).unwrap();
    server.commit("ignored", "*.log");

    let document = json!({"services": {"web": {"build": {"dockerfile_inline": "FROM a"}}}});
    let files = server.fetch().await.unwrap();
    let recipe = BuildRecipe::read(&files, ".".as_ref(), &document, "web", |_| None);
    let context = root.join("exported");
    recipe.unwrap().export_context(&context).unwrap();

    let mode = |name| fs::symlink_metadata(context.join(name)).unwrap().permissions().mode();
    assert_eq!([mode("run"), mode("ignored")], [0o100_755, 0o100_644]);
    assert!(context.join("link").is_symlink() && !context.join(".dockerignore").is_symlink());
}
