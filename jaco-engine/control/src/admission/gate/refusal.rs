//! Words a refusal: what the caller may not use, whose it is, and the command that would allow it.

use std::collections::BTreeSet;

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{DeploymentName, FileId, Principal, ResourceKind, ResourceName, ServiceName},
};
use jaco_state::state::State;

use super::{
    Owner, Use,
    domains::{CATCH_ALL, DomainReservation},
    resources::Resource,
};
use crate::admission::{covers, permit::role_name};

/// Maximum number of resources that a message lists.
const MAX_LISTED: usize = 20;

/// Returns the error for uses that a caller may not begin. Reports only the most fundamental kind.
pub(super) fn explain(
    state: &State,
    who: &Principal,
    deployment: &DeploymentName,
    refused: &[&Use],
) -> ApiError {
    let select = |is_wanted: fn(&Owner) -> bool| -> Vec<&Use> {
        refused.iter().copied().filter(|found| is_wanted(&found.owner)).collect()
    };
    let identity = &who.identity;
    let file = select(|owner| matches!(owner, Owner::Deployments(_)));
    if let Some(Use {
        resource: resource @ Resource::File(FileId { kind, .. }),
        owner: Owner::Deployments(globs),
        ..
    }) = file.first()
    {
        return ApiError::new(
            ErrorCode::PermissionDenied,
            format!("deployment {deployment} may not use {resource}"),
        )
        .with("allowed", globs.join(", "))
        .with("hint", format!("allow it with `jaco {kind} set --deployments`"));
    }
    let privileges = select(|owner| *owner == Owner::Privileged);
    if !privileges.is_empty() {
        let message = format!(
            "{identity} may not give containers access to the hosts: {}",
            name_privileges(&privileges)
        );
        let mut command =
            format!("jaco token issue --name {identity} --role {}", role_name(who.role));
        if !who.deployments.is_empty() {
            command += &format!(" --deployments '{}'", who.deployments.join(","));
        }
        let hint = format!(
            "apply it on a node, or allow it there: `{command} --rotate --allow-privileged`"
        );
        return ApiError::new(ErrorCode::PrivilegeDenied, message).with("hint", hint);
    }
    let owned = select(|owner| !matches!(owner, Owner::Sender | Owner::Unverified));
    let (code, message) =
        match (owned.is_empty(), select(|owner| *owner == Owner::Unverified).first()) {
            (false, _) => {
                let is_host = owned.iter().all(|found| found.owner == Owner::Host);
                let code =
                    if is_host { ErrorCode::PrivilegeDenied } else { ErrorCode::PermissionDenied };
                (
                    code,
                    format!(
                        "{identity} may not use {}",
                        join(owned.iter().map(|found| describe_for(who, found)))
                    ),
                )
            }
            (true, Some(Use { resource, .. })) => (
                ErrorCode::NodeUnreachable,
                format!(
                    "{identity} may not use {resource} until every node has confirmed that it is \
                     not the host's; apply the manifest when all nodes are up and upgraded"
                ),
            ),
            // The answer is the same whether or not the cluster has the file.
            (true, None) => {
                let files = join(refused.iter().map(|found| found.resource.to_string()));
                return ApiError::new(ErrorCode::ContentMissing, format!("the {files} is missing"));
            }
        };
    ApiError::new(code, message).with("hint", suggest_way_out(state, who, deployment, refused))
}

/// Returns the hint for resources of others. It prefers to assign a domain, because a shared one is
/// open to all teams.
fn suggest_way_out(
    state: &State,
    who: &Principal,
    deployment: &DeploymentName,
    refused: &[&Use],
) -> String {
    let mut assignable = Vec::new();
    let mut others = Vec::new();
    for found in refused {
        match find_assignable_domain(state, found) {
            Some(domain) => assignable.push(domain),
            None => others.push(*found),
        }
    }

    let mut requests = Vec::new();
    if !assignable.is_empty() {
        let command = build_assign_command(state, &assignable, choose_glob(who, deployment));
        requests.push(format!("to assign the domain: `{command}`"));
    }
    if let Some(command) = build_share_command(state, &others) {
        requests.push(format!("to share it with all deployments: `{command}`"));
    }

    let catch_all = Resource::Claim(ResourceName::new(ResourceKind::Domain, CATCH_ALL));
    let change = if refused.iter().any(|found| found.resource == catch_all) {
        "name a domain under `routes` in jaco.yaml"
    } else {
        "choose another name"
    };
    if requests.is_empty() {
        return change.to_owned();
    }
    format!("{change}, or ask an administrator {}", requests.join(", and "))
}

/// Returns the domain of a use if an entry of `domain_owners` would permit it.
fn find_assignable_domain<'a>(state: &State, found: &'a Use) -> Option<&'a str> {
    let Resource::Claim(name) = &found.resource else { return None };
    let is_named_domain = name.kind == ResourceKind::Domain && name.name != CATCH_ALL;
    if !is_named_domain {
        return None;
    }

    let is_assignable = match &found.owner {
        // Deployments that are assigned the same domain still protect their subdomains.
        Owner::Reserved(DomainReservation::Subdomains(_)) => {
            !state.access_settings().domain_owners.contains_key(&name.name)
        }
        Owner::Reserved(_) => true,
        // A routed domain stays with its deployment.
        _ => !state.resource_users().contains_key(name),
    };
    is_assignable.then_some(&name.name)
}

/// Returns the glob that stands for the caller's team, or else the name of the deployment.
fn choose_glob<'a>(who: &'a Principal, deployment: &'a DeploymentName) -> &'a str {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_*?".contains(&byte);
    let is_fit = |glob: &&String| {
        glob.bytes().all(is_plain) && covers(std::slice::from_ref(glob), deployment.as_str())
    };
    who.deployments.iter().find(is_fit).map_or(deployment.as_str(), String::as_str)
}

/// Returns the command that adds these domains to the assigned ones.
fn build_assign_command(state: &State, domains: &[&str], glob: &str) -> String {
    let mut entries = Vec::new();
    entries.extend(state.access_settings().changed_entries().remove("domain_owners"));
    entries.extend(domains.iter().map(|domain| format!("{domain}={glob}")));
    format!("jaco cluster set domain_owners '{}'", entries.join(","))
}

/// Names a resource with the reason why a caller may not use it.
fn describe_for(who: &Principal, found: &Use) -> String {
    match &found.owner {
        Owner::Reserved(reservation) => {
            format!("{}, {}", found.resource, reservation.describe(who))
        }
        _ => describe(found),
    }
}

/// Names a resource with its owner.
pub(super) fn describe(Use { resource, owner, .. }: &Use) -> String {
    match owner {
        Owner::Deployment(owner) => format!("{resource} of deployment {owner}"),
        Owner::Administrators => format!("{resource} of the cluster"),
        Owner::Host => format!("{resource} of the host"),
        _ => resource.to_string(),
    }
}

/// Returns the command that adds these resources to the shared resources.
pub(super) fn build_share_command(state: &State, uses: &[&Use]) -> Option<String> {
    let names = uses.iter().filter_map(|found| found.resource.to_name());
    let added: BTreeSet<ResourceName> =
        names.filter_map(|name| name.to_string().parse().ok()).collect();
    let all = added.union(&state.access_settings().shared_resources).map(ToString::to_string);
    let list = all.collect::<Vec<_>>().join(",");
    let quote = if list.contains(['*', '[']) { "'" } else { "" };
    (!added.is_empty()).then(|| format!("jaco cluster set shared_resources {quote}{list}{quote}"))
}

/// Lists host privileges with the services that get them.
pub(super) fn name_privileges(privileges: &[&Use]) -> String {
    join(privileges.iter().map(|Use { resource, services, .. }| {
        let services: Vec<&str> = services.iter().map(ServiceName::as_str).collect();
        format!("{resource} ({})", services.join(", "))
    }))
}

fn join(items: impl Iterator<Item = String>) -> String {
    let mut items: Vec<String> = items.collect();
    items.dedup();
    match items.split_off(items.len().min(MAX_LISTED)).len() {
        0 => items.join(", "),
        more => format!("{} and {more} more", items.join(", ")),
    }
}
