//! Attaches to the main process of a container of the Docker engine.

use std::sync::Arc;

use async_trait::async_trait;
use bollard::{
    errors::Error as EngineError,
    query_parameters::{KillContainerOptionsBuilder, ResizeContainerTTYOptionsBuilder},
};
use futures::StreamExt as _;

use super::{DockerRuntime, error::EngineResult as _, hijack::hijack};
use crate::container::{Exec, ExecControl, RuntimeError, Signal, TerminalSize};

impl DockerRuntime {
    pub(super) async fn attach_streams(&self, id: &str) -> Result<Exec, RuntimeError> {
        let client = self.client().await?;
        let found = client.inspect_container(id, None).await.engine(self, "attach")?;
        let terminal = found.config.and_then(|config| config.tty).unwrap_or_default();

        let version = client.client_version();
        let path = format!("/v{version}/containers/{id}/attach?stream=1&stdin=1&stdout=1&stderr=1");
        let stream = hijack(self.socket(), &path, String::new(), "attach").await?;

        let (reader, writer) = tokio::io::split(stream);
        let control = Arc::new(MainProcess { runtime: self.clone(), id: id.to_owned(), terminal });
        Ok(Exec { input: Box::pin(writer), output: self.decode_output(reader, terminal), control })
    }
}

struct MainProcess {
    runtime: DockerRuntime,
    id: String,
    terminal: bool,
}

#[async_trait]
impl ExecControl for MainProcess {
    async fn resize(&self, size: TerminalSize) -> Result<(), RuntimeError> {
        if !self.terminal {
            return Ok(());
        }
        let options = ResizeContainerTTYOptionsBuilder::default();
        let options = options.h(size.rows.into()).w(size.columns.into()).build();
        let client = self.runtime.client().await?;
        client.resize_container_tty(&self.id, options).await.engine(&self.runtime, "resize")
    }

    async fn signal(&self, signal: Signal) -> Result<(), RuntimeError> {
        let options = KillContainerOptionsBuilder::default().signal(&signal.number().to_string());
        let client = self.runtime.client().await?;
        let killed = client.kill_container(&self.id, Some(options.build())).await;
        match killed.engine(&self.runtime, "kill") {
            // The process has ended already.
            Err(RuntimeError::Conflict { .. } | RuntimeError::NotFound { .. }) => Ok(()),
            result => result,
        }
    }

    async fn wait(&self) -> Result<i64, RuntimeError> {
        let client = self.runtime.client().await?;
        match client.wait_container(&self.id, None).boxed().next().await {
            Some(Err(EngineError::DockerContainerWaitError { code, .. })) => Ok(code),
            Some(result) => Ok(result.engine(&self.runtime, "wait")?.status_code),
            None => {
                let message = "the engine did not report the container's exit code".to_owned();
                Err(RuntimeError::NotRunning { message })
            }
        }
    }
}
