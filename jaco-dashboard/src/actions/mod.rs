//! Changes the cluster. A GET request says what an action will do, and the form on that page performs it.

mod plans;

use jaco_client::{
    Error, ErrorCode, MoveOptions, RestoreOptions, TaskOptions, VolumeBackupOptions,
    model::{Availability, DeploymentName, NodeName, Role, ServiceName, Timestamp},
};
use maud::{Markup, html};

use crate::{
    html::{
        layout::{Page, render_error},
        prose,
    },
    visit::{Visit, link, refuse},
};

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Action {
    Restart,
    Scale,
    RollBack,
    Run,
    Drain,
    Uncordon,
    BackUp,
    Move,
    Restore,
}

/// Each action with its page and its label, in the order of the enum.
const ACTIONS: [(Action, &str, &str); 9] = [
    (Action::Restart, "restart", "Restart"),
    (Action::Scale, "scale", "Scale"),
    (Action::RollBack, "rollback", "Roll back"),
    (Action::Run, "run", "Run now"),
    (Action::Drain, "drain", "Drain"),
    (Action::Uncordon, "uncordon", "Uncordon"),
    (Action::BackUp, "backup", "Back up"),
    (Action::Move, "move", "Move"),
    (Action::Restore, "restore", "Restore"),
];

/// Parses `deployment` or `deployment/service`.
pub(crate) fn parse_service(name: &str) -> Result<(DeploymentName, Option<ServiceName>), Error> {
    Ok(match name.split_once('/') {
        Some((deployment, service)) => (deployment.parse()?, Some(service.parse()?)),
        None => (name.parse()?, None),
    })
}

impl Action {
    fn from_visit(visit: &Visit) -> Result<Self, Error> {
        ACTIONS
            .iter()
            .find(|(_, page, _)| *page == visit.page)
            .map(|(action, ..)| *action)
            .ok_or_else(|| refuse(ErrorCode::PathNotFound, "there is no such page"))
    }

    fn is_offered(self, visit: &Visit) -> bool {
        visit.who.iter().all(|who| {
            who.role
                >= if matches!(self, Self::Drain | Self::Uncordon) {
                    Role::Admin
                } else {
                    Role::Deployer
                }
        })
    }

    pub(crate) fn button(self, visit: &Visit, name: &str) -> Markup {
        self.button_with(visit, &[("name", name)])
    }

    pub(crate) fn button_with(self, visit: &Visit, fields: &[(&str, &str)]) -> Markup {
        let (_, page, label) = ACTIONS[self as usize];
        html! { @if self.is_offered(visit) { a.button href=(link(page, fields)) aria-label={ (label) @for (_, value) in fields { " " (value) } } { (label) } } }
    }

    /// Returns the page that shows its progress.
    fn link_progress(self, name: &str) -> String {
        match self {
            Self::Drain | Self::Uncordon => "./nodes".to_owned(),
            Self::BackUp | Self::Move | Self::Restore => "./volumes".to_owned(),
            _ => link("deployment", &[("name", name.split('/').next().unwrap_or_default())]),
        }
    }
}

fn read_move_options(visit: &Visit) -> Result<MoveOptions, Error> {
    Ok(MoveOptions::new().with_target_node(visit.fields.parse::<NodeName>("to")?))
}

fn read_restore_options(visit: &Visit) -> Result<RestoreOptions, Error> {
    Ok(RestoreOptions::new()
        .with_target_node(visit.fields.parse::<NodeName>("to")?)
        .with_latest_time(visit.fields.parse::<Timestamp>("at")?))
}

pub(crate) async fn preview(visit: &Visit) -> Result<Page, Error> {
    let action = Action::from_visit(visit)?;
    let name = visit.fields.text("name");
    if !action.is_offered(visit) {
        return Err(refuse(ErrorCode::PermissionDenied, "your role does not allow this action"));
    }
    let (.., label) = ACTIONS[action as usize];
    let plan = plans::plan(action, visit, name).await?;
    let body = html! {
        form.card.stack.confirm method="post" {
            h2 { "What will happen" }
            @if let Some(error) = &plan.obstacle { (render_error(error)) }
            ul { @for step in &plan.steps { li { (prose(step)) } } }
            (plan.details)
            input type="hidden" name="form_key" value=(visit.form_key);
            @for (key, value) in &plan.fixed { input type="hidden" name=(key) value=(value); }
            div.tools { button.primary disabled[plan.obstacle.is_some()] { (label) } a.button href=(action.link_progress(name)) { "Cancel" } }
        }
    };
    Ok(Page::fixed(format!("{} {name}", label.trim_end_matches(" now")), body))
}

/// Performs an action, and returns the page that shows its progress.
pub(crate) async fn perform(visit: &Visit) -> Result<String, Error> {
    let action = Action::from_visit(visit)?;
    let client = &visit.client;
    let name = visit.fields.text("name");
    match action {
        Action::Drain => {
            drop(client.set_availability(&name.parse()?, Availability::Draining, false).await?)
        }
        Action::Uncordon => {
            drop(client.set_availability(&name.parse()?, Availability::Active, false).await?)
        }
        Action::BackUp => {
            drop(client.volume(name).start_backup(&VolumeBackupOptions::new()).await?)
        }
        Action::Move => drop(client.volume(name).start_move(&read_move_options(visit)?).await?),
        Action::Restore => {
            drop(client.volume(name).start_restore(&read_restore_options(visit)?).await?)
        }
        _ => Box::pin(change_deployment(action, visit, name)).await?,
    }
    Ok(action.link_progress(name))
}

async fn change_deployment(
    action: Action,
    Visit { client, fields, .. }: &Visit,
    name: &str,
) -> Result<(), Error> {
    let (deployment, service) = parse_service(name)?;
    if client.deployment(&deployment, None, false).await?.revision
        != fields.require::<u64>("revision")?
    {
        return Err(refuse(
            ErrorCode::Conflict,
            format!("{deployment} has changed since the form was shown, so nothing was done"),
        ));
    }
    match (action, service) {
        (Action::Restart, service) => {
            client.restart(&deployment, service.as_slice()).await.map(drop)
        }
        (Action::RollBack, _) => {
            client.rollback(&deployment, Some(fields.require("to")?)).await.map(drop)
        }
        (Action::Scale, Some(service)) => client
            .scale(&deployment, &[(service, fields.require("replicas")?)].into())
            .await
            .map(drop),
        (_, Some(service)) => {
            let mut options = TaskOptions::default();
            options.detach = true;
            client.create_task(&deployment, &service, options).await.map(drop)
        }
        (_, None) => Err(refuse(ErrorCode::ValidationFailed, "this action needs a service")),
    }
}
