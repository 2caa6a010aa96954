//! Checks a ruleset for contradictions. Pure.

use std::{collections::BTreeSet, net::IpAddr};

use ipnet::IpNet;
use jaco_model::model::NetworkId;

use super::{InterfaceName, Ruleset};
use crate::NetError;

/// A contradiction in a ruleset.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Contradiction {
    /// A prefix has address bits behind its length. The same prefix could be written in two ways.
    #[error("{prefix} has address bits after its prefix length")]
    HostBits {
        /// The prefix.
        prefix: IpNet,
    },
    /// Two pools, or two prefixes of one network, overlap. The same addresses could be written in two ways.
    #[error("the prefix {inner} overlaps {outer}")]
    Nested {
        /// The narrower prefix.
        inner: IpNet,
        /// The wider prefix.
        outer: IpNet,
    },
    /// A network has no prefix, so it cannot be loaded.
    #[error("{scope} has no prefix")]
    EmptyScope {
        /// The network.
        scope: NetworkId,
    },
    /// Two bridges have overlapping blocks, so the source of a packet is ambiguous.
    #[error("{block} of {second} overlaps the block of {first}")]
    SharedBlock {
        /// The block of `second`.
        block: IpNet,
        /// The first bridge.
        first: InterfaceName,
        /// The second bridge.
        second: InterfaceName,
    },
    /// A bridge has no block, so no packet could come from it.
    #[error("the bridge {bridge} has no address block")]
    NoBlock {
        /// The bridge.
        bridge: InterfaceName,
    },
    /// The block of a bridge is not part of its network.
    #[error("{block} of {bridge} is outside {scope}")]
    OutsideScope {
        /// The block.
        block: IpNet,
        /// The bridge of the block.
        bridge: InterfaceName,
        /// The network of the bridge.
        scope: NetworkId,
    },
    /// The gateway of a bridge is not in its block.
    #[error("the gateway {gateway} of {bridge} is outside {block}")]
    OutsideBlock {
        /// The gateway.
        gateway: IpAddr,
        /// The block.
        block: IpNet,
        /// The bridge of both.
        bridge: InterfaceName,
    },
    /// A mesh address is in a pool, so hosts and containers could not be distinguished.
    #[error("the mesh address {address} is in the pool {pool}")]
    MeshInPool {
        /// The mesh address.
        address: IpAddr,
        /// The pool.
        pool: IpNet,
    },
    /// A mesh address belongs to this node and to another one.
    #[error("the mesh address {address} belongs to this node and to another member")]
    SharedAddress {
        /// The mesh address.
        address: IpAddr,
    },
    /// The pools of containers and of virtual addresses overlap.
    #[error("the pool {pool} of containers overlaps the pool {virtual_pool} of services")]
    VirtualInPool {
        /// The pool of virtual addresses.
        virtual_pool: IpNet,
        /// The pool of containers.
        pool: IpNet,
    },
    /// A mesh address is in a pool of virtual addresses, so the host could not be reached.
    #[error("the mesh address {address} is in the pool {pool} of services")]
    MeshIsVirtual {
        /// The mesh address.
        address: IpAddr,
        /// The pool.
        pool: IpNet,
    },
    /// A virtual address is outside every pool of virtual addresses.
    #[error("the virtual address {address} is outside every pool of services")]
    OutsideVirtualPools {
        /// The address.
        address: IpAddr,
    },
    /// A virtual address cannot be translated to this replica.
    #[error("{replica} cannot be a replica of the virtual address {address}")]
    NoReplica {
        /// The virtual address.
        address: IpAddr,
        /// The address of the replica, which is outside the pools or of the other address family.
        replica: IpAddr,
    },
    /// A virtual address has too many replicas.
    #[error("the virtual address {address} has too many replicas: {count}")]
    TooManyReplicas {
        /// The virtual address.
        address: IpAddr,
        /// The number of replicas.
        count: usize,
    },
    /// The address cannot belong to a container in several networks. It is behind no bridge of this node, is the
    /// address of a gateway, has another address family, belongs to another container, too, or is in the same network
    /// as another address of the container.
    #[error("{address} is not a valid address of a container in several networks")]
    NoHome {
        /// The address.
        address: IpAddr,
    },
    /// A container in several networks has only one address.
    #[error("a container in several networks has fewer than two addresses")]
    SingleHome,
    /// The mesh interface is also a bridge.
    #[error("{interface} is the mesh interface and a bridge")]
    MeshIsBridge {
        /// The interface.
        interface: InterfaceName,
    },
}

impl Ruleset {
    /// Checks that the ruleset is consistent and can be enforced.
    ///
    /// # Errors
    /// [`NetError::OutsidePools`], [`NetError::OverlappingScopes`] or [`NetError::Contradictory`], for the first
    /// problem.
    pub fn check(&self) -> Result<(), NetError> {
        check_disjoint(self.pools.iter().map(|pool| (*pool, ()))).map_err(
            |(inner, _, outer, _)| NetError::Contradictory(Contradiction::Nested { inner, outer }),
        )?;
        self.check_networks()?;
        self.check_bridges()?;
        self.check_mesh().map_err(NetError::Contradictory)?;
        self.check_virtuals().map_err(NetError::Contradictory)?;
        self.check_multi_homed().map_err(NetError::Contradictory)?;
        let pools = self.pools.iter().chain(&self.virtual_pools);
        let prefixes = pools.chain(self.scopes.values().flatten());
        let blocks = self.bridges.values().flat_map(|bridge| bridge.blocks.keys());
        match prefixes.chain(blocks).find(|prefix| prefix.trunc() != **prefix) {
            Some(prefix) => Err(Contradiction::HostBits { prefix: *prefix }.into()),
            None => Ok(()),
        }
    }

    fn check_networks(&self) -> Result<(), NetError> {
        for (network, prefixes) in &self.scopes {
            if prefixes.is_empty() {
                return Err(Contradiction::EmptyScope { scope: network.clone() }.into());
            }
            let outside = |p: &&IpNet| !self.pools.iter().any(|pool| pool.contains(*p));
            if let Some(prefix) = prefixes.iter().find(outside) {
                return Err(NetError::OutsidePools { prefix: *prefix, scope: network.clone() });
            }
        }
        let all =
            self.scopes.iter().flat_map(|(s, prefixes)| prefixes.iter().map(move |p| (*p, s)));
        check_disjoint(all).map_err(|(inner, second, outer, first)| {
            if first == second {
                return NetError::Contradictory(Contradiction::Nested { inner, outer });
            }
            let first = first.clone();
            let second = second.clone();
            NetError::OverlappingScopes { prefix: inner, first, second }
        })
    }

    fn check_bridges(&self) -> Result<(), Contradiction> {
        for (name, bridge) in &self.bridges {
            if bridge.blocks.is_empty() {
                return Err(Contradiction::NoBlock { bridge: name.clone() });
            }
            for (&block, &gateway) in &bridge.blocks {
                let network = self.scopes.get(&bridge.scope);
                if !network.is_some_and(|prefixes| prefixes.iter().any(|p| p.contains(&block))) {
                    let network = bridge.scope.clone();
                    let bridge = name.clone();
                    return Err(Contradiction::OutsideScope { block, bridge, scope: network });
                }
                if !block.contains(&gateway) {
                    return Err(Contradiction::OutsideBlock {
                        gateway,
                        block,
                        bridge: name.clone(),
                    });
                }
            }
        }
        let blocks = self.bridges.iter().flat_map(|(n, b)| b.blocks.keys().map(move |k| (*k, n)));
        check_disjoint(blocks).map_err(|(block, second, _, first)| Contradiction::SharedBlock {
            block,
            first: first.clone(),
            second: second.clone(),
        })
    }

    fn check_mesh(&self) -> Result<(), Contradiction> {
        let Some(mesh) = &self.mesh else { return Ok(()) };
        if self.bridges.contains_key(&mesh.interface) {
            return Err(Contradiction::MeshIsBridge { interface: mesh.interface.clone() });
        }
        if let Some(address) = mesh.own.intersection(&mesh.members).next() {
            return Err(Contradiction::SharedAddress { address: *address });
        }
        for address in mesh.own.iter().chain(&mesh.members) {
            if let Some(pool) = self.pools.iter().find(|pool| pool.contains(address)) {
                return Err(Contradiction::MeshInPool { address: *address, pool: *pool });
            }
            if let Some(pool) = self.virtual_pools.iter().find(|pool| pool.contains(address)) {
                return Err(Contradiction::MeshIsVirtual { address: *address, pool: *pool });
            }
        }
        Ok(())
    }

    fn check_virtuals(&self) -> Result<(), Contradiction> {
        check_disjoint(self.virtual_pools.iter().map(|pool| (*pool, ())))
            .map_err(|(inner, (), outer, ())| Contradiction::Nested { inner, outer })?;
        for &virtual_pool in &self.virtual_pools {
            let overlaps = |p: &&IpNet| p.contains(&virtual_pool) || virtual_pool.contains(*p);
            if let Some(&pool) = self.pools.iter().find(overlaps) {
                return Err(Contradiction::VirtualInPool { virtual_pool, pool });
            }
        }
        for (&address, replicas) in &self.virtuals {
            if !self.virtual_address(address) {
                return Err(Contradiction::OutsideVirtualPools { address });
            }
            if replicas.len() > Self::MAX_REPLICAS {
                return Err(Contradiction::TooManyReplicas { address, count: replicas.len() });
            }
            let fits = |r: &&IpAddr| r.is_ipv4() == address.is_ipv4() && self.pooled(**r);
            if let Some(&replica) = replicas.iter().find(|replica| !fits(replica)) {
                return Err(Contradiction::NoReplica { address, replica });
            }
        }
        Ok(())
    }

    fn check_multi_homed(&self) -> Result<(), Contradiction> {
        let mut seen = BTreeSet::new();
        for home in &self.homes {
            let mut networks = BTreeSet::new();
            for &address in home {
                let bridge = self.bridge_of(address).map(|(_, bridge)| bridge);
                let fits = bridge.is_some_and(|bridge| {
                    !bridge.blocks.values().any(|gateway| *gateway == address)
                        && networks.insert(&bridge.scope)
                });
                let one_family = home.iter().all(|other| other.is_ipv4() == address.is_ipv4());
                if !fits || !one_family || !seen.insert(address) {
                    return Err(Contradiction::NoHome { address });
                }
            }
            if home.len() < 2 {
                return Err(Contradiction::SingleHome);
            }
        }
        Ok(())
    }
}

/// Two prefixes that overlap: the inner one with its owner, then the outer one with its owner.
type Overlap<T> = (IpNet, T, IpNet, T);

/// Checks that no two prefixes overlap. The error contains the first two that do.
fn check_disjoint<T: Copy>(prefixes: impl Iterator<Item = (IpNet, T)>) -> Result<(), Overlap<T>> {
    let mut all: Vec<(IpNet, T)> = prefixes.map(|(prefix, of)| (prefix.trunc(), of)).collect();
    // Two prefixes are either nested or disjoint. So after sorting by address and length, a prefix that overlaps any
    // earlier one overlaps its neighbour.
    all.sort_by_key(|(prefix, _)| (prefix.network(), prefix.prefix_len()));
    for pair in all.windows(2) {
        let (outer, first) = pair[0];
        let (inner, second) = pair[1];
        if outer.contains(&inner) {
            return Err((inner, second, outer, first));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
