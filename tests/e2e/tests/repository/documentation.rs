//! Checks the generated reference pages and the links between pages.
//!
//! `cargo xtask docs` writes the pages.

use std::{
    collections::BTreeSet,
    fmt::Write,
    fs,
    path::{Path, PathBuf},
};

use jaco_model::{
    error::{ErrorCode, ErrorSubcode},
    model::AuditType,
};

fn page(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(name)
}

fn compare(name: &str, expected: &str) {
    let path = page(name);
    if std::env::var_os("JACO_WRITE_DOCS").is_some() {
        fs::write(&path, expected).unwrap();
    }
    let present = fs::read_to_string(&path).unwrap_or_default();
    assert!(present == expected, "docs/{name} is out of date: run `cargo xtask docs`");
}

#[test]
fn every_error_code_is_documented() {
    let mut text = String::from(
        "# Error codes\n\n\
         <!-- Made by `cargo xtask docs` from jaco_model::error; edits are overwritten. -->\n\n\
         Errors are printed as `Error: <code>: <message>`, and sent as `google.rpc.Status` with\n\
         `ErrorInfo { reason: <code>, domain: \"jaco.sh\" }`. Codes are added, never renamed. Replicas\n\
         that do not run have one of them as their reason.\n\n\
         Some codes have subcodes, which tell their cases apart. A subcode is the detail\n\
         `subcode` of an error, and `Error::subcode` in the SDK. Nodes before 0.1.3 send none.\n",
    );
    for code in ErrorCode::ALL {
        let grpc = format!("{:?}", code.grpc());
        let _ = write!(text, "\n## `{code}`\n\n{} gRPC: `{grpc}`.\n", code.meaning().trim());
        if !code.hint().is_empty() {
            let _ = write!(text, "\nRemedy: {}.\n", code.hint());
        }

        let subcodes: Vec<_> = ErrorSubcode::ALL.iter().filter(|sub| sub.code() == *code).collect();
        if !subcodes.is_empty() {
            text.push_str("\n| Subcode | Meaning |\n|---|---|\n");
        }
        for subcode in subcodes {
            let _ = writeln!(text, "| `{subcode}` | {} |", subcode.meaning());
        }
    }
    compare("errors.md", &text);
}

#[test]
fn every_audit_type_is_documented() {
    let path = page("audit.md");
    let text = fs::read_to_string(&path).unwrap_or_default();
    let rows: BTreeSet<&str> = text
        .lines()
        .skip_while(|line| *line != "## Types")
        .filter_map(|line| line.strip_prefix("| `"))
        .filter_map(|line| line.split_once('`').map(|(kind, _)| kind))
        .collect();
    let kinds: BTreeSet<&str> = AuditType::ALL.iter().map(AuditType::as_str).collect();
    assert_eq!(rows, kinds, "docs/audit.md has one row per audit type");
}

/// Finds all pages below a directory, except in build directories and tests.
fn pages(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() && !name.starts_with('.') && name != "target" && name != "tests" {
            pages(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "md") {
            found.push(path);
        }
    }
}

/// Returns the lines of a page outside of code blocks.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    text.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}

/// Returns the anchors of a page's headings, as GitHub generates them.
fn anchors(text: &str) -> BTreeSet<String> {
    let headings = prose(text).filter(|line| line.starts_with('#'));
    let anchor = |heading: &str| {
        let title = heading.trim_start_matches('#').trim().to_lowercase();
        let kept = title.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
        kept.map(|c| if c == ' ' { '-' } else { c }).collect()
    };
    headings.map(anchor).collect()
}

#[test]
fn every_link_between_pages_leads_somewhere() {
    let mut all = Vec::new();
    pages(&page("..").canonicalize().unwrap(), &mut all);
    assert!(all.len() > 40, "{all:?}");
    let mut broken = Vec::new();
    for from in &all {
        let text = fs::read_to_string(from).unwrap();
        let links = prose(&text).flat_map(|line| line.split("](").skip(1));
        for link in links.filter_map(|rest| rest.split(')').next()) {
            if link.contains("://") || link.starts_with("mailto:") {
                continue;
            }
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let to = if file.is_empty() { from.clone() } else { from.with_file_name(file) };
            let has_anchor = || anchors(&fs::read_to_string(&to).unwrap()).contains(anchor);
            if !to.exists() || !anchor.is_empty() && !has_anchor() {
                broken.push(format!("{}: {link}", from.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn every_test_behind_a_guarantee_exists() {
    let text = fs::read_to_string(page("guarantees.md")).unwrap();
    let links = text.split("[`").filter_map(|rest| rest.split_once(')')?.0.split_once("`]("));
    let tests: Vec<_> = links.filter(|(_, file)| file.starts_with("../")).collect();
    assert!(tests.len() > 20, "{tests:?}");

    for (name, file) in tests {
        let source = fs::read_to_string(page(file)).unwrap();
        assert!(source.contains(&format!("fn {name}(")), "{file} has no test {name}");
    }
}
