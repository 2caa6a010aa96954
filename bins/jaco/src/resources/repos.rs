//! Shows Git repositories, and the commits that their deployments run.

use jaco_model::model::{RepoStatus, StackState, StackStatus};

use crate::{
    error::Error,
    output::{
        Output,
        style::upper,
        table::{Field, Table},
    },
};

pub(crate) fn build_repo_table(repos: &[RepoStatus]) -> Table {
    let mut table = Table::new(&["NAME", "URL", "BRANCH", "COMMIT", "REASON"]);
    for repo in repos {
        table.row([
            repo.name.as_str().into(),
            repo.url.as_str().into(),
            repo.branch.as_str().into(),
            repo.commit.as_ref().map_or("", |commit| commit.short_id()).into(),
            repo.problem.clone().unwrap_or_default().into(),
        ]);
    }
    table
}

pub(crate) fn build_stack_table(repos: &[RepoStatus]) -> Table {
    let mut table = Table::new(&["DEPLOYMENT", "REPO", "STATE", "RUNS", "REASON"]);
    for repo in repos {
        for stack in &repo.stacks {
            table.row([
                stack.label().into(),
                repo.name.as_str().into(),
                Field::observed(upper(&stack.state)),
                stack.active_commit.as_ref().map(ToString::to_string).unwrap_or_default().into(),
                explain(stack).or(repo.problem.clone()).unwrap_or_default().into(),
            ]);
        }
    }
    table
}

/// Returns the reason for a stack's state, with the commit if that is not the one that runs.
fn explain(stack: &StackStatus) -> Option<String> {
    let commit = stack.commit.short_id();
    match stack.state {
        StackState::Failed | StackState::Blocked => {
            Some(format!("{commit}: {}", stack.reason.as_ref()?))
        }
        StackState::Building => Some(format!("{commit}: on {}", stack.builder.as_ref()?)),
        _ => stack.reason.clone(),
    }
}

fn print_fact(
    name: &str,
    value: Option<impl std::fmt::Display>,
    out: &mut Output,
) -> Result<(), Error> {
    value.map_or(Ok(()), |value| out.line(&format!("{name:<20}{value}")))
}

pub(crate) fn print_details(repo: &RepoStatus, out: &mut Output) -> Result<(), Error> {
    print_fact("Name:", Some(&repo.name), out)?;
    print_fact("URL:", Some(&repo.url), out)?;
    print_fact("Branch:", Some(&repo.branch), out)?;
    print_fact("Commit:", repo.commit.as_ref(), out)?;
    print_fact("Problem:", repo.problem.as_ref(), out)?;
    print_fact("Deploy key:", repo.deploy_key.as_ref(), out)?;
    print_fact("Host key:", repo.host_key.as_ref(), out)?;
    print_fact("Webhook path:", Some(repo.webhook_path()), out)?;
    for (name, value) in &repo.options {
        print_fact(&format!("--{name}"), Some(value), out)?;
    }

    for stack in &repo.stacks {
        out.line(&format!("\n{}", stack.label()))?;
        print_fact("  Directory:", Some(&stack.path), out)?;
        print_fact("  Branch:", stack.preview_branch.as_ref(), out)?;
        print_fact("  Runs:", stack.active_commit.as_ref(), out)?;
        print_fact("  Last change:", Some(&stack.commit), out)?;
        print_fact("  State:", Some(stack.state), out)?;
        print_fact("  Reason:", stack.reason.as_ref(), out)?;
        if stack.state == StackState::Blocked {
            print_fact("  Confirm with:", Some(stack.to_sync_action(&repo.name)), out)?;
        }
        for warning in &stack.warnings {
            print_fact("  Warning:", Some(warning), out)?;
        }
    }
    Ok(())
}
