//! Problems, the history of usage, and notifications.

pub(super) mod history;
pub(super) mod notifications;
pub(super) mod problems;
