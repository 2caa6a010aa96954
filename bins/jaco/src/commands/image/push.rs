//! Implements `jaco image push`.

use clap::Args;
use jaco_client::{Client, ImageLayers, PushedImage};
use jaco_model::model::{ImageName, NodeName, StoredImage};
use tokio::{runtime::Handle, sync::watch};

use crate::{
    archive::chunks::CopyProgress,
    docker,
    error::Error,
    output::{Output, style::bytes},
};

/// The arguments of `jaco image push`.
#[derive(Debug, Args)]
pub struct PushArgs {
    /// Images to push, as named in the local container engine.
    #[arg(required = true, value_name = "IMAGE")]
    pub images: Vec<ImageName>,
    /// Platform to push from a multi-platform image, such as linux/amd64.
    #[arg(long, value_name = "PLATFORM")]
    pub platform: Option<String>,
}

/// Sends the images one after the other.
///
/// # Errors
/// When the engine lacks an image, or the cluster refuses it. Earlier images are there then.
pub async fn run(args: &PushArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    for name in &args.images {
        let platform = args.platform.as_deref();
        let image = docker::image(&name.to_string(), platform).await?;
        let pushed = send(name, &image, platform, client, out).await?;
        out.item(&pushed, |out| out.line(&describe(&pushed)))?;
    }
    Ok(())
}

pub(crate) fn describe(pushed: &PushedImage) -> String {
    let PushedImage { name, nodes, sent_bytes, .. } = pushed;
    format!("Pushed {name} to {}, {} sent", names(nodes, " and "), bytes(*sent_bytes))
}

/// Sends an image of this machine's engine to the cluster.
pub(crate) async fn send(
    name: &ImageName,
    image: &StoredImage,
    platform: Option<&str>,
    client: &Client,
    out: &Output,
) -> Result<PushedImage, Error> {
    let progress = CopyProgress::new(out);
    let bar = progress.counter();
    let id = image.id.clone();
    let platform = platform.map(str::to_owned);
    let open = move || docker::save(&id, platform.as_deref());
    let source = docker::LayerExport::new(image.clone(), bar.clone());
    let shown = bar.clone();
    // Dropping the sender ends the export, for which the end of the process would wait.
    let (_running, ended) = watch::channel(());
    let export = move |layers: &_| {
        shown.set_message("exporting");
        let mut ended = ended.clone();
        let exported = Handle::current().block_on(async {
            tokio::select! {
                exported = source.export(layers) => exported,
                _ = ended.changed() => Some(ImageLayers::default()),
            }
        });
        shown.reset();
        shown.set_message("sending");
        exported
    };
    let pushed = client.push_image(name, image, export, open, move |bytes| bar.inc(bytes)).await?;
    drop(progress);
    if let [only] = &pushed.nodes[..]
        && client.nodes().await.is_ok_and(|nodes| nodes.len() > 1)
    {
        out.warn(&format!(
            "{name} is only on {only}, and is lost with that node: no other node could take a copy"
        ));
    }
    if !pushed.silent_nodes.is_empty() {
        let silent = names(&pushed.silent_nodes, ", ");
        out.warn(&format!(
            "nodes that did not respond may have a different image named {name}: {silent}"
        ));
    }
    Ok(pushed)
}

pub(super) fn names(nodes: &[NodeName], separator: &str) -> String {
    nodes.iter().map(NodeName::as_str).collect::<Vec<_>>().join(separator)
}
