//! Generates requests for the hosts and paths of a set, and for those next to them.

use super::{
    APPLICATIONS,
    dice::Dice,
    rules::{MAIN_HOST, PATHS, SECOND_HOST},
};
use crate::{
    client::{ClientRequest, OFFICE, STRANGER, Scheme, VPN},
    label_set::{LabelSet, PROJECT},
};

const REQUESTS_PER_SET: usize = 120;

pub(crate) fn generate_requests(seed: u64, set: &LabelSet) -> Vec<ClientRequest> {
    // The choices must not repeat those that have made the set.
    let mut dice = Dice::from_seed(!seed);
    let file = set.render_compose().to_ascii_lowercase();
    let hosts = list_hosts(&file);
    let paths = PATHS.map(|path| (if file.contains(path) { 12 } else { 1 }, path));

    let generate = |_| {
        let host = dice.weigh(&hosts);
        let path = dice.weigh(&paths);
        let scheme = dice.weigh(&[(40, Scheme::Http), (60, Scheme::Https)]);
        ClientRequest {
            scheme,
            host: respell_host(&mut dice, host, scheme),
            path: vary_path(&mut dice, path),
            client: dice.weigh(&[(45, STRANGER), (40, OFFICE), (15, VPN)]),
            login: dice.weigh(&[
                (45, None),
                (35, Some("ann:ann-secret")),
                (10, Some("bob:bob-secret")),
                (10, Some("ann:wrong")),
            ]),
            session: dice.weigh(&[
                (50, None),
                (30, Some("ann")),
                (15, Some("bob")),
                (5, Some("eve")),
            ]),
            claims_identity: dice.chance(15),
        }
    };
    (0..REQUESTS_PER_SET).map(generate).collect()
}

/// Lists hosts with their weights. Those that the file names are the most frequent.
fn list_hosts(file: &str) -> Vec<(u32, String)> {
    let mut names = vec![MAIN_HOST.to_owned(), SECOND_HOST.to_owned()];
    names.extend(APPLICATIONS.map(|service| format!("{service}.example.com")));
    let mut hosts = Vec::new();
    for name in names {
        hosts.push((if file.contains(&format!("`{name}`")) { 60 } else { 2 }, name));
    }
    hosts.push((4, "unknown.example.net".to_owned()));

    // These are the hosts of default rules.
    for service in APPLICATIONS {
        hosts.push((2, format!("{service}-{PROJECT}")));
        if file.contains("defaultrule") {
            hosts.push((8, format!("{service}-{PROJECT}.example.com")));
            hosts.push((8, format!("{PROJECT}-{service}-1.example.com")));
            hosts.push((8, format!("{service}.example.com")));
        }
    }
    hosts
}

fn respell_host(dice: &mut Dice, host: String, scheme: Scheme) -> String {
    let port = if scheme == Scheme::Https { 443 } else { 80 };
    dice.weigh(&[
        (4, host.to_ascii_uppercase()),
        (2, format!("{host}.")),
        (2, format!("{host}:{port}")),
        (92, host),
    ])
}

/// Returns a path that a rule for `path` matches, or nearly matches.
fn vary_path(dice: &mut Dice, path: &str) -> String {
    let name = &path[1..];
    let escaped = format!("/%{:02x}{}", name.as_bytes()[0], &name[1..]);
    dice.weigh(&[
        (14, "/".to_owned()),
        (4, "/index.html".to_owned()),
        (14, path.to_owned()),
        (10, format!("{path}/")),
        (14, format!("{path}/users")),
        (8, format!("{path}.php")),
        (3, format!("{path}2/users")),
        (2, format!("{path}?page=2")),
        (2, format!("{path};v=1")),
        (2, format!("{path}%2Fusers")),
        (2, format!("{path}//users")),
        (2, format!("{path}/.")),
        (2, format!("{path}/users/..")),
        (2, format!("{path}/../index.html")),
        (2, format!("{path}/%2e%2e/admin")),
        (2, format!("/static/..{path}")),
        (2, format!("/.{path}/")),
        (2, format!("/{path}")),
        (2, path.to_ascii_uppercase()),
        (3, escaped),
    ])
}
