//! Words a message for people, within the length limits of all targets. Pure.

use jaco_https::reqwest::Url;
use jaco_model::model::{
    DeployNotice, MessageOrigin, Notification, ProblemSubject, QueuedMessage, Timestamp,
    is_deceptive, units,
};

// Slack allows 150 characters in a header, and 3,000 in a section. Telegram allows 4,096 in all.
const MAX_SUBJECT_BYTES: usize = 150;
const MAX_CAUSE_BYTES: usize = 600;
const MAX_EFFECT_BYTES: usize = 80;
const MAX_REMEDY_BYTES: usize = 300;
const MAX_REMEDIES: usize = 3;
const MAX_ID_BYTES: usize = 150;

/// The attention that a message deserves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Urgency {
    GoodNews,
    Warning,
    Critical,
}

/// A message as plain text.
pub(super) struct MessageText {
    pub(super) subject: String,
    pub(super) body: String,
    pub(super) urgency: Urgency,
    /// The URL of the incident or the dashboard. It is not in the body, because some targets show it as a link.
    pub(super) link: Option<String>,
}

impl MessageText {
    pub(super) fn new(message: &QueuedMessage, origin: &MessageOrigin) -> Self {
        let (title, mut lines, urgency) = match message {
            QueuedMessage::Problem(own) if own.is_resolved => describe_end(own),
            QueuedMessage::Problem(own) => describe_problem(own),
            QueuedMessage::Deploy(notice) => describe_deploy(notice),
        };
        lines.push(format!("Cluster: {}", origin.cluster));

        Self {
            subject: shorten(&title, MAX_SUBJECT_BYTES),
            body: lines.join("\n"),
            urgency,
            link: link_incident(message, origin).or_else(|| origin.dashboard_url.clone()),
        }
    }

    /// Returns the body, followed by the link.
    pub(super) fn join_body_and_link(&self) -> String {
        match &self.link {
            Some(link) => format!("{}\nDashboard: {link}", self.body),
            None => self.body.clone(),
        }
    }
}

/// Returns the URL of a problem's page in the dashboard.
pub(super) fn link_incident(message: &QueuedMessage, origin: &MessageOrigin) -> Option<String> {
    let QueuedMessage::Problem(notification) = message else { return None };
    let problem = &notification.problem;
    let mut url = Url::parse(origin.dashboard_url.as_ref()?).ok()?;
    // The dashboard has the root of its origin, so any other URL leads to a page of the operator's.
    if url.path() != "/" || problem.about() == Some(ProblemSubject::TestMessage) {
        return None;
    }

    // The dashboard replaces the first segment with the path of the user's session.
    url.set_path("/go/incident");
    url.query_pairs_mut()
        .append_pair("name", &problem.id)
        .append_pair("at", &problem.since.0.to_string());
    Some(url.into())
}

/// A title, the lines below it, and their urgency.
type Description = (String, Vec<String>, Urgency);

fn describe_problem(Notification { problem, .. }: &Notification) -> Description {
    let mut lines = vec![format!("Cause: {}", shorten(&problem.cause, MAX_CAUSE_BYTES))];
    for effect in &problem.effects {
        lines.push(format!("- {}", shorten(effect, MAX_EFFECT_BYTES)));
    }
    lines.push(format!("Since: {}", format_time(problem.since)));

    lines.push(format!("Run: {}", shorten(&problem.command, MAX_REMEDY_BYTES)));
    for (position, remedy) in problem.remedies.iter().enumerate().take(MAX_REMEDIES) {
        if position > 0 {
            lines.push(format!("Or: {}", shorten(&remedy.command, MAX_REMEDY_BYTES)));
        }
        if !remedy.effect.is_empty() {
            lines.push(format!("  ({})", shorten(&remedy.effect, MAX_ID_BYTES)));
        }
    }
    lines.push(format!("ID: {}", shorten(&problem.id, MAX_ID_BYTES)));

    let urgency = if problem.is_critical { Urgency::Critical } else { Urgency::Warning };
    (problem.title.clone(), lines, urgency)
}

fn describe_end(Notification { at, problem, .. }: &Notification) -> Description {
    let began = format_time(problem.since);
    let duration = units::span(problem.measure_duration(*at));
    let mut lines = vec![format!("It began at {began}, and lasted {duration}.")];

    let has_recovered = problem.recovered_at.is_some() || problem.ended_at.is_none();
    if !has_recovered {
        lines.push("It has not recovered: its subject was stopped or removed.".to_owned());
    }
    let verdict = if has_recovered { "Resolved" } else { "Closed" };
    (format!("{verdict}: {}", problem.title), lines, Urgency::GoodNews)
}

fn describe_deploy(notice: &DeployNotice) -> Description {
    let mut lines = vec![format!("By: {}", notice.author)];
    lines.extend(notice.commit.as_ref().map(|commit| format!("Commit: {commit}")));
    lines.extend(notice.urls.iter().map(|url| shorten(url, MAX_REMEDY_BYTES)));
    let title = format!("Deployed revision {} of {}", notice.revision, notice.deployment);
    (title, lines, Urgency::GoodNews)
}

fn format_time(at: Timestamp) -> String {
    // The first 19 characters are the date and the time without milliseconds.
    format!("{at:.19} UTC").replacen('T', " ", 1)
}

/// Cuts a string to one line. It may come from a container, and must not add headers to a mail.
fn shorten(words: &str, max_bytes: usize) -> String {
    words[..words.floor_char_boundary(max_bytes)].replace(is_deceptive, " ")
}
