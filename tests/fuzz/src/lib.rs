//! Rules for every parser, whatever its input. Not to panic is only one of them.
//!
//! Each target takes the bytes of a fuzzer and panics if a rule is broken. The programs in `libfuzzer/` run the
//! targets with libFuzzer (`cargo xtask fuzz`). A test runs the corpus of each target in every build.

#![deny(missing_docs)]
#![allow(clippy::unwrap_used, reason = "a panic reports a broken rule")]

mod backup;
mod configuration;
mod dashboard;
mod disk;
mod git;
mod manifest;
mod messages;
mod repository;
mod s3;
mod texts;
mod volumes;

/// The name of a target, and the function that takes the bytes.
pub type Target = (&'static str, fn(&[u8]));

/// All targets, sorted by name.
pub const TARGETS: &[Target] = &[
    ("answer", jaco_ingress::testing::fuzzing::answer),
    ("backup", backup::backup),
    ("challenge", texts::challenge),
    ("check", manifest::check),
    ("command", disk::command),
    ("contexts_yaml", configuration::contexts),
    ("dashboard", dashboard::request),
    ("disk_log", disk::log),
    ("dns", jaco_net::testing::fuzzing::dns),
    ("doctor", jaco_net::testing::fuzzing::doctor),
    ("dotenv", texts::dotenv),
    ("git", git::read),
    ("interpolation", texts::interpolation),
    ("jaco_yaml", manifest::jaco_yaml),
    ("jacod_yaml", configuration::daemon),
    ("messages", messages::messages),
    ("proxy_header", jaco_ingress::testing::fuzzing::proxy_header),
    ("repository", repository::read),
    ("resolve", manifest::resolve),
    ("route", jaco_ingress::testing::fuzzing::route),
    ("s3_response", s3::response),
    ("sent_directory", jaco_runtime::testing::fuzz_sent_directory),
    ("snapshot", disk::snapshot),
    ("tokens", configuration::tokens),
    ("traefik", manifest::traefik),
    ("values", texts::values),
    ("volume_copy", volumes::copy),
    ("websocket", jaco_ingress::testing::fuzzing::websocket),
    ("yaml", texts::yaml),
];

/// Runs one target.
///
/// # Panics
/// Panics if a rule is broken or the target does not exist.
pub fn run(name: &str, data: &[u8]) {
    let (_, target) = TARGETS.iter().find(|(known, _)| *known == name).expect("a target's name");
    target(data);
}

/// Returns the input as text. Bytes that are not UTF-8 are skipped: the readers of files refuse them earlier.
fn text(data: &[u8]) -> Option<&str> {
    std::str::from_utf8(data).ok()
}
