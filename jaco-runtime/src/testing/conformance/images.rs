//! Images: which ones the engine has, and their archives.

use futures::{StreamExt as _, TryStreamExt as _};
use jaco_model::model::Timestamp;

use super::engine_test::{BrokenRule, EngineTest, MISSING_IMAGE, check, is_conflict, some};
use crate::container::{EngineImage, ImageRef, RuntimeError, full_reference, loaded_name};

pub(super) async fn present(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let own = test.image_ref();
    let engine = test.engine;
    let missing = ImageRef { name: MISSING_IMAGE.to_owned(), platform: None };
    for (image, expected) in [(&own, true), (&missing, false)] {
        let should = match expected {
            true => format!("find the image {image} of the suite"),
            false => format!("not find the image {image}, which does not exist"),
        };
        let found = test.ask(&should, engine.image_present(image)).await?;
        check(found == expected, &should, &found)?;
        let should = format!("return when the image {image} was fetched, if it knows");
        let fetched_at = test.ask(&should, engine.image_fetched_at(image)).await?;
        let is_valid = fetched_at.is_none_or(|at| expected && at > Timestamp(0));
        check(is_valid, &should, &fetched_at)?;

        let should = format!("return the ports of the image {image} only if it has the image");
        let read_ports = async {
            match engine.image_ports(image).await {
                Ok(ports) => Ok(ports.is_some() == expected),
                Err(RuntimeError::Unsupported { .. }) => Ok(true),
                Err(error) => Err(error),
            }
        };
        let is_valid = test.ask(&should, read_ports).await?;
        check(is_valid, &should, &is_valid)?;
    }
    Ok(())
}

/// Finds the image of the suite in the list.
async fn find_listed(test: &EngineTest<'_>) -> Result<EngineImage, BrokenRule> {
    let reference = full_reference(test.image);
    let images = test.ask("list images", test.engine.images()).await?;
    let is_own = |image: &&EngineImage| image.references().any(|name| name == reference);
    let found = images.iter().find(is_own).cloned();
    some(found, "list the image of the suite", &images)
}

pub(super) async fn list(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let image = find_listed(test).await?;
    check(image.size_bytes > 0, "list an image with its size", &image)?;
    let request = test.request("user", "sleep 1000");
    let user = test.run(&request).await?;
    let image = find_listed(test).await?;
    let is_listed = image.containers.contains(&request.name);
    check(is_listed, "list an image with its containers", &image)?;
    let should = "return `Conflict` if an image with a container is to be removed";
    test.refuse(should, test.engine.remove_image(&image), is_conflict).await?;
    test.remove(&user).await?;
    let id = format!("sha256:{}", "00".repeat(32));
    let missing = EngineImage { id, ..EngineImage::default() };
    let should = "return `NotFound` if a missing image is to be removed";
    test.refuse(should, test.engine.remove_image(&missing), RuntimeError::is_not_found).await?;
    test.ask("measure the disk of its images", test.engine.image_disk()).await.map(drop)
}

pub(super) async fn archive(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let image = test.image_ref();
    let engine = test.engine;
    let should = "describe the image of the suite";
    let found = test.ask(should, engine.stored_image(&image)).await?;
    let found = some(found, should, &None::<()>)?;
    let is_complete = !found.layers.is_empty() && found.platform.starts_with("linux/");
    check(is_complete, "return the layers and the platform of an image", &found)?;
    let all = test.ask("list the images that it can save", engine.stored_images()).await?;
    let is_listed = all.iter().any(|other| other.id == found.id);
    check(is_listed, "list the image of the suite among those that it can save", &all)?;
    let archive = test.ask("save an image", engine.save_image(&image)).await?;
    let archive = archive.map_err(std::io::Error::other).boxed();
    test.ask("load an image that it has saved", engine.load_image(archive)).await?;
    let name = loaded_name(test.image);
    test.ask("name an image", engine.name_image(&found.id, &name)).await?;
    let loaded = test.ask(should, engine.stored_image(&image)).await?;
    let is_same = loaded.as_ref().is_some_and(|l| l.id == found.id && l.layers == found.layers);
    check(is_same, "load an image with the same id and layers", &loaded)
}
