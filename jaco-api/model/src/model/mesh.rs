//! The mesh, as each node reports it: keys, endpoints and the state of its tunnels.

use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    str::FromStr,
};

use serde::{Deserialize, Serialize};

use super::NodeName;

/// The text is not a mesh key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a mesh key is 64 hexadecimal digits")]
pub struct InvalidMeshKey;

/// The public WireGuard key (Curve25519) of a member. It identifies the member in the mesh.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct MeshKey(pub [u8; 32]);

impl fmt::Display for MeshKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for byte in &self.0 {
            write!(f, "{byte:02x}")?;
        }
        Ok(())
    }
}

impl fmt::Debug for MeshKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MeshKey({self})")
    }
}

impl FromStr for MeshKey {
    type Err = InvalidMeshKey;

    fn from_str(text: &str) -> Result<Self, InvalidMeshKey> {
        if text.len() != 64 || !text.bytes().all(|b| b.is_ascii_hexdigit()) {
            return Err(InvalidMeshKey);
        }
        let mut key = [0; 32];
        for (byte, pair) in key.iter_mut().zip(text.as_bytes().as_chunks::<2>().0) {
            let pair = std::str::from_utf8(pair).map_err(|_| InvalidMeshKey)?;
            *byte = u8::from_str_radix(pair, 16).map_err(|_| InvalidMeshKey)?;
        }
        Ok(Self(key))
    }
}

impl From<MeshKey> for String {
    fn from(key: MeshKey) -> Self {
        key.to_string()
    }
}

impl TryFrom<String> for MeshKey {
    type Error = InvalidMeshKey;

    fn try_from(text: String) -> Result<Self, InvalidMeshKey> {
        text.parse()
    }
}

/// The implementation of a node's WireGuard tunnels.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MeshKind {
    /// The kernel's WireGuard.
    Kernel,
    /// WireGuard in the daemon, with a TUN device.
    Userspace,
    /// No tunnels: a fake in memory, for tests.
    Fake,
}

impl MeshKind {
    /// Returns the stable `snake_case` name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Kernel => "kernel",
            Self::Userspace => "userspace",
            Self::Fake => "fake",
        }
    }
}

impl fmt::Display for MeshKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// A node's key and endpoint in the mesh, as it reports them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeshFacts {
    /// Its public key.
    pub public_key: MeshKey,
    /// Its WireGuard endpoint: the address at which other members reach it, and the UDP port.
    pub endpoint: SocketAddr,
    /// The implementation of its tunnels.
    pub device: MeshKind,
    /// The reason why it does not use the default implementation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The current state of the mesh on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeshStatus {
    /// The implementation of its tunnels.
    pub device: MeshKind,
    /// The reason for this implementation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The name of its interface.
    pub interface: String,
    /// Its public key.
    pub public_key: MeshKey,
    /// The UDP port of its tunnels.
    pub listen_port: u16,
    /// Its mesh address; absent until it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
    /// The other members in the mesh, by name.
    pub peers: Vec<MeshPeerStatus>,
}

/// The state of the tunnel to another member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeshPeerStatus {
    /// The member.
    pub node: NodeName,
    /// Its public key, as the cluster knows it.
    pub public_key: MeshKey,
    /// The present endpoint for packets to it; absent until it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<SocketAddr>,
    /// Milliseconds since the last handshake; absent if there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub handshake_ms: Option<u64>,
    /// Bytes received from it, with the overhead of WireGuard.
    pub received: u64,
    /// Bytes sent to it, with the overhead of WireGuard.
    pub sent: u64,
}

/// A change of the mesh key of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeshKeyRotation {
    /// The node.
    pub node: NodeName,
    /// The former public key.
    pub former: MeshKey,
    /// The new public key.
    pub public_key: MeshKey,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_read_as_it_is_shown() {
        let key = MeshKey([0xa7; 32]);
        assert_eq!(key.to_string().parse(), Ok(key));
        assert_eq!("ab".parse::<MeshKey>(), Err(InvalidMeshKey));
        assert_eq!("é".repeat(32).parse::<MeshKey>(), Err(InvalidMeshKey));
    }
}
