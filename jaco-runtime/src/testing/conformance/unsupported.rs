//! Features that the engine does not declare.

use std::sync::Arc;

use futures::{StreamExt as _, stream};
use jaco_model::model::{AssignedFile, FileContent, Mount};

use super::engine_test::{BrokenRule, EngineTest};
use crate::container::{Capability, ExecCommand, RuntimeError};

impl EngineTest<'_> {
    /// Checks that the engine refuses a request, unless it declares the capability.
    async fn refuse_without<T>(
        &self,
        capability: Capability,
        answer: impl Future<Output = Result<T, RuntimeError>>,
    ) -> Result<(), BrokenRule> {
        if self.has(capability) {
            return Ok(());
        }
        let is_expected = |error: &RuntimeError| matches!(error, RuntimeError::Unsupported { .. });
        let should =
            format!("return `Unsupported`, or declare `{capability:?}` if it can {capability}");
        self.refuse(&should, answer, is_expected).await
    }
}

/// Checks the requests that people may send to any engine. The answer `Unsupported` tells them that it is not their mistake.
pub(super) async fn unsupported(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let engine = test.engine;
    let image = test.image_ref();
    let id = test.run(&test.request("c", "sleep 1000")).await?;
    let command = ExecCommand { command: vec!["true".to_owned()], ..ExecCommand::default() };
    test.refuse_without(Capability::Exec, engine.exec(&id, &command)).await?;
    test.refuse_without(Capability::Pause, engine.set_paused(&id, true)).await?;
    test.refuse_without(Capability::Attach, engine.attach(&id)).await?;
    test.refuse_without(Capability::CopyFiles, engine.path(&id, "/")).await?;
    test.refuse_without(Capability::CopyFiles, engine.copy_out(&id, "/")).await?;
    let archive = stream::empty().boxed();
    test.refuse_without(Capability::CopyFiles, engine.copy_in(&id, "/", archive)).await?;
    test.refuse_without(Capability::Connect, engine.connect(&id, 7070)).await?;
    test.refuse_without(Capability::Stats, engine.stats(&id)).await?;
    test.refuse_without(Capability::ListImages, engine.images()).await?;
    test.refuse_without(Capability::ListVolumes, engine.volumes()).await?;
    test.refuse_without(Capability::SaveImages, engine.save_image(&image)).await?;
    test.remove(&id).await?;

    let mut request = test.request("files", "sleep 1000");
    request.files = vec![AssignedFile {
        target: "/run/secrets/key".to_owned(),
        content: FileContent::from("key"),
        uid: 0,
        gid: 0,
        mode: 0o444,
    }];
    test.refuse_without(Capability::MemoryFiles, engine.create(&request)).await?;
    let mut request = test.request("volume", "sleep 1000");
    Arc::make_mut(&mut request.spec).mounts.push(Mount::volume("", "/data"));
    test.refuse_without(Capability::Volumes, engine.create(&request)).await
}
