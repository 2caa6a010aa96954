//! Images of the fake cluster. It stores what clients send, and can break off while they do.

pub(super) mod registries;

use std::io::Read as _;

use jaco_model::pb::{image_piece::Piece, *};
use tonic::{Request, Status, Streaming};

use super::{
    FakeCluster,
    members::find_node,
    services::{Answer, Rows, rows},
};

impl FakeCluster {
    /// Adds data to a file. Fails after as many bytes as `Tables::push_breaks_after` says.
    fn receive(&self, file: &[u8], data: &[u8]) -> Result<(), Status> {
        self.edit(|t| {
            let left = t.push_breaks_after.unwrap_or(usize::MAX);
            let taken = left.min(data.len());
            t.image_files.entry(file.to_vec()).or_default().extend_from_slice(&data[..taken]);
            if taken < data.len() {
                t.push_breaks_after = None;
                return Err(Status::unavailable("cut"));
            }
            t.push_breaks_after = t.push_breaks_after.map(|left| left - taken);
            Ok(())
        })
    }
}

#[tonic::async_trait]
impl images_server::Images for FakeCluster {
    type PruneStream = Rows<PrunedNode>;

    async fn missing(&self, r: Request<MissingLayersRequest>) -> Answer<MissingLayersResponse> {
        let MissingLayersRequest { image, layers } = r.get_ref().clone();
        let image = image.unwrap_or_default();
        self.answer(&r, format!("missing layers of {}", image.name), |t| {
            let is_missing = |layer: &Vec<u8>| !t.image_layers.contains(layer);
            let file = |(digest, content): (&Vec<u8>, &Vec<u8>)| ReceivedFile {
                digest: digest.clone(),
                length: content.len() as u64,
            };
            Ok(MissingLayersResponse {
                has_image: t.image_ids.contains(&image.id),
                layers: layers.into_iter().filter(is_missing).collect(),
                files: t.image_files.iter().map(file).collect(),
            })
        })
    }

    async fn push(&self, mut r: Request<Streaming<ImagePiece>>) -> Answer<PushImageResponse> {
        let mut image = ImageStart::default();
        let mut file = Vec::new();
        let end = loop {
            let piece = r.get_mut().message().await?.and_then(|message| message.piece);
            match piece.ok_or_else(|| Status::invalid_argument("the image is incomplete"))? {
                Piece::Start(start) => image = start,
                Piece::File(next) => {
                    let offset = usize::try_from(next.offset).unwrap_or_default();
                    file = next.digest;
                    self.edit(|t| {
                        t.image_files.entry(file.clone()).or_default().truncate(offset);
                    });
                }
                Piece::Data(data) => self.receive(&file, &data)?,
                Piece::Deflated(deflated) => {
                    let mut data = Vec::new();
                    let mut decoder = flate2::read::DeflateDecoder::new(&*deflated);
                    decoder.read_to_end(&mut data)?;
                    self.receive(&file, &data)?;
                }
                Piece::End(end) => break end,
            }
        };
        self.answer(&r, format!("push {}", image.name), |t| {
            t.image_layers.extend(end.layers.into_iter().map(|layer| layer.digest));
            t.image_ids.insert(image.id);
            let nodes: Vec<String> =
                t.nodes.iter().filter_map(|row| Some(row.node.as_ref()?.name.clone())).collect();
            t.images.push(ImageSummary {
                name: image.name,
                platform: image.platform,
                nodes: nodes.clone(),
                ..ImageSummary::default()
            });
            Ok(PushImageResponse { nodes, silent_nodes: t.silent_nodes.clone() })
        })
    }

    async fn list(&self, r: Request<ListImagesRequest>) -> Answer<ListImagesResponse> {
        self.answer(&r, "images".to_owned(), |t| {
            Ok(ListImagesResponse {
                images: t.images.clone(),
                silent_nodes: t.silent_nodes.clone(),
            })
        })
    }

    /// Returns the images as they are in the tables.
    async fn prune(&self, r: Request<PruneImagesRequest>) -> Answer<Self::PruneStream> {
        let PruneImagesRequest { node, dry_run } = r.get_ref().clone();
        self.answer(&r, format!("prune images {node} {dry_run}"), |t| {
            if !node.is_empty() {
                find_node(t, &node)?;
            }
            let of = |report: &&PrunedNode| node.is_empty() || report.node == node;
            Ok(rows(t.pruned_images.iter().filter(of).cloned().collect()))
        })
    }
}
