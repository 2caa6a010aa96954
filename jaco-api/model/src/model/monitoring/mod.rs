//! Problems and their remedies, the history of usage, and notifications.

pub(super) mod actions;
pub(super) mod history;
pub(super) mod notifications;
pub(super) mod outcomes;
pub(super) mod problems;
pub(super) mod settings;
