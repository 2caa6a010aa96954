//! Implements `jaco image list`.

use jaco_client::Client;

use super::push::names;
use crate::{
    error::Error,
    output::{
        Output,
        style::{age, bytes},
        table::Table,
    },
};

/// Prints the images of all nodes.
///
/// # Errors
/// Any error of the request.
pub async fn run(client: &Client, out: &mut Output) -> Result<(), Error> {
    let listed = client.images().await?;
    out.result(&listed.images, |out| {
        let mut table = Table::new(&["IMAGE", "PLATFORM", "SIZE", "AGE", "NODES"])
            .with_optional(&["PLATFORM", "AGE"]);
        for image in &listed.images {
            let age = image.created.map(|created| age(out.now(), created));
            table.row([
                image.name.as_str().into(),
                image.platform.as_str().into(),
                bytes(image.size).into(),
                age.unwrap_or_default().into(),
                names(&image.nodes, ", ").into(),
            ]);
        }
        let table = table.render(out);
        out.text(&table)
    })?;
    if !listed.silent_nodes.is_empty() {
        let silent = names(&listed.silent_nodes, ", ");
        out.warn(&format!("the list omits images on nodes that did not respond: {silent}"));
    }
    Ok(())
}
