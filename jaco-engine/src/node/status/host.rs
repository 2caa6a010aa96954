//! Facts about the host that are known before the container engine answers.

use std::net::SocketAddr;

use jaco_model::model::NodeFacts;

/// Returns the facts of this node without those that come from the container engine.
pub(crate) fn read_host_facts(
    api_addr: SocketAddr,
    raft_addr: SocketAddr,
    version: String,
) -> NodeFacts {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let memory = rustix::system::sysinfo();
    NodeFacts {
        api_addr,
        raft_addr,
        version,
        engine: None,
        platform: format!("linux/{}", docker_architecture(std::env::consts::ARCH)),
        cpu_millis: u64::try_from(processors).unwrap_or(1) * 1_000,
        memory_bytes: memory.totalram * u64::from(memory.mem_unit),
        mesh: None,
    }
}

/// Returns the name that Docker uses for an architecture.
fn docker_architecture(rust: &str) -> &str {
    match rust {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}
