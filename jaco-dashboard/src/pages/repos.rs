//! Shows the commits that deployments run, and the output of their builds.

use jaco_client::{
    Error,
    model::{DeploymentName, GitCommit, RepoStatus, StackState, StackStatus},
};
use maud::{Html, html};

use crate::{
    actions::Action,
    html::{
        Tone, deployment_link,
        layout::{Page, Refresh},
        note, plain, remove_controls, table, time,
    },
    visit::{Visit, link_to},
};

/// Lists the stacks of all repositories, or the stack of one deployment.
pub(super) fn render_commits(
    visit: &Visit,
    repos: &[RepoStatus],
    only: Option<&DeploymentName>,
) -> Html {
    let mut rows = Vec::new();
    for repo in repos {
        let is_shown = |stack: &&StackStatus| only.is_none() || stack.deployment.as_ref() == only;
        rows.extend(
            repo.stacks.iter().filter(is_shown).map(|stack| list_stack(visit, repo, stack)),
        );
    }

    html! {
        @if !rows.is_empty() {
            h2 { "Commits" }
            (table(["Deployment", "State", "Runs", "Source", "Actions"], rows, ""))
        }
    }
}

fn render_commit(commit: &GitCommit) -> Html {
    html! { code { (commit.short_id()) } " " (commit.subject) " (" (commit.author) ")" }
}

fn list_stack(visit: &Visit, repo: &RepoStatus, stack: &StackStatus) -> [Html; 5] {
    let tone = match stack.state {
        StackState::Deployed => Tone::Good,
        StackState::Queued | StackState::Building | StackState::Deploying => Tone::Busy,
        StackState::Failed => Tone::Bad,
        _ => Tone::Warning,
    };
    let is_behind =
        stack.state != StackState::Deployed && stack.active_commit.as_ref() != Some(&stack.commit);
    let branch = stack.preview_branch.as_ref().unwrap_or(&repo.branch);
    let source = match stack.path.as_str() {
        "." => branch.clone(),
        path => format!("{branch}: {path}"),
    };

    [
        match (&stack.deployment, &stack.active_commit) {
            (Some(name), Some(_)) => deployment_link(name),
            _ => plain(stack.label()),
        },
        html! {
            @if visit.is_outdated() { (Tone::Idle.badge("unknown")) } @else {
                (tone.badge(stack.state.as_str()))
            }
            @if is_behind { " " (render_commit(&stack.commit)) }
            (note(stack.reason.as_ref().or(repo.problem.as_ref())))
        },
        html! { @if let Some(commit) = &stack.active_commit { (render_commit(commit)) } },
        html! { (repo.name) (note(Some(source))) },
        html! {
            div.tools {
                @if let (Some(name), Some(_)) = (&stack.deployment, &stack.builder) {
                    a.button href=(link_to("build", name.as_str())) { "Build log" }
                }
                (Action::SyncRepo.button(visit, repo.name.as_str()))
            }
        },
    ]
}

pub(super) async fn render_build(visit: &Visit) -> Result<Page, Error> {
    let name: DeploymentName = visit.fields.require("name")?;
    let log = visit.client.build_log(&name).await?;

    let body = html! {
        section {
            p {
                @if log.is_running { (Tone::Busy.badge("building")) " " }
                (render_commit(&log.commit)) ", started " (time(visit.now, log.started_at))
            }
            @if log.dropped_lines > 0 { p { (log.dropped_lines) " earlier lines were not kept." } }
            pre { @for line in &log.lines { (remove_controls(line)) "\n" } }
        }
    };
    let refresh = if log.is_running { Refresh::Fast } else { Refresh::Normal };
    Ok(Page::new(format!("Build of {name}"), body).with_refresh(refresh))
}
