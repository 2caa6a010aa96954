//! Tests that a context outlives the server that it was created with.

use std::{net::SocketAddr, sync::Arc};

use jaco_model::model::{MemberStatus, NodeStatus, RaftRole};
use jaco_test_machine::reserve_address;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, SanType};
use rustls::pki_types::PrivateKeyDer;
use tokio::{net::TcpListener, task::JoinHandle};

use super::{laptop::Laptop, member};

/// Writes `ca.crt`, and returns the TLS configuration of a node.
fn issue_certificates(laptop: &Laptop) -> Arc<rustls::ServerConfig> {
    let generate = || KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let mut ca = CertificateParams::default();
    let mut node = CertificateParams::default();
    let key = generate();
    ca.distinguished_name.push(DnType::CommonName, "cluster");
    ca.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let ca = CertifiedIssuer::self_signed(ca, generate()).unwrap();
    laptop.write("ca.crt", &ca.pem());
    let uri = "jaco://0f0e0d0c-0b0a-4009-8807-060504030201/node/node-a";
    node.subject_alt_names = vec![SanType::URI(uri.try_into().unwrap())];
    let chain = vec![node.signed_by(&key, &ca).unwrap().der().clone(), ca.der().clone()];
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let builder = rustls::ServerConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth();
    let mut config =
        builder.with_single_cert(chain, PrivateKeyDer::Pkcs8(key.serialize_der().into())).unwrap();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Arc::new(config)
}

/// Serves two nodes, and saves the first as the context `prod`.
async fn start_cluster(laptop: &Laptop, trust: &str) -> Vec<(SocketAddr, JoinHandle<()>)> {
    let config = issue_certificates(laptop);
    let mut nodes = Vec::new();
    for name in ["node-a", "node-b"] {
        let listener = TcpListener::bind(reserve_address()).await.unwrap();
        let address = listener.local_addr().unwrap();
        let member = MemberStatus { address, ..member(name, RaftRole::Voter, NodeStatus::Ready) };
        laptop.fake.edit(|t| t.cluster.members.push(member));
        nodes.push((address, laptop.fake.serve_tls(listener, Arc::clone(&config))));
    }
    let add = format!(
        "jaco context add prod --server {} --token {} {trust}",
        nodes[0].0,
        "ab".repeat(32)
    );
    laptop.check(&add, 0, "Added").await;
    nodes
}

#[tokio::test]
async fn a_context_learns_the_other_nodes_if_it_can_verify_them() {
    for (trust, code, expected) in [
        ("--ca-cert ca.crt", 0, "Changed deployment shop on cluster prod."),
        ("", 1, "cannot connect"),
    ] {
        let laptop = Laptop::with_compose("services: {web: {image: web}}");
        let (_, first) = start_cluster(&laptop, trust).await.remove(0);
        laptop.check("jaco --context prod apply", 0, "Created").await;
        first.abort();
        first.await.unwrap_err();
        laptop.check("jaco --context prod restart shop", code, expected).await;
    }
}

#[tokio::test]
async fn new_servers_do_not_need_the_token_again() {
    let laptop = Laptop::new();
    let nodes = start_cluster(&laptop, "--ca-cert ca.crt").await;
    let add = format!("jaco context add prod --server {}", nodes[1].0);
    laptop.check(&add, 0, "Updated context: prod").await;
    laptop.check("jaco --context prod node cordon node-b", 0, "Using cluster prod.").await;
    laptop
        .check(&format!("{add} --ca-fingerprint sha256:ab"), 1, "needs --server and --token")
        .await;
}

#[tokio::test]
async fn a_context_can_be_renamed_but_replaces_no_other() {
    let laptop = Laptop::new();
    for name in ["node1", "staging"] {
        let add = format!("jaco context add {name} --server a:1 --token {}", "ab".repeat(32));
        laptop.check(&add, 0, "Added").await;
    }

    laptop.check("jaco context rename node1 staging", 2, "the context staging exists").await;
    laptop.check("jaco context rename node1 prod", 0, "Renamed context: prod").await;
    laptop.check("jaco context show", 0, "name: prod").await;
}
