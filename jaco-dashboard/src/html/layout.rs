//! The frame around each page, and the pages for errors and for browsers without a session.

use http::StatusCode;
use jaco_client::{
    ApiError, Error,
    model::{ProblemSubject, ReplicaId, Role},
};
use maud::{DOCTYPE, Html, html};

use super::{Tone, note, problems::count_trouble, prose, time};
use crate::{actions::Action, visit::Visit};

/// The pages in the navigation, with their labels.
const SECTIONS: [(&str, &str); 7] = [
    ("", "Overview"),
    ("incidents", "Incidents"),
    ("logs", "Logs"),
    ("nodes", "Nodes"),
    ("volumes", "Volumes"),
    ("routes", "Routes"),
    ("timeline", "Timeline"),
];

/// How often the browser fetches a page again.
#[derive(Clone, Copy)]
pub(crate) enum Refresh {
    Never,
    /// For a page that shows a rollout or a transfer.
    Fast,
    /// For the map and for logs.
    Live,
    Normal,
    /// For a page that is expensive to render.
    Slow,
}

impl Refresh {
    fn seconds(self) -> Option<u8> {
        match self {
            Self::Never => None,
            Self::Fast => Some(1),
            Self::Live => Some(2),
            Self::Normal => Some(3),
            Self::Slow => Some(10),
        }
    }
}

/// The contents of a page, without its frame.
pub(crate) struct Page {
    title: String,
    /// The controls beside the title.
    tools: Html,
    body: Html,
    refresh: Refresh,
}

impl Page {
    /// Creates a page that updates itself.
    pub(crate) fn new(title: impl ToString, body: Html) -> Self {
        Self { title: title.to_string(), tools: html! {}, body, refresh: Refresh::Normal }
    }

    /// Creates a page that does not change.
    pub(crate) fn fixed(title: impl ToString, body: Html) -> Self {
        Self::new(title, body).with_refresh(Refresh::Never)
    }

    pub(crate) fn with_tools(self, tools: Html) -> Self {
        Self { tools, ..self }
    }

    pub(crate) fn with_refresh(self, refresh: Refresh) -> Self {
        Self { refresh, ..self }
    }
}

fn render_document(title: &str, icon: &str, body: &Html) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · JACO" }
                link rel="stylesheet" href="/style.css";
                link rel="icon" href=(icon);
                script src="/live.js" defer {}
            }
            body { (body) }
        }
    }
}

pub(crate) fn render_page(visit: &Visit, page: Page) -> Html {
    let body = html! {
        (render_header(visit))
        // The script says here when it cannot update the page.
        p #offline role="status" {}
        main #main .outdated[visit.is_outdated()] data-refresh=[page.refresh.seconds()]
            data-title=(page.title)
        {
            (render_missing_leader(visit))
            div.heading { h1 { (page.title) } (page.tools) }
            @if let Some(text) = Action::acknowledge(visit) {
                p.card.well.busy role="status" { (text) }
            }
            (page.body)
        }
    };

    // A tab in the background shows nothing else.
    match count_trouble(visit) {
        (0, _) => render_document(&page.title, "/icon.svg", &body),
        (count, tone) => {
            let icon = if tone == Tone::Bad { "/icon-critical.svg" } else { "/icon-warning.svg" };
            render_document(&format!("({count}) {}", page.title), icon, &body)
        }
    }
}

/// Says that the page may be outdated, and why.
fn render_missing_leader(visit: &Visit) -> Html {
    html! {
        // The element is always there, so that the script updates the others in place.
        div.current role="status" {
            @if let Some(problem) = visit.find_problem(&ProblemSubject::Leader) {
                p.card.well.bad {
                    @let since = time(visit.now, problem.since);
                    b { "This page shows the cluster as it was " (since) ". " }
                    (problem.title) ": " (prose(&problem.cause)) "."
                }
            }
        }
    }
}

fn render_header(visit: &Visit) -> Html {
    let (problems, tone) = count_trouble(visit);

    html! {
        header.top {
            a.skip href="#main" { "Skip to content" }
            a.brand href="./" { img src="/icon.svg" alt=""; "JACO" }

            nav aria-label="Sections" {
                @for (page, label) in SECTIONS {
                    @let current = if visit.page == page { Some("page") } else { None };
                    a href={ "./" (page) } aria-current=[current] {
                        (label)
                        @if page == "incidents" {
                            span #trouble.(tone.class()) { @if problems > 0 { (problems) } }
                        }
                    }
                }
            }

            form.find action="./search" role="search" aria-label="Cluster" {
                input #find type="search" name="q" value=(visit.fields.text("q"))
                    placeholder="Search" aria-label="Search the cluster" aria-keyshortcuts="/";
            }
            form method="post" action="./sign-out" {
                @if let Some(who) = &visit.who {
                    span { (who.identity) " · " (name_role(who.role)) }
                }
                button name="form_key" value=(visit.form_key) { "Sign out" }
            }
        }
    }
}

fn name_role(role: Role) -> &'static str {
    match role {
        Role::Viewer => "viewer",
        Role::Deployer => "deployer",
        Role::Admin => "admin",
    }
}

pub(crate) fn render_error(error: &Error) -> Html {
    // The code of an API error is for scripts, and the hints of the SDK are for programs.
    let (message, hint, details) = match error {
        Error::Api(error) => {
            let hint = error.details.get("hint").map_or(error.code.hint(), String::as_str);
            (error.message.clone(), Some(hint), list_obstacles(error))
        }
        other => (other.to_string(), None, Vec::new()),
    };

    html! {
        div.card.problem.bad role="alert" {
            p { (prose(&message)) }
            ul { @for (replica, reason) in details { li { (replica) ": " (prose(reason)) } } }
            (note(hint.filter(|hint| !hint.is_empty())))
        }
    }
}

/// Lists the replicas that an error names, each with its reason.
fn list_obstacles(error: &ApiError) -> Vec<(&String, &String)> {
    error.details.iter().filter(|(key, _)| key.parse::<ReplicaId>().is_ok()).collect()
}

pub(crate) fn describe_failure(status: StatusCode, error: &Error) -> Page {
    let title = match status {
        StatusCode::NOT_FOUND => "Not found",
        StatusCode::FORBIDDEN => "Not allowed",
        StatusCode::SERVICE_UNAVAILABLE => "The cluster does not respond",
        _ => "That did not work",
    };

    let body = html! {
        (render_error(error))
        p { a.button href="./" { "Back to the overview" } }
    };
    // The page appears by itself when the cluster is back.
    let is_temporary = status == StatusCode::SERVICE_UNAVAILABLE;
    if is_temporary { Page::new(title, body) } else { Page::fixed(title, body) }
}

pub(crate) fn render_entrance(has_login: bool, error: Option<&Error>) -> Html {
    let body = html! {
        main.entrance {
            h1.brand { img src="/icon.svg" alt=""; "Sign in to JACO" }
            @if let Some(error) = error { (render_error(error)) }

            @if has_login {
                form.card.stack method="post" {
                    label {
                        "Token"
                        input type="password" name="token" autocomplete="current-password"
                            required autofocus;
                    }
                    button.primary { "Sign in" }
                    (note(Some("An administrator creates tokens with `jaco token issue`.")))
                }
            } @else {
                p.card {
                    (prose("A link works only once. Run `jaco dashboard` again for a new one."))
                }
            }
        }
    };
    render_document("Sign in", "/icon.svg", &body)
}
