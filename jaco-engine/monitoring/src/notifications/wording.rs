//! Words a notification for people, within the length limits of all targets. Pure.

use jaco_model::model::Notification;

// Slack allows 150 characters in a header, and 3,000 in a section.
const MAX_TITLE_BYTES: usize = 130;
const MAX_CAUSE_BYTES: usize = 800;
const MAX_EFFECT_BYTES: usize = 100;
const MAX_COMMAND_BYTES: usize = 400;

/// A notification as plain text.
pub(super) struct MessageText {
    pub(super) subject: String,
    pub(super) body: String,
}

impl MessageText {
    pub(super) fn new(Notification { is_resolved, problem, .. }: &Notification) -> Self {
        let title = shorten(&problem.title, MAX_TITLE_BYTES);
        // The first 19 characters are the date and the time without milliseconds.
        let since = format!("{:.19} UTC", problem.since).replacen('T', " ", 1);
        if *is_resolved {
            return Self {
                subject: format!("Resolved: {title}"),
                body: format!("It began at {since}."),
            };
        }

        let mut lines = vec![format!("Cause: {}", shorten(&problem.cause, MAX_CAUSE_BYTES))];
        for effect in &problem.effects {
            lines.push(format!("- {}", shorten(effect, MAX_EFFECT_BYTES)));
        }
        lines.push(format!("Since: {since}"));
        lines.push(format!("Run: {}", shorten(&problem.command, MAX_COMMAND_BYTES)));
        Self { subject: title, body: lines.join("\n") }
    }
}

/// Cuts a string to one line. It may come from a container, and must not add headers to a mail.
fn shorten(words: &str, max_bytes: usize) -> String {
    words[..words.floor_char_boundary(max_bytes)].replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use jaco_model::model::Timestamp;

    use super::*;

    #[test]
    fn hostile_texts_stay_short_and_on_their_lines() {
        let mut problem = jaco_model::model::ClusterProblem::default();
        let text = "é\r\nBcc: \u{1b}[2J".repeat(999);
        problem.title = text.clone();
        problem.cause = text.clone();
        problem.command = text.clone();
        problem.effects = vec![text; 11];
        let MessageText { subject, body: text } =
            MessageText::new(&Notification { at: Timestamp(0), is_resolved: false, problem });
        assert!(subject.len() <= 140 && !subject.contains(char::is_control));
        assert!(text.len() <= 3000 && text.matches(char::is_control).count() == 13);
    }
}
