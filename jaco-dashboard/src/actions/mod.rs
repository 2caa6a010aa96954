//! Changes the cluster.
//!
//! A GET request asks the cluster for a dry run and says what the action will do. The form on that
//! page performs it.

mod drains;
mod kinds;
mod modes;
mod perform;
mod plans;
mod volumes;

use jaco_client::{
    Error, ErrorCode, MoveOptions, RestoreOptions,
    model::{NodeName, OperatorAction, Timestamp},
};
use maud::{Html, html};

pub(crate) use self::{kinds::Action, perform::perform};
use crate::{
    html::{
        layout::{Page, render_error},
        prose,
    },
    visit::{Visit, link, refuse},
};

impl Action {
    /// Shows a link to the page that performs a remedy, if the dashboard has one.
    pub(crate) fn button_for(visit: &Visit, remedy: &OperatorAction) -> Html {
        use OperatorAction as Remedy;

        let (action, name) = match remedy {
            Remedy::Rollback { deployment, revision } => {
                let fields = [("name", deployment.as_str()), ("to", &revision.to_string())];
                return Self::RollBack.button_with(visit, &fields);
            }
            Remedy::Restart { deployment, service: None } => {
                (Self::Restart, deployment.to_string())
            }
            Remedy::Restart { deployment, service: Some(service) } => {
                (Self::Restart, format!("{deployment}/{service}"))
            }
            Remedy::Scale { deployment, service, .. } => {
                (Self::Scale, format!("{deployment}/{service}"))
            }
            Remedy::Run { deployment, service } => (Self::Run, format!("{deployment}/{service}")),
            Remedy::EndMaintenance { deployment } => (Self::EndMaintenance, deployment.to_string()),
            Remedy::Update { deployment, service: None } => (Self::Update, deployment.to_string()),
            Remedy::Update { deployment, service: Some(service) } => {
                (Self::Update, format!("{deployment}/{service}"))
            }
            Remedy::RollbackWithData { deployment, revision: None } => {
                (Self::RollBackWithData, deployment.to_string())
            }
            Remedy::RollbackWithData { deployment, revision: Some(revision) } => {
                let fields = [("name", deployment.as_str()), ("to", &revision.to_string())];
                return Self::RollBackWithData.button_with(visit, &fields);
            }
            Remedy::Drain { node } => (Self::Drain, node.to_string()),
            Remedy::Uncordon { node } => (Self::Uncordon, node.to_string()),
            Remedy::BackUp { volume } => (Self::BackUp, volume.to_string()),
            Remedy::Move { volume } => (Self::Move, volume.to_string()),
            Remedy::Restore { volume } => (Self::Restore, volume.to_string()),
            Remedy::Promote { volume } => (Self::Promote, volume.to_string()),
            Remedy::RestoreLost { deployment } => (Self::RestoreLost, deployment.to_string()),
            Remedy::Drill { deployment } => (Self::Drill, deployment.to_string()),
            Remedy::TestNotification { target } => (Self::TestTarget, target.clone()),
            Remedy::TestBackupTarget => (Self::TestBackupTarget, String::new()),
            Remedy::SyncRepo { repo, allow, force: false, .. } if allow.is_empty() => {
                (Self::SyncRepo, repo.to_string())
            }
            _ => return html! {},
        };
        action.button(visit, &name)
    }

    /// Shows a link to the action's page, if the user's token allows the action.
    pub(crate) fn button(self, visit: &Visit, name: &str) -> Html {
        self.button_with(visit, &[("name", name)])
    }

    /// Works like [`Action::button`]. The first field is the name.
    pub(crate) fn button_with(self, visit: &Visit, fields: &[(&str, &str)]) -> Html {
        let name = fields.first().map_or("", |(_, name)| name);

        // A page has many buttons with the same label, which a screen reader must tell apart.
        let mut description = self.label().to_owned();
        for (_, value) in fields {
            description.push(' ');
            description.push_str(value);
        }

        // A remedy leads back to its incident, which shows whether it has helped.
        let mut fields = fields.to_vec();
        if visit.page == "incident" {
            fields.push(("incident", visit.fields.text("name")));
        }

        html! {
            @if self.is_offered(visit, name) {
                a.button.action href=(link(self.page(), &fields)) aria-label=(description) {
                    (self.label())
                }
            }
        }
    }
}

/// Returns the deployment in the name of a service or a volume, such as `shop/data`.
fn deployment_part(name: &str) -> &str {
    name.split_once('/').map_or(name, |(deployment, _)| deployment)
}

fn read_target_node(visit: &Visit) -> Result<Option<NodeName>, Error> {
    visit.fields.parse("to")
}

fn read_move_options(visit: &Visit) -> Result<MoveOptions, Error> {
    Ok(MoveOptions::new().with_target_node(read_target_node(visit)?))
}

fn read_restore_options(visit: &Visit) -> Result<RestoreOptions, Error> {
    Ok(RestoreOptions::new()
        .with_target_node(read_target_node(visit)?)
        .with_latest_time(visit.fields.parse::<Timestamp>("at")?))
}

/// Shows what an action will do, with the form that confirms it.
pub(crate) async fn preview(visit: &Visit) -> Result<Page, Error> {
    let action = Action::from_visit(visit)?;
    let name = visit.fields.text("name");
    if !action.is_offered(visit, name) {
        return Err(refuse(ErrorCode::PermissionDenied, "your token does not allow this action"));
    }

    let plan = plans::plan(action, visit, name).await?;
    let heading =
        if plan.obstacle.is_some() { "This is not possible now" } else { "What will happen" };

    let body = html! {
        form.card.stack.confirm method="post" {
            h2 { (heading) }
            @if let Some(error) = &plan.obstacle { (render_error(error)) }
            ul {
                @if plan.obstacle.is_none() {
                    @for step in &plan.steps { li { (prose(step)) } }
                }
            }
            (plan.details)

            input type="hidden" name="form_key" value=(visit.form_key);
            @for (key, value) in &plan.fixed {
                input type="hidden" name=(key) value=(value);
            }

            div.tools {
                button.primary disabled[plan.obstacle.is_some()] { (action.label()) }
                a.button href=(action.link_origin(visit, name)) { "Back" }
            }
        }
    };
    let title = format!("{}: {name}", action.label());
    Ok(Page::fixed(title.trim_end_matches(": "), body))
}
