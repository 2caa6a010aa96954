//! Lists the actions, and decides who is offered which.

use jaco_client::{
    Error, ErrorCode,
    model::{ProblemSubject, Role},
};

use super::deployment_part;
use crate::visit::{Visit, link_to, refuse};

/// What the field `name` of an action names.
#[derive(Clone, Copy, PartialEq)]
enum ActionSubject {
    /// A deployment or a service.
    Deployment,
    /// A volume, or all volumes of a deployment.
    Data,
    Node,
    Repo,
    Problem,
    /// A target of notifications or backups.
    Target,
}

macro_rules! actions {
    ($($action:ident: $page:literal, $label:literal, $subject:ident;)+) => {
        #[derive(Clone, Copy, PartialEq)]
        pub(crate) enum Action { $($action),+ }

        impl Action {
            const ALL: &[Self] = &[$(Self::$action),+];

            pub(super) fn page(self) -> &'static str {
                match self { $(Self::$action => $page),+ }
            }

            /// Returns the label of its buttons.
            pub(super) fn label(self) -> &'static str {
                match self { $(Self::$action => $label),+ }
            }

            fn subject(self) -> ActionSubject {
                match self { $(Self::$action => ActionSubject::$subject),+ }
            }
        }
    };
}

actions! {
    Restart: "restart", "Restart", Deployment;
    Scale: "scale", "Scale", Deployment;
    RollBack: "rollback", "Roll back", Deployment;
    RollBackWithData: "rollback-with-data", "Roll back with data", Deployment;
    Update: "update", "Update", Deployment;
    Run: "run", "Run now", Deployment;
    Stop: "stop", "Stop", Deployment;
    Start: "start", "Start", Deployment;
    BeginMaintenance: "maintenance", "Begin maintenance", Deployment;
    EndMaintenance: "end-maintenance", "End maintenance", Deployment;
    ExtendPreview: "extend-preview", "Extend", Deployment;
    DeletePreview: "delete-preview", "Delete", Deployment;
    Drain: "drain", "Drain", Node;
    DrainWithData: "drain-with-data", "Drain with data", Node;
    Uncordon: "uncordon", "Uncordon", Node;
    BackUp: "backup", "Back up", Data;
    Move: "move", "Move", Data;
    Restore: "restore", "Restore", Data;
    RestoreLost: "restore-lost", "Restore lost data", Data;
    Promote: "promote", "Promote", Data;
    Undelete: "undelete", "Undelete", Data;
    Drill: "drill", "Drill", Data;
    SyncRepo: "sync", "Sync", Repo;
    Silence: "silence", "Silence", Problem;
    Unsilence: "unsilence", "End silence", Problem;
    TestTarget: "test-target", "Test", Target;
    TestBackupTarget: "test-backups", "Test backup target", Target;
}

impl Action {
    pub(super) fn from_visit(visit: &Visit) -> Result<Self, Error> {
        let action = Self::ALL.iter().copied().find(|action| action.page() == visit.page);
        action.ok_or_else(|| refuse(ErrorCode::PathNotFound, "there is no such page"))
    }

    /// Returns whether its buttons are shown. The cluster authorizes the action itself.
    pub(super) fn is_offered(self, visit: &Visit, name: &str) -> bool {
        let may_change = |deployment: &str| visit.has_role(Role::Deployer, Some(deployment));
        match self.subject() {
            _ if self == Self::Drill => visit.has_role(Role::Admin, Some(name)),
            ActionSubject::Deployment | ActionSubject::Data => may_change(deployment_part(name)),
            ActionSubject::Node | ActionSubject::Target => visit.has_role(Role::Admin, None),
            // A limited token sees only the repositories of its deployments.
            ActionSubject::Repo => visit.who.as_ref().is_some_and(|who| who.role >= Role::Deployer),
            ActionSubject::Problem => {
                // A node's problem names deployments only in its effects.
                let problem = visit.list_problems().find(|problem| problem.id == name);
                match problem
                    .filter(|problem| !matches!(problem.about(), Some(ProblemSubject::Node(_))))
                {
                    Some(own) if !own.deployments.is_empty() => {
                        own.deployments.iter().all(|name| may_change(name.as_str()))
                    }
                    _ => visit.has_role(Role::Admin, None),
                }
            }
        }
    }

    /// Returns the page that has its button.
    pub(super) fn link_origin(self, visit: &Visit, name: &str) -> String {
        match (visit.fields.text("incident"), self.subject()) {
            ("", ActionSubject::Deployment) => link_to("deployment", deployment_part(name)),
            ("", ActionSubject::Node) => "./nodes".to_owned(),
            ("", ActionSubject::Repo) => "./".to_owned(),
            ("", ActionSubject::Problem) => link_to("incident", name),
            ("", _) if self == Self::TestTarget => "./incidents".to_owned(),
            ("", _) => "./volumes".to_owned(),
            (incident, _) => link_to("incident", incident),
        }
    }

    /// Returns the page that shows its progress.
    pub(super) fn link_progress(self, visit: &Visit, name: &str) -> String {
        let page = if self == Self::DeletePreview {
            "./".to_owned()
        } else {
            self.link_origin(visit, name)
        };
        let separator = if page.contains('?') { '&' } else { '?' };
        format!("{page}{separator}done={}", self.page())
    }

    /// Confirms the action that has led to a page. Its effect may take a while to show.
    pub(crate) fn acknowledge(visit: &Visit) -> Option<String> {
        let action = Self::ALL.iter().find(|action| action.page() == visit.fields.text("done"))?;
        Some(match action.subject() {
            ActionSubject::Target => "The test has passed.".to_owned(),
            _ => format!("{}: the cluster has accepted your request.", action.label()),
        })
    }
}
