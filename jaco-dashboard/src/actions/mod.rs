//! Changes the cluster.
//!
//! A GET request says what an action will do, and the form on that page performs it.

mod perform;
mod plans;

use jaco_client::{
    Error, ErrorCode, MoveOptions, RestoreOptions,
    model::{NodeName, Role, Timestamp},
};
use maud::{Markup, html};

pub(crate) use self::perform::perform;
use crate::{
    html::{
        layout::{Page, render_error},
        prose,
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
}

impl Action {
    const ALL: [Self; 9] = [
        Self::Restart,
        Self::Scale,
        Self::RollBack,
        Self::Run,
        Self::Drain,
        Self::Uncordon,
        Self::BackUp,
        Self::Move,
        Self::Restore,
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
        }
    }

    /// Returns the label of its buttons.
    fn label(self) -> &'static str {
        if self == Self::Run { "Run now" } else { self.verb() }
    }

    fn required_role(self) -> Role {
        match self {
            Self::Drain | Self::Uncordon => Role::Admin,
            Self::Restart | Self::Scale | Self::RollBack | Self::Run => Role::Deployer,
            Self::BackUp | Self::Move | Self::Restore => Role::Deployer,
        }
    }

    fn is_offered(self, visit: &Visit) -> bool {
        visit.who.as_ref().is_none_or(|who| who.role >= self.required_role())
    }

    /// Shows a link to the action's page, if the user's role allows the action.
    pub(crate) fn button(self, visit: &Visit, name: &str) -> Markup {
        self.button_with(visit, &[("name", name)])
    }

    pub(crate) fn button_with(self, visit: &Visit, fields: &[(&str, &str)]) -> Markup {
        // A page has many buttons with the same label, which a screen reader must tell apart.
        let mut description = self.label().to_owned();
        for (_, value) in fields {
            description.push(' ');
            description.push_str(value);
        }

        html! {
            @if self.is_offered(visit) {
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
            Self::BackUp | Self::Move | Self::Restore => "./volumes".to_owned(),
            Self::Restart | Self::Scale | Self::RollBack | Self::Run => {
                link_to("deployment", deployment_part(name))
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
    if !action.is_offered(visit) {
        return Err(refuse(ErrorCode::PermissionDenied, "your role does not allow this action"));
    }

    let name = visit.fields.text("name");
    let plan = plans::plan(action, visit, name).await?;

    let body = html! {
        form.card.stack.confirm method="post" {
            h2 { "What will happen" }
            @if let Some(error) = &plan.obstacle { (render_error(error)) }
            ul {
                @for step in &plan.steps { li { (prose(step)) } }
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
