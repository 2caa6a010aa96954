//! Tests that the chains of a container engine and of the host's firewall do not block the cluster.

use std::process::{Command, Stdio};

use jaco_net::{EngineChains, Firewall, NftFirewall};

use crate::firewall::{
    flows::{
        A1, B1, C1, FAR_A, FAR_B, FAR_HOST, NODE, NODE_IN_A, NODE_IN_B, NODE_IN_MESH, OTHER, WORLD,
        X1, dial, dial_at,
    },
    lab::{self, Lab},
};

/// The rules of an engine for the bridges of the lab. They drop everything else.
const CHAINS: &str = "*filter
:FORWARD DROP [0:0]
:DOCKER-USER - [0:0]
:DOCKER-STAGE-1 - [0:0]
-A FORWARD -j DOCKER-USER
-A FORWARD -j DOCKER-STAGE-1
-A FORWARD -o jaco-a -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A FORWARD -i jaco-a ! -o jaco-a -j ACCEPT
-A DOCKER-STAGE-1 ! -s 10.244.2.0/24 -o jaco-c -j DROP
-A DOCKER-STAGE-1 ! -d 10.244.2.0/24 -i jaco-c -j DROP
-A DOCKER-STAGE-1 -i jaco-a -o jaco-b -j DROP
-A DOCKER-STAGE-1 -i jaco-b -o jaco-a -j DROP
-A DOCKER-USER -j RETURN
COMMIT
*raw
-A PREROUTING -d 10.244.0.2/32 ! -i jaco-a -j DROP
COMMIT
";

fn tool(lab: &Lab, program: &str, arguments: &[&str]) -> String {
    let output = lab.run("host", || Command::new(program).args(arguments).output()).unwrap();
    assert!(output.status.success(), "{program} {arguments:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn found(program: &str) -> bool {
    let run = Command::new(program).arg("--version").stdout(Stdio::null()).status();
    if run.is_err() {
        lab::skip(&format!("there is no {program}: install iptables"));
    }
    run.is_ok()
}

fn accepts_are_kept_at_the_top(variant: &str, chains: &EngineChains) {
    if !lab::is_possible() || !found(&format!("iptables{variant}")) {
        return;
    }
    let save = format!("iptables{variant}-save");
    let iptables = format!("iptables{variant}");
    let lab = Lab::new();
    let rules = lab::rules();
    lab.on_node(async || NftFirewall::new().apply(&rules).await).unwrap();
    assert!(!lab.on_node(async || chains.pin(&rules).await).unwrap(), "nothing is in the way yet");
    lab.feed("host", &format!("iptables{variant}-restore"), &["--noflush"], CHAINS);
    let plain = tool(&lab, &save, &[]);
    let open = |from, to| dial(&lab, from, to, 80).is_some();
    assert!(!open(FAR_A, A1), "the engine drops it");
    assert!(dial_at(&lab, X1, "10.248.0.3", B1, 80).is_none(), "the engine drops this, too");

    assert!(lab.on_node(async || chains.pin(&rules).await).unwrap());
    assert!(
        !lab.on_node(async || chains.pin(&rules).await).unwrap(),
        "a second call changes nothing"
    );
    let pinned = || {
        assert!(open(FAR_A, A1) && open(A1, FAR_A), "within a scope, over the mesh");
        assert!(open(FAR_HOST, C1), "from a host of the cluster to an internal network");
        assert!(open(A1, WORLD), "to the outside, as the engine allows");
        assert!(!open(FAR_B, A1) && !open(WORLD, A1), "our own table drops as before");
        assert!(!open(OTHER, WORLD), "the engine still drops other traffic");
        let crossing = dial_at(&lab, X1, "10.248.0.3", B1, 80);
        assert!(crossing.is_some(), "from one bridge to another, as a container of both");
    };
    pinned();

    // For every new network, the engine takes its jump away for a moment.
    tool(&lab, &iptables, &["-w", "-D", "FORWARD", "-j", "DOCKER-USER"]);
    pinned();
    tool(&lab, &iptables, &["-w", "-I", "FORWARD", "-j", "DOCKER-USER"]);
    assert!(!lab.on_node(async || chains.pin(&rules).await).unwrap(), "that is no damage");

    // The engine inserts rules at the top, as it does for every new network.
    tool(&lab, &iptables, &["-w", "-I", "DOCKER-USER", "-j", "DROP"]);
    assert!(!open(FAR_A, A1), "a rule above the accepts drops the packet");
    assert!(lab.on_node(async || chains.pin(&rules).await).unwrap());
    assert!(open(FAR_A, A1));
    tool(&lab, &iptables, &["-w", "-D", "DOCKER-USER", "-j", "DROP"]);
    pinned();

    assert!(lab.on_node(async || chains.unpin().await).unwrap());
    let rules_of = |saved: &str| -> Vec<String> {
        saved.lines().filter(|line| line.starts_with("-A")).map(ToOwned::to_owned).collect()
    };
    assert_eq!(rules_of(&tool(&lab, &save, &[])), rules_of(&plain), "nothing of ours is left");
    assert!(!lab.on_node(async || chains.unpin().await).unwrap());
}

#[test]
fn accepts_are_kept_at_the_top_of_the_engines_chains() {
    accepts_are_kept_at_the_top("", &EngineChains::new());
}

#[test]
fn accepts_are_kept_at_the_top_of_chains_of_the_older_kind() {
    accepts_are_kept_at_the_top("-legacy", &EngineChains::legacy());
}

/// An ordinary firewall of a host, which lets in SSH only.
const CLOSED_HOST: &str = "*filter
:INPUT DROP [0:0]
-A INPUT -i lo -j ACCEPT
-A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A INPUT -p tcp -m tcp --dport 22 -j ACCEPT
COMMIT
";

fn a_closed_host_is_asked_for_names(variant: &str, chains: &EngineChains) {
    if !lab::is_possible() || !found(&format!("iptables{variant}")) {
        return;
    }
    let lab = Lab::new();
    let rules = lab::rules();
    lab.on_node(async || NftFirewall::new().apply(&rules).await).unwrap();
    lab.feed("host", &format!("iptables{variant}-restore"), &["--noflush"], CLOSED_HOST);
    let open = |from, to, port| dial(&lab, from, to, port).is_some();
    assert!(!open(A1, NODE_IN_A, 53) && !open(FAR_HOST, NODE_IN_MESH, 51821));

    assert!(lab.on_node(async || chains.pin(&rules).await).unwrap());
    assert!(!lab.on_node(async || chains.pin(&rules).await).unwrap(), "once is enough");
    assert!(open(A1, NODE_IN_A, 53), "a container asks its gateway");
    assert!(open(FAR_HOST, NODE_IN_MESH, 51821), "another node tests the way");
    assert!(!open(A1, NODE_IN_B, 53), "our own table drops as before");
    assert!(!open(A1, NODE_IN_MESH, 51821) && !open(WORLD, NODE, 53), "others are not let in");
    assert!(!open(FAR_HOST, NODE_IN_MESH, 7000) && open(WORLD, NODE, 22), "the rest is as it was");

    assert!(lab.on_node(async || chains.unpin().await).unwrap());
    assert!(!open(A1, NODE_IN_A, 53));
}

#[test]
fn a_closed_host_is_asked_for_names_all_the_same() {
    a_closed_host_is_asked_for_names("", &EngineChains::new());
}

#[test]
fn a_host_that_is_closed_with_older_tools_is_asked_for_names_all_the_same() {
    a_closed_host_is_asked_for_names("-legacy", &EngineChains::legacy());
}
