//! Provides the helpers of all cases: requests to the engine, and descriptions of the expected behaviour.
//!
//! Each step of a case has a text that completes "the engine should …". If the step fails or never ends, the text says what
//! was expected.

use std::{
    collections::BTreeSet,
    fmt::{Debug, Display},
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::TryStreamExt as _;
use jaco_model::{
    model::{ContainerSpec, Span},
    sync::LockExt as _,
};
use tokio::time::{Instant, sleep, timeout};

use super::ConformanceCase;
use crate::container::{
    Capability, Container, ContainerLogLine, ContainerLogQuery, ContainerRequest, ContainerRuntime,
    ContainerStatus, ImageRef, Labels, NetworkRequest, RuntimeError,
};

/// Key of the label that everything from the suite has. Its value is the name of the case.
pub(super) const LABEL: &str = "jaco.conformance";
/// The name of an image that no engine has.
pub(super) const MISSING_IMAGE: &str = "jaco-conformance/nothing:1";
/// A script that ends with code 7 when its container is stopped. It writes a line as soon as it can do so.
pub(super) const STOPPABLE: &str = "trap 'exit 7' TERM; echo ready; while :; do sleep 0.05; done";
/// A script that ignores the stop signal. It writes a line as soon as it does.
pub(super) const UNSTOPPABLE: &str = "trap '' TERM; echo ready; while :; do sleep 0.05; done";
/// Time between two looks at something that is about to change.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A rule that an engine has broken: what it should do, and what it did.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the engine should {should}, but {did}")]
pub struct BrokenRule {
    should: String,
    did: String,
}

impl BrokenRule {
    /// Both texts continue the sentence "the engine should …, but …".
    pub(super) fn new(should: &str, did: impl Display) -> Self {
        Self { should: should.to_owned(), did: did.to_string() }
    }
}

/// Fails unless a condition is met. `returned` is what the engine returned.
pub(super) fn check(
    is_met: bool,
    should: &str,
    returned: &(impl Debug + ?Sized),
) -> Result<(), BrokenRule> {
    some(is_met.then_some(()), should, returned)
}

/// Fails without a value. `returned` is what the engine returned.
pub(super) fn some<T>(
    value: Option<T>,
    should: &str,
    returned: &(impl Debug + ?Sized),
) -> Result<T, BrokenRule> {
    value.ok_or_else(|| BrokenRule::new(should, format!("it returned {returned:?}")))
}

/// Returns true if an object has the requested labels. Engines may add others, for example those of the image.
pub(super) fn has_labels(found: &Labels, requested: &Labels) -> bool {
    requested.iter().all(|(key, value)| found.get(key) == Some(value))
}

/// Returns true for the error when something is in the way.
pub(super) fn is_conflict(error: &RuntimeError) -> bool {
    matches!(error, RuntimeError::Conflict { .. })
}

/// The present step of a case.
struct CaseStep {
    should: String,
    began: Instant,
    /// The last answer of the engine, if the case waits for a change.
    returned: Option<String>,
}

impl CaseStep {
    fn new(should: &str) -> Self {
        Self { should: should.to_owned(), began: Instant::now(), returned: None }
    }
}

/// A running case.
pub(super) struct EngineTest<'a> {
    pub(super) engine: &'a dyn ContainerRuntime,
    pub(super) image: &'a str,
    pub(super) case: &'a ConformanceCase,
    capabilities: BTreeSet<Capability>,
    step: Mutex<CaseStep>,
}

impl<'a> EngineTest<'a> {
    pub(super) fn new(
        engine: &'a dyn ContainerRuntime,
        image: &'a str,
        case: &'a ConformanceCase,
    ) -> Self {
        let capabilities = engine.capabilities();
        let step = Mutex::new(CaseStep::new("begin the case"));
        Self { engine, image, case, capabilities, step }
    }
}

impl EngineTest<'_> {
    /// Returns true if the engine declares a capability.
    pub(super) fn has(&self, capability: Capability) -> bool {
        self.capabilities.contains(&capability)
    }

    /// Begins a step that may never end. Its time limit begins, too.
    pub(super) fn begin(&self, should: &str) {
        *self.step.lock_anyway() = CaseStep::new(should);
    }

    /// Returns the time at which the present step began.
    pub(super) fn step_began(&self) -> Instant {
        self.step.lock_anyway().began
    }

    /// Returns the rule that is broken because the present step has not ended in time.
    pub(super) fn unfinished_step(&self, limit: Duration) -> BrokenRule {
        let step = self.step.lock_anyway();
        let late = format!("it had not done so after {} s", limit.as_secs());
        match &step.returned {
            Some(last) => BrokenRule::new(&step.should, format!("{late}: it returned {last}")),
            None => BrokenRule::new(&step.should, late),
        }
    }

    /// Waits for something that must succeed.
    pub(super) async fn ask<T>(
        &self,
        should: &str,
        answer: impl Future<Output = Result<T, RuntimeError>>,
    ) -> Result<T, BrokenRule> {
        self.begin(should);
        self.accept(should, answer.await)
    }

    /// Fails unless an answer is a success.
    pub(super) fn accept<T>(
        &self,
        should: &str,
        answer: Result<T, RuntimeError>,
    ) -> Result<T, BrokenRule> {
        answer.map_err(|error| {
            let needs = self.case.needs.iter().map(|capability| format!("`{capability:?}`"));
            let needs = needs.collect::<Vec<_>>().join(" and ");
            let advice = match error {
                RuntimeError::Unsupported { .. } if !needs.is_empty() => {
                    format!(" (if it never can, leave {needs} out of its capabilities)")
                }
                _ => String::new(),
            };
            BrokenRule::new(should, format!("it failed: {error}{advice}"))
        })
    }

    /// Waits for something that must fail with a certain error.
    pub(super) async fn refuse<T>(
        &self,
        should: &str,
        answer: impl Future<Output = Result<T, RuntimeError>>,
        is_expected: impl Fn(&RuntimeError) -> bool,
    ) -> Result<(), BrokenRule> {
        self.begin(should);
        match answer.await {
            Ok(_) => Err(BrokenRule::new(should, "it succeeded")),
            Err(error) if is_expected(&error) => Ok(()),
            Err(error) => Err(BrokenRule::new(should, format!("it failed with {error:?}"))),
        }
    }

    /// Pauses before the next look at something that has not changed yet. The step continues.
    pub(super) async fn wait(&self, returned: &(impl Debug + ?Sized)) {
        let returned = Some(format!("{returned:?}"));
        self.step.lock_anyway().returned = returned;
        sleep(POLL_INTERVAL).await;
    }

    /// Returns the name of an object of this case.
    pub(super) fn name(&self, part: &str) -> String {
        format!("jaco-conformance-{}-{part}", self.case.name)
    }

    /// Returns the labels of the objects of this case.
    pub(super) fn labels(&self) -> Labels {
        Labels::from([(LABEL.to_owned(), self.case.name.to_owned())])
    }

    /// Returns the image of the suite.
    pub(super) fn image_ref(&self) -> ImageRef {
        ImageRef { name: self.image.to_owned(), platform: None }
    }

    /// Returns a request for a container that runs a script.
    pub(super) fn request(&self, part: &str, script: &str) -> ContainerRequest {
        let spec = ContainerSpec {
            image: self.image.to_owned(),
            command: Some(["sh", "-c", script].map(str::to_owned).to_vec()),
            // The scripts expect this one, but the image may name another one.
            stop_signal: Some("SIGTERM".to_owned()),
            stop_grace_period: Some(Span::secs(1)),
            ..ContainerSpec::default()
        };
        ContainerRequest {
            name: self.name(part),
            labels: self.labels(),
            spec: Arc::new(spec),
            networks: Vec::new(),
            files: Vec::new(),
            lead: None,
        }
    }

    pub(super) async fn create(&self, request: &ContainerRequest) -> Result<String, BrokenRule> {
        self.ask("create a container", self.engine.create(request)).await
    }

    pub(super) async fn start(&self, id: &str) -> Result<(), BrokenRule> {
        self.ask("start a container", self.engine.start(id)).await
    }

    /// Creates and starts a container. Returns its id.
    pub(super) async fn run(&self, request: &ContainerRequest) -> Result<String, BrokenRule> {
        let id = self.create(request).await?;
        self.start(&id).await?;
        Ok(id)
    }

    /// Runs a container and waits until its script has written `ready`.
    pub(super) async fn run_until_ready(
        &self,
        request: &ContainerRequest,
    ) -> Result<String, BrokenRule> {
        let id = self.run(request).await?;
        self.wait_for_line(&id, "ready").await?;
        Ok(id)
    }

    pub(super) async fn inspect(&self, id: &str) -> Result<Container, BrokenRule> {
        self.ask("describe a container", self.engine.inspect(id)).await
    }

    pub(super) async fn remove(&self, id: &str) -> Result<(), BrokenRule> {
        self.ask("remove a container", self.engine.remove(id)).await
    }

    /// Waits until a container is in a certain state.
    pub(super) async fn wait_until(
        &self,
        id: &str,
        should: &str,
        is_reached: impl Fn(&Container) -> bool,
    ) -> Result<Container, BrokenRule> {
        self.begin(should);
        loop {
            let seen = self.accept("describe a container", self.engine.inspect(id).await)?;
            if is_reached(&seen) {
                return Ok(seen);
            }
            self.wait(&seen).await;
        }
    }

    /// Waits for the end of a container.
    pub(super) async fn wait_for_end(&self, id: &str) -> Result<Container, BrokenRule> {
        let has_ended = |c: &Container| c.status == ContainerStatus::Exited;
        self.wait_until(id, "report that a container has ended", has_ended).await
    }

    /// Reads the output of a container up to the end of the stream.
    pub(super) async fn read_lines(
        &self,
        id: &str,
        query: &ContainerLogQuery,
    ) -> Result<Vec<ContainerLogLine>, BrokenRule> {
        let logs = self.engine.logs(id, query);
        let lines = self.ask("return the output of a container", logs).await?;
        self.ask("return the output of a container to its end", lines.try_collect()).await
    }

    /// Waits until a container has written a line.
    pub(super) async fn wait_for_line(&self, id: &str, text: &str) -> Result<(), BrokenRule> {
        let should = format!("return the line {text:?} of a container");
        let query = ContainerLogQuery::default();
        self.begin(&should);
        loop {
            let lines = self.accept(&should, self.engine.logs(id, &query).await)?;
            let lines: Result<Vec<ContainerLogLine>, RuntimeError> = lines.try_collect().await;
            let lines = self.accept(&should, lines)?;
            if lines.iter().any(|line| line.text == text) {
                return Ok(());
            }
            self.wait(&lines).await;
        }
    }

    /// Creates a network. Returns its name.
    pub(super) async fn create_network(&self, part: &str) -> Result<String, BrokenRule> {
        let name = self.name(part);
        let labels = self.labels();
        let request = NetworkRequest { name: name.clone(), labels, ..NetworkRequest::default() };
        self.ask("create a network", self.engine.create_network(&request)).await?;
        Ok(name)
    }

    /// Removes the networks of this case.
    pub(super) async fn remove_networks(&self) -> Result<(), BrokenRule> {
        let labels = self.labels();
        for network in self.ask("list networks", self.engine.networks(&labels)).await? {
            self.ask("remove a network", self.engine.remove_network(&network.id)).await?;
        }
        Ok(())
    }
}

/// Removes the containers and networks of cases that have failed. Errors are ignored: the next case meets them too.
pub(super) async fn remove_leftovers(engine: &dyn ContainerRuntime, limit: Duration) {
    let all = async {
        let any = Labels::new();
        for container in engine.list(&any).await.unwrap_or_default() {
            if container.labels.contains_key(LABEL) {
                let _ = engine.remove(&container.id).await;
            }
        }
        for network in engine.networks(&any).await.unwrap_or_default() {
            if network.labels.contains_key(LABEL) {
                let _ = engine.remove_network(&network.id).await;
            }
        }
    };
    let _ = timeout(limit, all).await;
}
