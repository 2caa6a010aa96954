//! Tests networks that deployments share on one host, where the engine keeps the bridges of all deployments apart.

use jaco_e2e::{Bench, Outcome};
use jaco_harness::{Container, NetworkProbe, Timeout, until};

use crate::stacks::{QUIET, named, shell};

const SHARED: &str = "    networks: [proxy]\nnetworks:\n  proxy: {external: true}\n";

pub(crate) fn deployments_share_a_network_on_one_host(bench: &mut Bench) -> Outcome {
    bench.cluster()?;
    let wiki = deploy(bench, "wiki", SHARED)?;
    let gateway = deploy(bench, "gateway", SHARED)?;
    let apart = deploy(bench, "apart", "")?;
    let page = until(Timeout::NORMAL, "the page of the other deployment", || {
        let fetch = ["timeout", "2", "wget", "-q", "-O", "-", "http://app.wiki:8080/"];
        gateway.run(&fetch).map_err(|error| error.to_string())
    })?;
    assert_eq!(page, "wiki");

    let inside = &wiki.addresses["jaco_wiki_proxy"];
    let outside = &apart.addresses["jaco_apart_default"];
    let inside = inside.parse()?;
    let outside = outside.parse()?;
    let answered = NetworkProbe::of(&gateway).pings(&[inside, outside])?;
    assert!(answered.contains(&inside) && !answered.contains(&outside), "{answered:?}");
    assert!(NetworkProbe::of(&apart).pings(&[inside])?.is_empty());
    Ok(())
}

/// Deploys a container that serves the name of its deployment.
fn deploy(bench: &mut Bench, deployment: &str, networks: &str) -> Outcome<Container> {
    let script = format!("echo {deployment} >/tmp/index.html; httpd -p 8080 -h /tmp; {QUIET}");
    let stack = bench.stack(&named(deployment), &shell(&script, networks))?;
    bench.cli().run(&["apply", &stack.manifest(), "--wait=60s"])?;
    let label = format!("jaco.deployment={deployment}");
    Ok(bench.engine().containers(Some(&label))?.pop().ok_or("no container")?)
}
