//! Tests the tools against real `git` and `sops`, and against forges that follow their documentation.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod fetch;
mod forges;
mod sops;

use jaco_git::{GitRemote, GitUrl};

const TOKEN: &str = "t0ken with $(spaces)";

fn create_remote(url: &str) -> GitRemote {
    GitRemote {
        url: GitUrl::parse(url).unwrap().0,
        username: String::new(),
        token: TOKEN.to_owned(),
        ca_pem: String::new(),
        private_key: String::new(),
        host_key: String::new(),
        max_bytes: 1 << 20,
    }
}

/// Serves a router until the test ends, and returns its URL.
async fn serve(router: axum::Router) -> String {
    let address = jaco_test_machine::reserve_address();
    let listener = tokio::net::TcpListener::bind(address).await.unwrap();
    tokio::spawn(axum::serve(listener, router).into_future());
    format!("http://{address}")
}

#[test]
fn only_urls_of_servers_are_accepted() {
    for url in
        ["git@host:ann/shop.git", "ssh://git@[::1]:2222/ann/shop", " HTTPS://Host/shop.git/\r\n"]
    {
        assert_eq!(GitUrl::parse(url).unwrap().0.directory_name(), "shop", "{url}");
    }
    let refused = [
        "",
        "/srv/shop",
        "./a:b",
        "file:///srv/shop",
        "ext::sh",
        "git://host/shop",
        "host/ann/shop",
        "--upload-pack=x:y",
        "ssh://-oProxyCommand=x/a",
        "git@-host:a",
        "-user@host:a",
        "git@host:-a",
        "ssh://git:secret@host/a",
        "https://host/a\"b",
        "https://host/a?token=b",
    ];
    for url in refused {
        assert!(GitUrl::parse(url).is_err(), "{url}");
    }

    let (url, credentials) = GitUrl::parse("https://ann:p%40ss@host/shop").unwrap();
    assert_eq!([url.as_str(), &credentials.password], ["https://host/shop", "p@ss"]);
}
