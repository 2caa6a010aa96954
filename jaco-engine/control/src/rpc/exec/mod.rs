//! `jaco.v1.Exec`.
//!
//! The node at which the operator is authenticated authorizes a call, finds the replica and writes the audit log. Then
//! it executes the call, or forwards it to the replica's node with the same messages.

pub(super) mod containers;
mod copy;
mod forward;
mod location;
mod run;
mod target;

use std::sync::Arc;

pub(super) use forward::try_port;
use futures::StreamExt as _;
use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode},
    model::{ExecCommand, ReplicaId},
    pb::{self, copy_input, exec_input, exec_server, forward_input},
};
use tonic::{Request, Response, Status, Streaming};

pub(super) use self::{
    copy::{Piece, archive, pieces},
    forward::{connect, forward, port},
    run::{announce, facts, inputs, run, send_exit_code, send_output},
};
use self::{
    location::{AuthorizedExec, Location, RemoteNode},
    target::ReplicaSelector,
};
use super::{
    Api,
    relay::{MessageSender, pass_back, pass_on, relayed},
    tasks::attach::attach,
    transport::{gate::caller, stream::Answers},
};

/// Maximum number of replicas that are tried for one connection.
const MAX_REPLICAS: usize = 3;

/// Runs commands in containers, copies their files and connects to their ports.
pub(crate) struct ExecService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl exec_server::Exec for ExecService {
    type RunStream = Answers<pb::ExecOutput>;
    type CopyOutStream = Answers<pb::CopyPiece>;
    type ForwardStream = Answers<pb::ForwardOutput>;

    async fn run(
        &self,
        request: Request<Streaming<pb::ExecInput>>,
    ) -> Result<Response<Self::RunStream>, Status> {
        let who = caller(&request)?;
        let mut inputs = request.into_inner();
        let Some(exec_input::Input::Start(start)) = inputs.message().await?.and_then(|m| m.input)
        else {
            return Err(no_start().into());
        };
        let selector = ReplicaSelector::parse(start.target)?;
        let (target, command) = match (start.command, &selector) {
            (None, ReplicaSelector::Replica(task)) => {
                (AuthorizedExec::admit_task(&self.0, who, task).await?.best(&self.0)?, None)
            }
            (command, _) => {
                let command =
                    ExecCommand::try_from(command.unwrap_or_default()).map_err(ApiError::from)?;
                let call = AuthorizedExec::admit(&self.0, who, &selector)?;
                let target = call.best(&self.0)?;
                call.note(&self.0, &target, facts(&command)).await?;
                (target, Some(command))
            }
        };
        match target.location {
            Location::Here => {
                let inputs = self::inputs(inputs.map(|input| input.ok()).boxed());
                let found = &target.found;
                match command {
                    Some(command) => {
                        run(&self.0, &found.replica.id, &found.container, command, inputs).await
                    }
                    None => Ok(attach(&self.0, found.replica.id.clone(), inputs).await?),
                }
            }
            Location::There(remote) => {
                let RemoteNode { mut client, header } = *remote;
                let start = pb::RelayRunStart { header, command: command.map(Into::into) };
                let message = pb::relay_run::Message::Start(start);
                let (upstream, messages) =
                    MessageSender::begin(pb::RelayRun { message: Some(message) });
                let answer = client.run(messages).await;
                let outputs = answer.map_err(|s| relayed(&target.node, s))?.into_inner();
                let inputs = inputs.map(|input| {
                    let message = pb::relay_run::Message::Input(input?);
                    Ok(pb::RelayRun { message: Some(message) })
                });
                Ok(pass_on(&self.0, target.node, inputs.boxed(), upstream, outputs))
            }
        }
    }

    async fn path(
        &self,
        request: Request<pb::PathRequest>,
    ) -> Result<Response<pb::PathInfo>, Status> {
        let who = caller(&request)?;
        let pb::PathRequest { replica, path } = request.into_inner();
        let target = AuthorizedExec::admit(&self.0, who, &parse_id(&replica)?)?.best(&self.0)?;
        let path = copy::check_absolute(path)?;
        match target.location {
            Location::Here => {
                let info = self.0.containers.path(&target.found.container, &path).await?;
                Ok(Response::new(info.into()))
            }
            Location::There(remote) => {
                let RemoteNode { mut client, header } = *remote;
                let answer = client.path(pb::RelayPath { header, path }).await;
                Ok(answer.map_err(|s| relayed(&target.node, s))?)
            }
        }
    }

    async fn copy_out(
        &self,
        request: Request<pb::PathRequest>,
    ) -> Result<Response<Self::CopyOutStream>, Status> {
        let who = caller(&request)?;
        let pb::PathRequest { replica, path } = request.into_inner();
        let call = AuthorizedExec::admit(&self.0, who, &parse_id(&replica)?)?;
        let path = copy::check_absolute(path)?;
        let target = call.best(&self.0)?;
        call.note(&self.0, &target, copy::facts("copy_out", &path)).await?;
        match target.location {
            Location::Here => {
                let tar = self.0.containers.copy_out(&target.found.container, &path).await?;
                Ok(pieces(&self.0, tar))
            }
            Location::There(remote) => {
                let RemoteNode { mut client, header } = *remote;
                let answer = client.copy_out(pb::RelayPath { header, path }).await;
                let outputs = answer.map_err(|s| relayed(&target.node, s))?.into_inner();
                Ok(pass_back(&self.0, target.node, outputs))
            }
        }
    }

    async fn copy_in(
        &self,
        request: Request<Streaming<pb::CopyInput>>,
    ) -> Result<Response<pb::CopyInResponse>, Status> {
        let who = caller(&request)?;
        let mut inputs = request.into_inner();
        let Some(copy_input::Input::Start(start)) = inputs.message().await?.and_then(|m| m.input)
        else {
            return Err(no_start().into());
        };
        let pb::PathRequest { replica, path } = start;
        let call = AuthorizedExec::admit(&self.0, who, &parse_id(&replica)?)?;
        let path = copy::check_absolute(path)?;
        let target = call.best(&self.0)?;
        call.note(&self.0, &target, copy::facts("copy_in", &path)).await?;
        let data = copy::data(inputs);
        match target.location {
            Location::Here => {
                let tar = archive(data);
                self.0.containers.copy_in(&target.found.container, &path, tar).await?;
                Ok(Response::new(pb::CopyInResponse {}))
            }
            Location::There(remote) => {
                let RemoteNode { client, header } = *remote;
                let start = pb::RelayPath { header, path };
                copy::forward_archive(client, &target.node, start, data).await
            }
        }
    }

    async fn forward(
        &self,
        request: Request<Streaming<pb::ForwardInput>>,
    ) -> Result<Response<Self::ForwardStream>, Status> {
        let who = caller(&request)?;
        let mut inputs = request.into_inner();
        let Some(forward_input::Input::Start(start)) =
            inputs.message().await?.and_then(|m| m.input)
        else {
            return Err(no_start().into());
        };
        let call = AuthorizedExec::admit(&self.0, who, &ReplicaSelector::parse(start.target)?)?;
        let port = port(start.port)?;
        let inputs = forward::data(inputs);
        let mut refusal = None;
        for target in call.targets(&self.0).take(MAX_REPLICAS) {
            // A replica that has just stopped must not prevent a connection to another one.
            match forward::open(&self.0, target?, port).await {
                Ok(opened) => return Ok(opened.carry(&self.0, inputs)),
                Err(error) => refusal = refusal.or(Some(error)),
            }
        }
        Err(refusal.unwrap_or_else(no_start).into())
    }
}

fn no_start() -> ApiError {
    ApiError::new(ErrorCode::ValidationFailed, "the first message must be a start message")
}

fn parse_id(replica: &str) -> Result<ReplicaSelector, ApiError> {
    let id: ReplicaId = parse("replica", replica)?;
    Ok(ReplicaSelector::Replica(id))
}
