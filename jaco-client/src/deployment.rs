//! The calls for one deployment, as methods of a handle.

use std::{collections::BTreeMap, slice};

use futures::Stream;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        DeploymentName, DeploymentStatus, InvalidName, ReplicaEvent, ReplicaStatus, ServiceName,
    },
};

use crate::{
    Changed, Client, Committed, Deleted, Error, EventQuery, Goal, LogBatch, LogQuery,
    RevisionSummary, RolledBack, StatusQuery, StatusView, Wait, committed::WAIT_TIMEOUT,
};

/// A deployment of a cluster by its name, from [`Client::deployment_named`].
///
/// Changes return as soon as they are stored; [`Committed::wait`] waits until they are complete. Each call fails with
/// `deployment_not_found` when the deployment does not exist.
///
/// ```
/// # use jaco_client::{Apply, testing::FakeCluster};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), jaco_client::Error> {
/// # let client = FakeCluster::default().client();
/// # let compose = "services: { web: { image: nginx } }".to_owned();
/// # client.apply(Apply { jaco: "deployment: shop".to_owned(), compose, ..Apply::default() }).await?;
/// let shop = client.deployment_named("shop");
/// shop.scale("web", 3).await?.wait().await?;
/// println!("{} services", shop.status().await?.services.len());
/// let changed = shop.restart().await?;
/// println!("revision {} replaces all containers", changed.revision);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct DeploymentHandle {
    client: Client,
    /// An invalid name is an error of each call.
    name: Result<DeploymentName, InvalidName>,
}

/// # Handles
impl Client {
    /// Returns a handle with the calls for one deployment. Makes no call: an invalid name is an error of the first one.
    #[must_use]
    pub fn deployment_named(&self, name: impl AsRef<str>) -> DeploymentHandle {
        DeploymentHandle { client: self.clone(), name: DeploymentName::new(name) }
    }
}

/// # Read
impl DeploymentHandle {
    fn name(&self) -> Result<&DeploymentName, Error> {
        self.name.as_ref().map_err(|error| Error::Name(error.clone()))
    }

    async fn view(&self) -> Result<StatusView, Error> {
        let deployment = Some(self.name()?.clone());
        self.client.status(&StatusQuery { deployment, ..StatusQuery::default() }).await
    }

    /// Returns the status of the deployment and its services.
    ///
    /// # Errors
    /// `deployment_not_found`.
    pub async fn status(&self) -> Result<DeploymentStatus, Error> {
        let name = self.name()?;
        let view = self.view().await?;
        view.deployment(name).cloned().ok_or_else(|| {
            let message = format!("there is no deployment {name}");
            ApiError::new(ErrorCode::DeploymentNotFound, message).into()
        })
    }

    /// Returns its replicas, sorted by id.
    ///
    /// # Errors
    /// `deployment_not_found`.
    pub async fn replicas(&self) -> Result<Vec<ReplicaStatus>, Error> {
        Ok(self.view().await?.replicas().cloned().collect())
    }

    /// Returns the revisions that the cluster has kept, newest first.
    ///
    /// # Errors
    /// `deployment_not_found`.
    pub async fn history(&self) -> Result<Vec<RevisionSummary>, Error> {
        self.client.history(self.name()?).await
    }

    /// Streams the output of its containers. The query can select one service or replica, and needs no deployment.
    ///
    /// ```no_run
    /// # async fn example(client: jaco_client::Client) -> Result<(), jaco_client::Error> {
    /// use futures::TryStreamExt;
    /// use jaco_client::LogQuery;
    ///
    /// // The new lines of one service.
    /// let service = Some("web".parse()?);
    /// let query = LogQuery { service, follow: true, tail: Some(0), ..LogQuery::default() };
    /// let mut batches = client.deployment_named("shop").logs(query).await?;
    /// while let Some(batch) = batches.try_next().await? {
    ///     for line in batch.lines {
    ///         println!("{} | {}", line.replica, line.text);
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `deployment_not_found`, `service_not_found`; `validation_failed` if the query selects
    /// another deployment.
    pub async fn logs(
        &self,
        query: LogQuery,
    ) -> Result<impl Stream<Item = Result<LogBatch, Error>> + Send + Unpin + use<>, Error> {
        let name = self.name()?;
        let of_replica = query.replica.as_ref().map(|replica| &replica.deployment);
        if let Some(other) = query.deployment.iter().chain(of_replica).find(|named| *named != name)
        {
            let message = format!("the query selects the deployment {other} instead of {name}");
            return Err(ApiError::new(ErrorCode::ValidationFailed, message).into());
        }

        let deployment = Some(name.clone());
        self.client.logs(&LogQuery { deployment, ..query }).await
    }

    /// Streams state transitions of its replicas, oldest first. With `follow`, the stream continues with new ones.
    ///
    /// # Errors
    /// When no node answers.
    pub async fn events(
        &self,
        follow: bool,
    ) -> Result<impl Stream<Item = Result<ReplicaEvent, Error>> + Send + Unpin + use<>, Error> {
        let deployment = Some(self.name()?.clone());
        self.client.events(&EventQuery { deployment, follow }).await
    }
}

/// # Change
impl DeploymentHandle {
    /// Sets the number of replicas of a service. The change is complete when these run and all others are gone.
    ///
    /// # Errors
    /// `deployment_not_found`, `service_not_found`.
    pub async fn scale(
        &self,
        service: impl AsRef<str>,
        replicas: u32,
    ) -> Result<Committed<Changed>, Error> {
        let name = self.name()?;
        let service = ServiceName::new(service)?;
        let replicas = BTreeMap::from([(service.clone(), replicas)]);
        let changed = self.client.scale(name, &replicas).await?;
        let revision = Some(changed.revision);
        let committed = self.committed(changed, Goal::Running, revision, Some(service))?;
        Ok(committed.with_replicas(replicas))
    }

    /// Replaces the containers of all services, one step at a time.
    ///
    /// # Errors
    /// `deployment_not_found`.
    pub async fn restart(&self) -> Result<Committed<Changed>, Error> {
        let changed = self.client.restart(self.name()?, &[]).await?;
        self.committed(changed, Goal::Running, Some(changed.revision), None)
    }

    /// Replaces the containers of one service, one step at a time.
    ///
    /// # Errors
    /// `deployment_not_found`, `service_not_found`.
    pub async fn restart_service(
        &self,
        service: impl AsRef<str>,
    ) -> Result<Committed<Changed>, Error> {
        let name = self.name()?;
        let service = ServiceName::new(service)?;
        let changed = self.client.restart(name, slice::from_ref(&service)).await?;
        self.committed(changed, Goal::Running, Some(changed.revision), Some(service))
    }

    /// Stops every replica. Configuration, volumes and revisions are kept.
    ///
    /// # Errors
    /// `deployment_not_found`.
    pub async fn stop(&self) -> Result<Committed<Changed>, Error> {
        let changed = self.client.stop(self.name()?).await?;
        self.committed(changed, Goal::Stopped, None, None)
    }

    /// Starts a stopped deployment.
    ///
    /// # Errors
    /// `deployment_not_found`.
    pub async fn start(&self) -> Result<Committed<Changed>, Error> {
        let changed = self.client.start(self.name()?).await?;
        self.committed(changed, Goal::Running, None, None)
    }

    /// Restores the content of the newest earlier revision that ran and differs from the present one.
    ///
    /// # Errors
    /// `deployment_not_found`, `no_previous_revision`.
    pub async fn rollback(&self) -> Result<Committed<RolledBack>, Error> {
        self.roll_back(None).await
    }

    /// Restores the content of this revision.
    ///
    /// # Errors
    /// `deployment_not_found`, `no_previous_revision` when it is not kept.
    pub async fn rollback_to(&self, revision: u64) -> Result<Committed<RolledBack>, Error> {
        self.roll_back(Some(revision)).await
    }

    async fn roll_back(&self, to: Option<u64>) -> Result<Committed<RolledBack>, Error> {
        let done = self.client.rollback(self.name()?, to).await?;
        self.committed(done, Goal::Running, Some(done.revision), None)
    }

    /// Deletes the deployment, and keeps its volumes.
    ///
    /// # Errors
    /// `deployment_not_found`.
    pub async fn delete(&self) -> Result<Committed<Deleted>, Error> {
        let deleted = self.client.delete(self.name()?, false).await?;
        self.committed(deleted, Goal::Removed, None, None)
    }

    /// Deletes the deployment and the data in its volumes.
    ///
    /// # Errors
    /// `deployment_not_found`.
    pub async fn delete_with_volumes(&self) -> Result<Committed<Deleted>, Error> {
        let deleted = self.client.delete(self.name()?, true).await?;
        self.committed(deleted, Goal::Removed, None, None)
    }

    fn committed<T>(
        &self,
        answer: T,
        goal: Goal,
        revision: Option<u64>,
        service: Option<ServiceName>,
    ) -> Result<Committed<T>, Error> {
        let deployment = self.name()?.clone();
        let goal = Wait { deployment, service, goal, revision, timeout: WAIT_TIMEOUT };
        Ok(Committed::new(answer, &self.client, goal))
    }
}
