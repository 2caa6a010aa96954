//! Says how the text of each value in `jaco.yaml` is treated, by the keys that lead to it.

/// The treatment of a text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TextRole {
    /// It decides which variables exist, so it cannot have any.
    Project,
    /// It runs in a container, whose variables it uses.
    Command,
    /// It is a password: messages must not quote it, and a doubt about it is an error.
    Password,
    /// Any other text.
    Setting,
}

impl TextRole {
    /// Returns the role of the value below these keys. The indices of lists are left out.
    pub(super) fn of(keys: &[&str]) -> Self {
        let hook = keys.strip_suffix(&["command"]).unwrap_or(keys);
        match (keys, hook) {
            (["deployment" | "environment"], _) => Self::Project,
            (["routes", "basic_auth", _], _) => Self::Password,
            (_, ["volumes", _, "before" | "after"] | ["volumes", _, "backup", "dump" | "load"]) => {
                Self::Command
            }
            _ => Self::Setting,
        }
    }
}
