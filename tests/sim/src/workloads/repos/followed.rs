//! Adds a fake repository to a cluster, and reads what has become of its stacks.

use jaco_client::RepoOptions;
use jaco_engine::testing::cluster::host_name;
use jaco_model::model::{
    BUILDER_LABEL, ClusterProblem, Forge, ProblemKind, RevisionOrigin, StackState, StackStatus,
};
use jaco_state::summary::repos::describe_stacks;

use crate::{site::Site, workloads::named};

/// The name of the repository.
pub const REPO: &str = "infra";
/// Its URL, which is never contacted.
pub const URL: &str = "https://git.example/ann/infra.git";

/// The repository as a cluster follows it. Each of its directories is a stack.
pub struct FollowedRepo<'a>(pub &'a Site);

impl FollowedRepo<'_> {
    /// Adds the repository.
    pub async fn add(&self, options: RepoOptions) {
        let options = options.with_paths(["*"]).with_forge(Forge::Gitea).with_token("forge-token");
        self.0.client().add_repo(&named(REPO), URL, &options).await.expect("the options are valid");
    }

    /// Lets all nodes build.
    pub async fn label_builders(&self) {
        for at in self.0.hosts() {
            let labels = [(BUILDER_LABEL.to_owned(), "true".to_owned())].into();
            let labelled = self.0.client().label_node(&host_name(at), labels, Vec::new()).await;
            labelled.expect("the node is a member");
        }
    }

    /// Returns whether no commit and no rollout of a stack is under way.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        let state = self.0.state();
        let busy = [StackState::Queued, StackState::Building, StackState::Deploying];
        self.list_stacks().iter().all(|stack| {
            let row = state.deployments().find(|row| row.name == *stack.label());
            let rollout = row.and_then(|row| row.rollout.as_ref());
            !busy.contains(&stack.state) && rollout.is_none_or(|rollout| rollout.ended_at.is_some())
        })
    }

    /// Returns the status of the stacks.
    #[must_use]
    pub fn list_stacks(&self) -> Vec<StackStatus> {
        let state = self.0.state();
        state.repo(&named(REPO)).map(|repo| describe_stacks(&state, repo)).unwrap_or_default()
    }

    /// Returns the status of a stack, which is empty if there is none.
    #[must_use]
    pub fn stack(&self, label: &str) -> StackStatus {
        self.list_stacks().into_iter().find(|stack| stack.label() == label).unwrap_or_default()
    }

    /// Returns the hashes of the commits that were applied to a deployment, the oldest first.
    #[must_use]
    pub fn list_applied(&self, deployment: &str) -> Vec<String> {
        let state = self.0.state();
        let name = named(deployment);
        let revisions = state.stored_revisions(&name);
        let applies = revisions.filter(|revision| revision.origin == RevisionOrigin::Apply);
        applies.filter_map(|revision| Some(revision.commit.clone()?.id)).collect()
    }

    /// Lists the open problems of repositories.
    pub async fn list_problems(&self) -> Vec<ClusterProblem> {
        let mut problems = self.0.client().problems().await.expect("a node responds");
        problems.retain(|problem| {
            problem.kind == ProblemKind::Repository
                && problem.id.contains(REPO)
                && problem.recovered_at.or(problem.ended_at).is_none()
        });
        problems
    }
}
