//! Implements `jaco dashboard`.

use std::{net::Ipv4Addr, process::Stdio};

use clap::Args;
use jaco_client::Client;
use jaco_dashboard::Dashboard;
use tokio::{net::TcpListener, process::Command};

use crate::{error::Error, output::Output};

/// The arguments of `jaco dashboard`.
#[derive(Debug, Args)]
pub struct DashboardArgs {
    /// Only print the link, and don't start a browser.
    #[arg(long)]
    no_open: bool,
    /// Port on 127.0.0.1 (default: any free port).
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
}

/// Serves the dashboard until Ctrl-C.
///
/// # Errors
/// Fails if the cluster does not respond, or the port is taken.
pub async fn run(args: &DashboardArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    // An unreachable cluster or a wrong token must fail here, and not in the browser.
    client.nodes().await?;

    let port = args.port.unwrap_or_default();
    let refuse = |error| Error::Refused {
        message: format!("cannot listen on 127.0.0.1:{port}: {error}"),
        hint: "choose another port with `--port`".to_owned(),
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(refuse)?;

    let (dashboard, path) = Dashboard::with_link(client.clone());
    let url = format!("http://{}{path}", listener.local_addr().map_err(refuse)?);
    out.result(&serde_json::json!({"url": url}), |out| out.line(&url))?;
    out.flush()?;
    out.say("The link works once. Press Ctrl-C to stop the dashboard.");
    if !args.no_open {
        open_browser(&url);
    }

    tokio::select! {
        () = dashboard.with_terminal(true).serve_tcp(listener) => Ok(()),
        interrupted = tokio::signal::ctrl_c() => interrupted.map_err(Error::Terminal),
    }
}

/// Opens a URL if there is a desktop. A failure does not matter, because the URL has been printed.
fn open_browser(url: &str) {
    // Without a desktop, xdg-open would spend the link on a text browser.
    let has_desktop = cfg!(target_os = "macos")
        || ["DISPLAY", "WAYLAND_DISPLAY", "BROWSER"]
            .iter()
            .any(|name| std::env::var_os(name).is_some());
    if !has_desktop {
        return;
    }

    // In a process group of its own, the browser survives the Ctrl-C that stops the dashboard.
    let opener = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
    let _ = Command::new(opener)
        .arg(url)
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
}
