//! Checks that the engine knows the released shapes of routes and services only in its `compat` modules.
//!
//! Those shapes hide data in labels and in a header list, and lack every newer property. Code that decides by them would miss it.

use std::path::Path;

use crate::source_text::{contains_word, shipped_sources, workspace};

/// The code that must work on typed definitions.
const TYPED: &[&str] = &[
    "jaco-api/manifest/src/merge",
    "jaco-engine/control/src",
    "jaco-engine/src",
    "jaco-engine/state/src",
    "jaco-runtime/src",
];

/// The released types and the ways into their labels.
const RELEASED: &[&str] = &[
    "ServiceSchedule",
    "PlannedService",
    "ManifestDocument",
    "RouteExtras",
    "service_labels",
    "ATTACHED_LABEL",
    "HOST_ACCESS_LABEL",
    "JOINED_LABEL",
    "SHARED_LABEL",
    "find_dump",
    // Responses contain `RouteSpec<Hidden>`, so only the forms with passwords are forbidden.
    "RouteSpec<Password",
    "RouteSpec<Sealed",
    "RouteSpec>",
    "\"jaco.io",
    "\":extras",
];

fn is_compat(file: &Path) -> bool {
    file.with_extension("").components().any(|part| part.as_os_str() == "compat")
}

#[test]
fn only_compat_modules_name_the_released_shapes() {
    let mut found = Vec::new();
    for folder in TYPED {
        let mut sources = shipped_sources(&workspace().join(folder));
        sources.retain(|(file, _)| !is_compat(file));

        for (file, text) in sources {
            for (number, line) in (1..).zip(text.lines()) {
                let is_comment = line.trim_start().starts_with("//");
                if !is_comment && RELEASED.iter().any(|word| contains_word(line, word)) {
                    found.push(format!("{}:{number}: {}", file.display(), line.trim()));
                }
            }
        }
    }
    assert!(found.is_empty(), "use the typed definitions instead:\n{}", found.join("\n"));
}
