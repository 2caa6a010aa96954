//! Changes that the cluster has stored, and the way to wait until they are complete.

use std::{collections::BTreeMap, ops::Deref, time::Duration};

use jaco_model::model::ServiceName;

use crate::{Client, Error, Wait};

/// Time limit of [`Committed::wait`].
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_mins(5);

/// A change of a deployment that the cluster has stored and carries out. It dereferences to the answer of the cluster.
///
/// ```
/// # use jaco_client::{Client, Error, Manifest};
/// # async fn example(client: &Client, manifest: &Manifest) -> Result<(), Error> {
/// let applied = client.deploy(manifest).await?;
/// println!("{} has revision {}", applied.deployment, applied.revision);
/// match applied.wait().await {
///     Ok(()) => println!("everything runs"),
///     Err(Error::NotReached { reasons, .. }) => println!("it does not run: {reasons:?}"),
///     Err(error) => return Err(error),
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Committed<T> {
    answer: T,
    client: Client,
    goal: Wait,
    /// The new numbers of replicas. The change is complete when the others are gone.
    replicas: BTreeMap<ServiceName, u32>,
}

impl<T> Deref for Committed<T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.answer
    }
}

impl<T> Committed<T> {
    pub(crate) fn new(answer: T, client: &Client, goal: Wait) -> Self {
        Self { answer, client: client.clone(), goal, replicas: BTreeMap::new() }
    }

    pub(crate) fn with_replicas(self, replicas: BTreeMap<ServiceName, u32>) -> Self {
        Self { replicas, ..self }
    }

    /// Waits at most five minutes until the change is complete. A container that exits and is restarted does not end the
    /// wait, because it may still recover.
    ///
    /// # Errors
    /// [`Error::NotReached`] with the reasons when it has failed, [`Error::NotInTime`] when it is not complete in time. The
    /// cluster continues with it even then.
    pub async fn wait(&self) -> Result<(), Error> {
        self.wait_at_most(self.goal.timeout).await
    }

    /// Waits like [`Self::wait`], at most for this time.
    ///
    /// # Errors
    /// As [`Self::wait`].
    pub async fn wait_at_most(&self, timeout: Duration) -> Result<(), Error> {
        let goal = Wait { timeout, ..self.goal.clone() };
        self.client.wait_for_replicas(&goal, &self.replicas, |_| ()).await
    }

    /// Returns the answer of the cluster.
    #[must_use]
    pub fn into_inner(self) -> T {
        self.answer
    }
}
