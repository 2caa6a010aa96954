//! Volumes and their containers.

use std::sync::Arc;

use jaco_model::model::Mount;

use super::engine_test::{BrokenRule, EngineTest, check, has_labels, is_conflict, some};
use crate::container::{ContainerRequest, Labels, RuntimeError, Volume, VolumeRequest};

async fn find(test: &EngineTest<'_>, name: &str) -> Result<Option<Volume>, BrokenRule> {
    test.ask("look for a volume", test.engine.volume(name)).await
}

/// Creates a named volume. Removes the one that a failed case has left behind.
async fn create(test: &EngineTest<'_>) -> Result<VolumeRequest, BrokenRule> {
    let name = test.name("volume");
    // There is none after a case that has passed.
    let _ = test.engine.remove_volume(&name).await;
    let found = find(test, &name).await?;
    check(found.is_none(), "not find a volume that does not exist", &found)?;
    let request = VolumeRequest { name, labels: test.labels(), ..VolumeRequest::default() };
    test.ask("create a volume", test.engine.create_volume(&request)).await?;
    Ok(request)
}

pub(super) async fn named(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let created = create(test).await?;
    let name = &created.name;
    let again = VolumeRequest { labels: Labels::new(), ..created.clone() };
    let should = "ignore the creation of a volume that exists";
    test.ask(should, test.engine.create_volume(&again)).await?;
    let found = find(test, name).await?;
    let is_created = |v: &Volume| v.name == *name && has_labels(&v.labels, &created.labels);
    let is_same = found.as_ref().is_some_and(is_created);
    check(is_same, "keep the name and the labels of a volume", &found)?;

    let mut request = test.request("user", "sleep 1000");
    Arc::make_mut(&mut request.spec).mounts.push(Mount::volume(name, "/data"));
    let user = test.create(&request).await?;
    let should = "return `Conflict` if a mounted volume is to be removed";
    test.refuse(should, test.engine.remove_volume(name), is_conflict).await?;
    test.remove(&user).await?;
    let found = find(test, name).await?;
    check(found.is_some(), "keep a named volume when its container is removed", &found)?;
    test.ask("remove a volume", test.engine.remove_volume(name)).await?;
    let should = "return `NotFound` if a missing volume is to be removed";
    test.refuse(should, test.engine.remove_volume(name), RuntimeError::is_not_found).await
}

pub(super) async fn unnamed(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let name = create(test).await?.name;
    let mut request = test.request("first", "sleep 1000");
    let mounts = [Mount::volume(&name, "/data"), Mount::volume("", "/unnamed")];
    Arc::make_mut(&mut request.spec).mounts.extend(mounts);
    let first = test.create(&request).await?;
    let second = ContainerRequest { name: test.name("second"), ..request };
    let second = test.create(&second).await?;
    let mut unnamed = Vec::new();
    for id in [&first, &second] {
        let should = "return the names of the volumes of a container by their paths";
        let mounted = test.ask(should, test.engine.mounted_volumes(id)).await?;
        check(mounted.get("/data") == Some(&name), should, &mounted)?;
        unnamed.push(some(mounted.get("/unnamed").cloned(), should, &mounted)?);
    }
    check(unnamed[0] != unnamed[1], "give each container its own unnamed volume", &unnamed)?;
    let should = "remove a container without its volumes";
    test.ask(should, test.engine.remove_keeping_volumes(&second)).await?;
    let found = find(test, &unnamed[1]).await?;
    check(found.is_some(), should, &found)?;
    test.ask("remove a volume", test.engine.remove_volume(&unnamed[1])).await?;
    test.remove(&first).await?;
    test.ask("remove a volume", test.engine.remove_volume(&name)).await
}

pub(super) async fn list(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let created = create(test).await?;
    let all = test.ask("list its volumes", test.engine.volumes()).await?;
    let found = all.iter().find(|volume| volume.name == created.name);
    let is_same = found.is_some_and(|volume| {
        has_labels(&volume.labels, &created.labels) && volume.driver == "local"
    });
    check(is_same, "list a volume with its labels and the driver `local`", &found)?;
    let is_visible = found.and_then(|volume| volume.path.as_ref()).is_none_or(|path| path.is_dir());
    check(is_visible, "return the path of a volume only if that directory exists", &found)?;
    test.ask("remove a volume", test.engine.remove_volume(&created.name)).await?;
    let all = test.ask("list its volumes", test.engine.volumes()).await?;
    let found = all.iter().find(|volume| volume.name == created.name);
    check(found.is_none(), "not list a removed volume", &found)
}

pub(super) async fn writers(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let name = create(test).await?.name;
    for (role, read_only) in [("writer", false), ("reader", true)] {
        let mut request = test.request(role, "sleep 1000");
        let mount = Mount { read_only, ..Mount::volume(&name, "/data") };
        Arc::make_mut(&mut request.spec).mounts.push(mount);
        let find = async || {
            let should = "list the mounts of running containers";
            let all = test.ask(should, test.engine.running_mounts()).await?;
            Ok::<_, BrokenRule>(all.into_iter().find(|container| container.name == request.name))
        };
        let id = test.create(&request).await?;
        let found = find().await?;
        check(found.is_none(), "not list the mounts of a container that does not run", &found)?;
        test.ask("start a container", test.engine.start(&id)).await?;
        let found = find().await?;
        let is_right = found.as_ref().is_some_and(|container| {
            has_labels(&container.labels, &request.labels)
                && container.written.contains(&name) != read_only
        });
        check(is_right, "list a running container with its labels and writable volumes", &found)?;
        test.remove(&id).await?;
    }
    test.ask("remove a volume", test.engine.remove_volume(&name)).await
}

pub(super) async fn directory(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let created = create(test).await?;
    let find_path = || async {
        let all = test.ask("list its volumes", test.engine.volumes()).await?;
        Ok::<_, BrokenRule>(
            all.into_iter()
                .find(|volume| volume.name == created.name)
                .and_then(|volume| volume.path),
        )
    };
    // A test that runs without root, or on another host than the engine, sees no directory.
    if let Some(path) = find_path().await? {
        let replaced = std::fs::remove_dir(&path).and_then(|()| std::fs::create_dir(&path));
        check(replaced.is_ok(), "allow the directory of a volume to be replaced", &replaced)?;
        let found = find_path().await?;
        check(found == Some(path), "keep the path of a volume", &found)?;
    }
    test.ask("remove a volume", test.engine.remove_volume(&created.name)).await
}
