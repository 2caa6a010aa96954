//! Defines how the developer commands compile the profile `dev`.
//!
//! The profile in `Cargo.toml` suits somebody who edits one crate and builds it again and again. These commands build the
//! whole workspace once, and then check it in several ways. So they use other settings.

use std::{env, ffi::OsString, process::Command};

/// The variables for cargo.
const SETTINGS: &[(&str, &str)] = &[
    // Incremental files and debug information would only cost disk and time. Panics tell their line without them.
    ("CARGO_INCREMENTAL", "0"),
    ("CARGO_PROFILE_DEV_DEBUG", "false"),
    // One unit for each crate takes a third less processor time.
    ("CARGO_PROFILE_DEV_CODEGEN_UNITS", "1"),
    // With `off`, cargo builds macros and C libraries again for the lints. The alias `cargo xtask` has this setting too, so
    // that the tests reuse the C libraries of this program.
    ("CARGO_PROFILE_DEV_LTO", "false"),
    // The compiler's allocator uses huge pages, which saves page faults.
    ("MALLOC_CONF", "thp:always,metadata_thp:always"),
];

/// Adds the settings to a command of cargo, unless the user has chosen how to compile.
pub(crate) fn apply(cargo: &mut Command) {
    let names = env::vars_os().map(|(name, _)| name);
    if !has_own_settings(names) {
        cargo.envs(SETTINGS.iter().copied());
    }
}

/// Returns true if one of these variables changes the profile. Mixed with ours, it would match none of the user's builds.
fn has_own_settings(mut names: impl Iterator<Item = OsString>) -> bool {
    names.any(|name| {
        name == "CARGO_INCREMENTAL" || name.to_string_lossy().starts_with("CARGO_PROFILE_DEV_")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_setting_of_the_profile_is_left_alone() {
        for (name, is_own) in [
            ("CARGO_INCREMENTAL", true),
            ("CARGO_PROFILE_DEV_DEBUG", true),
            ("CARGO_PROFILE_RELEASE_LTO", false),
            ("CARGO_TARGET_DIR", false),
        ] {
            assert_eq!(has_own_settings([name.into()].into_iter()), is_own, "{name}");
        }
    }
}
