//! The frame around each page, and the pages for errors and for visitors without a session.

use http::StatusCode;
use jaco_client::Error;
use maud::{DOCTYPE, Markup, html};

use super::{note, prose};
use crate::visit::Visit;

const SECTIONS: [(&str, &str); 6] = [
    ("", "Overview"),
    ("logs", "Logs"),
    ("nodes", "Nodes"),
    ("volumes", "Volumes"),
    ("routes", "Routes"),
    ("timeline", "Timeline"),
];

pub(crate) struct Page {
    pub(crate) title: String,
    /// The controls beside the title.
    pub(crate) tools: Markup,
    pub(crate) body: Markup,
    /// The seconds between two updates; absent if the page does not change.
    pub(crate) refresh: Option<u8>,
}

impl Page {
    pub(crate) fn new(title: impl ToString, tools: Markup, body: Markup) -> Self {
        Self { title: title.to_string(), tools, body, refresh: Some(3) }
    }

    pub(crate) fn fixed(title: impl ToString, body: Markup) -> Self {
        Self { refresh: None, ..Self::new(title, html! {}, body) }
    }
}

fn render_document(title: &str, body: &Markup) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · JACO" }
                link rel="stylesheet" href="/style.css";
                link rel="icon" href="/icon.svg";
                script src="/live.js" defer {}
            }
            body { (body) }
        }
    }
}

pub(crate) fn render_page(visit: &Visit, Page { title, tools, body, refresh }: Page) -> Markup {
    let body = html! {
        header.top {
            a.skip href="#main" { "Skip to content" }
            a.brand href="./" { img src="/icon.svg" alt=""; "JACO" }
            nav aria-label="Sections" {
                @for (page, label) in SECTIONS { a href={ "./" (page) } aria-current=[(visit.page == page).then_some("page")] { (label) } }
            }
            form method="post" action="./sign-out" {
                @if let Some(who) = &visit.who { span { (who.identity) " · " (format!("{:?}", who.role).to_lowercase()) } }
                button name="form_key" value=(visit.form_key) { "Sign out" }
            }
        }
        p #offline role="status" {}
        main #main data-refresh=[refresh] {
            div.heading { h1 { (title) } (tools) }
            (body)
        }
    };
    render_document(&title, &body)
}

pub(crate) fn render_error(error: &Error) -> Markup {
    let message =
        if let Error::Api(error) = error { error.message.clone() } else { error.to_string() };
    html! { div.card.problem.bad role="alert" { p { (prose(&message)) } (note(error.hint())) } }
}

pub(crate) fn describe_failure(status: StatusCode, error: &Error) -> Page {
    let title = match status {
        StatusCode::NOT_FOUND => "Not found",
        StatusCode::FORBIDDEN => "Not allowed",
        StatusCode::SERVICE_UNAVAILABLE => "The cluster does not respond",
        _ => "That did not work",
    };
    Page::fixed(
        title,
        html! { (render_error(error)) p { a.button href="./" { "Back to the overview" } } },
    )
}

pub(crate) fn render_entrance(has_login: bool, error: Option<&Error>) -> Markup {
    let body = html! {
        main.entrance {
            h1.brand { img src="/icon.svg" alt=""; "Sign in to JACO" }
            @if let Some(error) = error { (render_error(error)) }
            @if has_login {
                form.card.stack method="post" {
                    label { "Token" input type="password" name="token" autocomplete="current-password" required autofocus; }
                    button.primary { "Sign in" }
                    (note(Some("An administrator creates tokens with `jaco token issue`.")))
                }
            } @else {
                p.card { (prose("A link works only once. Run `jaco dashboard` again for a new one.")) }
            }
        }
    };
    render_document("Sign in", &body)
}
