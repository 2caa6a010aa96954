//! Connections, servers and streams, and the gate that every request passes.

pub(super) mod connection;
mod expiry;
pub(super) mod gate;
pub(super) mod server;
pub(super) mod stream;
pub(super) mod unix;
