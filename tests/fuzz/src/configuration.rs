//! Targets for the programs' configuration, and for tokens and names.

use jaco_cli::dial::context::Contexts;
use jaco_control::admission::bearer;
use jaco_model::model::{
    AuditKind, BackupRecipient, ClusterId, DeploymentName, Digest, Identity, ImageName,
    NetworkName, NodeName, RegistryPath, ReplicaId, ServiceName, Settings, Span, Timestamp,
    VolumeName,
};
use jaco_raft::pki::JoinSecret;

// `jacod` is a program without a library, so this includes the source file of its parser.
#[allow(dead_code, reason = "only the parser is tested here")]
#[path = "../../../bins/jacod/src/config/mod.rs"]
mod jacod;

/// Parses `jacod.yaml`. Every error must have a position inside the file.
pub(crate) fn daemon(data: &[u8]) {
    let Some(text) = super::text(data) else { return };
    let place = match jacod::parse("jacod.yaml", text) {
        Ok(_) => return,
        Err(jacod::ConfigError::Parse { place, .. } | jacod::ConfigError::Value { place, .. }) => {
            place
        }
        Err(other) => panic!("{other}"),
    };
    let lines = text.split(['\n', '\r']).count() as u64;
    assert!((1..=lines + 1).contains(&place.line), "{place} of {lines} lines");
    assert!(place.column >= 1, "{place}");
}

/// Parses `contexts.yaml`. Written contexts must be equal when they are read again.
pub(crate) fn contexts(data: &[u8]) {
    let Some(text) = super::text(data) else { return };
    let Ok(contexts) = Contexts::parse(text) else { return };
    let written = contexts.to_text().expect("contexts can be written");
    let again = Contexts::parse(&written).unwrap_or_else(|e| panic!("{e}\n{written}"));
    assert!(again == contexts, "{written}");
}

fn check_round_trip<T>(text: &str)
where
    T: std::str::FromStr<Err: std::fmt::Debug> + std::fmt::Display + PartialEq + std::fmt::Debug,
{
    if let Ok(value) = text.parse::<T>() {
        let written = value.to_string();
        assert_eq!(written.parse::<T>().as_ref().ok(), Some(&value), "{written}");
    }
}

/// Parses join tokens, headers, names and settings.
pub(crate) fn tokens(data: &[u8]) {
    if let Ok(token) = bearer(Some(data)) {
        assert_eq!(token, token.trim());
    }
    let Some(text) = super::text(data) else { return };
    if let Ok(join) = text.parse::<JoinSecret>() {
        let written = JoinSecret::compose(&join.secret, &join.pin);
        let again: JoinSecret = written.parse().expect("what is composed is a token");
        assert!(*again.secret == *join.secret && again.pin == join.pin);
    }
    check_round_trip::<DeploymentName>(text);
    check_round_trip::<ServiceName>(text);
    check_round_trip::<NetworkName>(text);
    check_round_trip::<VolumeName>(text);
    check_round_trip::<NodeName>(text);
    check_round_trip::<Identity>(text);
    check_round_trip::<ClusterId>(text);
    check_round_trip::<ReplicaId>(text);
    check_round_trip::<Digest>(text);
    check_round_trip::<AuditKind>(text);
    check_round_trip::<BackupRecipient>(text);
    check_round_trip::<RegistryPath>(text);
    check_round_trip::<ImageName>(text);
    check_round_trip::<Timestamp>(text);
    check_round_trip::<Span>(text);
    if let Some((key, value)) = text.split_once('=')
        && let Ok(settings) = Settings::default().with(key, value)
    {
        let written = settings.entries()[key].clone();
        assert_eq!(settings.with(key, &written), Ok(settings), "{written}");
    }
}
