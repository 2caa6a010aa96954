//! Changes the cluster.
//!
//! A GET request asks the cluster for a dry run and says what the action will do. The form on that
//! page performs it.

mod perform;
mod plans;

use jaco_client::{
    Error, ErrorCode, MoveOptions, RestoreOptions,
    model::{NodeName, OperatorAction, Role, Timestamp},
};
use maud::{Markup, html};

pub(crate) use self::perform::perform;
use crate::{
    html::{
        layout::{Page, render_error},
        prose_with_times,
    },
    visit::{Visit, link, link_to, refuse},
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
    Promote,
    EndMaintenance,
    Update,
    RollBackWithData,
}

impl Action {
    const ALL: [Self; 13] = [
        Self::Restart,
        Self::Scale,
        Self::RollBack,
        Self::Run,
        Self::Drain,
        Self::Uncordon,
        Self::BackUp,
        Self::Move,
        Self::Restore,
        Self::Promote,
        Self::EndMaintenance,
        Self::Update,
        Self::RollBackWithData,
    ];

    fn from_visit(visit: &Visit) -> Result<Self, Error> {
        let action = Self::ALL.into_iter().find(|action| action.page() == visit.page);
        action.ok_or_else(|| refuse(ErrorCode::PathNotFound, "there is no such page"))
    }

    fn page(self) -> &'static str {
        match self {
            Self::Restart => "restart",
            Self::Scale => "scale",
            Self::RollBack => "rollback",
            Self::Run => "run",
            Self::Drain => "drain",
            Self::Uncordon => "uncordon",
            Self::BackUp => "backup",
            Self::Move => "move",
            Self::Restore => "restore",
            Self::Promote => "promote",
            Self::EndMaintenance => "end-maintenance",
            Self::Update => "update",
            Self::RollBackWithData => "rollback-with-data",
        }
    }

    /// Returns the verb in the title of its page.
    fn verb(self) -> &'static str {
        match self {
            Self::Restart => "Restart",
            Self::Scale => "Scale",
            Self::RollBack => "Roll back",
            Self::Run => "Run",
            Self::Drain => "Drain",
            Self::Uncordon => "Uncordon",
            Self::BackUp => "Back up",
            Self::Move => "Move",
            Self::Restore => "Restore",
            Self::Promote => "Promote",
            Self::EndMaintenance => "End the maintenance of",
            Self::Update => "Update",
            Self::RollBackWithData => "Roll back the images and data of",
        }
    }

    /// Returns the label of its buttons.
    fn label(self) -> &'static str {
        match self {
            Self::Run => "Run now",
            Self::EndMaintenance => "End maintenance",
            Self::RollBackWithData => "Roll back with data",
            _ => self.verb(),
        }
    }

    fn required_role(self) -> Role {
        match self {
            Self::Drain | Self::Uncordon => Role::Admin,
            Self::Restart | Self::Scale | Self::RollBack | Self::Run => Role::Deployer,
            Self::BackUp | Self::Move | Self::Restore | Self::Promote => Role::Deployer,
            Self::EndMaintenance | Self::Update | Self::RollBackWithData => Role::Deployer,
        }
    }

    fn is_offered(self, visit: &Visit, name: &str) -> bool {
        let deployment = (self.required_role() < Role::Admin).then(|| deployment_part(name));
        visit.who.as_ref().is_none_or(|who| who.role >= self.required_role())
            && !visit.is_outside_limit(deployment)
    }

    /// Shows a link to the page that performs a remedy, if the dashboard has one.
    pub(crate) fn button_for(visit: &Visit, remedy: &OperatorAction) -> Markup {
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
            Remedy::Drain { node } => (Self::Drain, node.to_string()),
            Remedy::Uncordon { node } => (Self::Uncordon, node.to_string()),
            Remedy::BackUp { volume } => (Self::BackUp, volume.to_string()),
            Remedy::Move { volume } => (Self::Move, volume.to_string()),
            Remedy::Restore { volume } => (Self::Restore, volume.to_string()),
            Remedy::Promote { volume } => (Self::Promote, volume.to_string()),
            _ => return html! {},
        };
        action.button(visit, &name)
    }

    /// Shows a link to the action's page, if the user's token allows the action.
    pub(crate) fn button(self, visit: &Visit, name: &str) -> Markup {
        self.button_with(visit, &[("name", name)])
    }

    /// Works like [`Action::button`]. The first field is the name.
    pub(crate) fn button_with(self, visit: &Visit, fields: &[(&str, &str)]) -> Markup {
        let name = fields.first().map_or("", |(_, name)| name);

        // A page has many buttons with the same label, which a screen reader must tell apart.
        let mut description = self.label().to_owned();
        for (_, value) in fields {
            description.push(' ');
            description.push_str(value);
        }

        html! {
            @if self.is_offered(visit, name) {
                a.button href=(link(self.page(), fields)) aria-label=(description) {
                    (self.label())
                }
            }
        }
    }

    /// Returns the page that shows its progress.
    fn link_progress(self, name: &str) -> String {
        match self {
            Self::Drain | Self::Uncordon => "./nodes".to_owned(),
            Self::BackUp | Self::Move | Self::Restore | Self::Promote => "./volumes".to_owned(),
            Self::Restart
            | Self::Scale
            | Self::RollBack
            | Self::Run
            | Self::EndMaintenance
            | Self::Update
            | Self::RollBackWithData => link_to("deployment", deployment_part(name)),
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
                    @for step in &plan.steps { li { (prose_with_times(visit.now, step)) } }
                }
            }
            (plan.details)

            input type="hidden" name="form_key" value=(visit.form_key);
            @for (key, value) in &plan.fixed {
                input type="hidden" name=(key) value=(value);
            }

            div.tools {
                button.primary disabled[plan.obstacle.is_some()] { (action.label()) }
                a.button href=(action.link_progress(name)) { "Cancel" }
            }
        }
    };
    Ok(Page::fixed(format!("{} {name}", action.verb()), body))
}
