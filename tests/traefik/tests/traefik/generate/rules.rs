//! Generates the rules of routers.

use super::dice::Dice;

/// The host that several services share.
pub(super) const MAIN_HOST: &str = "example.com";
pub(super) const SECOND_HOST: &str = "www.example.com";
/// The paths that rules name.
pub(super) const PATHS: [&str; 5] = ["/admin", "/api", "/api/v1", "/docs", "/login"];

pub(super) struct RouterRule {
    /// Absent for the default rule.
    pub(super) text: Option<String>,
    /// The path that a `stripPrefix` would remove.
    pub(super) prefix: Option<&'static str>,
}

#[derive(Clone, Copy)]
enum RuleShape {
    OwnHost,
    MainHost,
    TwoHosts,
    ManyHosts,
    Prefix,
    PrefixWithSlash,
    ExactPath,
    TwoPaths,
    TwoHostsWithPrefix,
    WithoutParentheses,
    WithoutHost,
    Everything,
    Wildcard,
    Negation,
    Default,
}

/// Generates a rule. The first router of a set mostly gets a whole host, and the others a part of
/// that host or a host of their own.
pub(super) fn generate_rule(dice: &mut Dice, service: &str, is_first: bool) -> RouterRule {
    let first = u32::from(is_first);
    let later = 1 - first;
    let shape = dice.weigh(&[
        (10 + 45 * later, RuleShape::OwnHost),
        (2 + 130 * first, RuleShape::MainHost),
        (2 + 20 * first, RuleShape::TwoHosts),
        (1 + 4 * first, RuleShape::ManyHosts),
        (10 + 70 * later, RuleShape::Prefix),
        (5, RuleShape::PrefixWithSlash),
        (2 + 8 * later, RuleShape::ExactPath),
        (2 + 8 * later, RuleShape::TwoPaths),
        (5, RuleShape::TwoHostsWithPrefix),
        (2, RuleShape::WithoutParentheses),
        (5, RuleShape::WithoutHost),
        (2, RuleShape::Everything),
        (2, RuleShape::Wildcard),
        (1, RuleShape::Negation),
        (2, RuleShape::Default),
    ]);

    let main = if dice.chance(3) {
        "Host(`Example.COM`)".to_owned()
    } else {
        format!("Host(`{MAIN_HOST}`)")
    };
    let second = format!("Host(`{SECOND_HOST}`)");
    let own = format!("Host(`{service}.example.com`)");
    let path = dice.pick(&PATHS);
    let prefix = format!("PathPrefix(`{path}`)");

    let text = match shape {
        RuleShape::OwnHost => own,
        RuleShape::MainHost => main,
        RuleShape::TwoHosts => format!("{main} || {second}"),
        RuleShape::ManyHosts => format!("{main} || {second} || {own}"),
        RuleShape::Prefix => format!("{main} && {prefix}"),
        RuleShape::PrefixWithSlash => format!("{main} && PathPrefix(`{path}/`)"),
        RuleShape::ExactPath => format!("{main} && Path(`{path}{}`)", dice.pick(&["", "", "/"])),
        RuleShape::TwoPaths => format!("{main} && ({prefix} || Path(`{}`))", dice.pick(&PATHS)),
        RuleShape::TwoHostsWithPrefix => format!("({main} || {second}) && {prefix}"),
        RuleShape::WithoutParentheses => format!("{own} || {main} && {prefix}"),
        RuleShape::WithoutHost => prefix,
        RuleShape::Everything => "PathPrefix(`/`)".to_owned(),
        RuleShape::Wildcard if dice.chance(50) => "Host(`*.example.com`)".to_owned(),
        RuleShape::Wildcard => format!("Host(`*.example.com`) && {prefix}"),
        RuleShape::Negation => format!("{main} && !{prefix}"),
        RuleShape::Default => return RouterRule { text: None, prefix: None },
    };
    let prefix = text.contains(path).then_some(path);
    RouterRule { text: Some(text), prefix }
}
