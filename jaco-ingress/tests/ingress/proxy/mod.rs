//! Tests the reverse proxy over real sockets on loopback.

mod balance;
mod cors;
mod http1;
mod http2;
mod limits;
mod literal_paths;
mod options;
mod outcomes;
mod policies;
mod replicas;
mod smuggling;
mod stopping;
mod support;
mod tls;
mod upstream_tls;
