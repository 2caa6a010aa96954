//! The parts of a cluster that the fake never has: repositories, newer images, a floating address.
//!
//! Many commands read these lists only for a remark, so they are not recorded as calls.

use jaco_model::pb::{self, edge_server::Edge, repos_server::Repos, updates_server::Updates};
use tonic::{Request, Response, Status};

use super::{FakeCluster, services::Answer};

fn refuse<T>(task: &str) -> Answer<T> {
    Err(Status::unimplemented(format!("the fake cluster cannot {task}")))
}

#[tonic::async_trait]
impl Edge for FakeCluster {
    async fn status(&self, _: Request<pb::EdgeStatusRequest>) -> Answer<pb::EdgeStatus> {
        if let Some(refusal) = self.edit_monitoring(|tables| tables.edge_refusal.clone()) {
            return Err(refusal.into());
        }
        Ok(Response::new(pb::EdgeStatus::default()))
    }
}

#[tonic::async_trait]
impl Repos for FakeCluster {
    async fn list(&self, _: Request<pb::ListReposRequest>) -> Answer<pb::ListReposResponse> {
        Ok(Response::new(pb::ListReposResponse::default()))
    }

    async fn configure(
        &self,
        _: Request<pb::ConfigureRepoRequest>,
    ) -> Answer<pb::ConfigureRepoResponse> {
        refuse("follow repositories")
    }

    async fn remove(&self, _: Request<pb::RemoveRepoRequest>) -> Answer<pb::RemoveRepoResponse> {
        refuse("follow repositories")
    }

    async fn sync(&self, _: Request<pb::SyncRepoRequest>) -> Answer<pb::RepoStatus> {
        refuse("follow repositories")
    }

    async fn read_build_log(&self, _: Request<pb::BuildLogRequest>) -> Answer<pb::BuildLog> {
        refuse("build images")
    }
}

#[tonic::async_trait]
impl Updates for FakeCluster {
    async fn list(&self, _: Request<pb::ListUpdatesRequest>) -> Answer<pb::ListUpdatesResponse> {
        Ok(Response::new(pb::ListUpdatesResponse::default()))
    }

    async fn start(&self, _: Request<pb::StartUpdateRequest>) -> Answer<pb::StartUpdateResponse> {
        refuse("update images")
    }

    async fn roll_back(
        &self,
        _: Request<pb::DataRollbackRequest>,
    ) -> Answer<pb::DataRollbackResponse> {
        refuse("return to safety points")
    }
}
