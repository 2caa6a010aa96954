//! The firewall of the kernel, controlled with `nft`.
//!
//! Runs `nft` without a shell, and limits its time and output. It decides nothing: `render` builds the scripts, and
//! `listing` evaluates the output.

use std::{path::PathBuf, time::Instant};

use async_trait::async_trait;
use rustix::thread::{CapabilitySet, capabilities};
use tokio::sync::{Mutex, OnceCell, watch};

use super::{
    Firewall, Loaded, PortTargets, Ruleset,
    change_log::ChangeLog,
    conntrack,
    last_listing::LastListing,
    listing::{InvalidListing, Listing},
    neighbours::BridgeAddresses,
    program::{self, ProgramError},
    render::{self, REFERENCE, TABLE},
    sets::Family,
    tracked::AffectedConnections,
    watch::Notifications,
};
use crate::NetError;

/// The nftables firewall in the network namespace of the calling thread. Each namespace needs its own.
///
/// It manages the table `inet jaco` and, if the kernel can filter packets that enter a bridge, `bridge jaco`.
#[derive(Debug)]
pub struct NftFirewall {
    nft: PathBuf,
    /// Serializes changes, so that each one reads back its own rules.
    known: Mutex<KnownState>,
    /// The output of this `nft` for the expected rules.
    reference: OnceCell<ReferenceListing>,
    /// The bridges whose containers' packets this host routes.
    bridges: BridgeAddresses,
    notifications: Notifications,
}

/// The state of the kernel as earlier calls have found it.
#[derive(Debug)]
struct KnownState {
    last: Option<LastListing>,
    /// Tells which tables have changed since the last listing.
    changes: ChangeLog,
    /// True if all tracked connections match the loaded rules.
    connections_match: bool,
    /// True once this process has tried to load the table of timeouts.
    has_loaded_timeouts: bool,
}

/// The expected listing, and the abilities of this host.
#[derive(Debug)]
struct ReferenceListing {
    listing: Listing,
    /// True if this host can route packets between containers of one bridge.
    routes_neighbours: bool,
}

/// The listing of no table.
const EMPTY_LISTING: &[u8] = br#"{"nftables": []}"#;

/// An error of `nft`.
#[derive(Debug, thiserror::Error)]
enum NftError {
    #[error("{} was not found: install the package nftables", .0.display())]
    Missing(PathBuf),
    #[error("this process may not change the firewall: run it as root or with CAP_NET_ADMIN")]
    Forbidden,
    #[error("the kernel does not support nf_tables ({0})")]
    Unsupported(ProgramError),
    #[error(transparent)]
    Program(ProgramError),
    #[error(transparent)]
    Listing(#[from] InvalidListing),
}

impl From<ProgramError> for NftError {
    fn from(error: ProgramError) -> Self {
        match error {
            ProgramError::Missing(nft) => Self::Missing(nft),
            other => Self::Program(other),
        }
    }
}

impl NftFirewall {
    /// Uses the `nft` in `PATH`. Loads nothing yet.
    #[must_use]
    pub fn new() -> Self {
        Self::with_program("nft")
    }

    /// Uses this `nft`. Loads nothing yet.
    #[must_use]
    pub fn with_program(nft: impl Into<PathBuf>) -> Self {
        let changes = ChangeLog::new(TABLE);
        Self {
            nft: nft.into(),
            known: Mutex::new(KnownState {
                changes,
                last: None,
                connections_match: false,
                has_loaded_timeouts: false,
            }),
            reference: OnceCell::new(),
            bridges: BridgeAddresses::new(),
            notifications: Notifications::new(TABLE),
        }
    }

    async fn load(&self, script: &str) -> Result<(), NetError> {
        match self.run(&["-f", "-"], script).await {
            Ok(_) => Ok(()),
            Err(error) => Err(self.classify_failure(error, "ruleset").await),
        }
    }

    /// Lists the tables of this name. `bridge` is the output for the family `bridge` if it is known. It is returned for
    /// the next listing.
    async fn list(
        &self,
        name: &str,
        bridge: Option<Vec<u8>>,
    ) -> Result<(Listing, Vec<u8>), NftError> {
        // The tables are listed one after the other, because `nft` returned nothing on some hosts when listing both at
        // once.
        let inet = self.list_table(Family::Inet, name).await?;
        let bridge = match bridge {
            Some(known) => known,
            None => match self.list_table(Family::Bridge, name).await {
                // If the table is missing, its content is reported as missing.
                Err(NftError::Program(ProgramError::Failed { .. })) => EMPTY_LISTING.to_vec(),
                listed => listed?,
            },
        };
        let listing = Listing::parse([&inet[..], &bridge], name)?;
        Ok((listing, bridge))
    }

    async fn list_table(&self, family: Family, name: &str) -> Result<Vec<u8>, NftError> {
        self.run(&["-j", "list", "table", family.as_str(), name], "").await
    }

    /// Loads the rules once into tables without hooks, to see how this `nft` shows them.
    async fn reference(&self) -> Result<&ReferenceListing, NetError> {
        let load = async |routes_neighbours: bool| {
            self.load(&render::reference(routes_neighbours)).await?;
            let listed = self.list(REFERENCE, missing_bridge_table(routes_neighbours)).await;
            self.load(&render::deletion(REFERENCE, routes_neighbours)).await?;
            match listed {
                Ok((listing, _)) => Ok(ReferenceListing { listing, routes_neighbours }),
                Err(error) => Err(self.classify_failure(error, "listing").await),
            }
        };
        let reference = async || match load(true).await {
            Err(NetError::Refused { source, .. }) => {
                tracing::warn!(error = %source, "the kernel cannot filter packets that enter a \
                    bridge: services see the address of their gateway instead of that of clients \
                    on the same host");
                load(false).await
            }
            loaded => loaded,
        };
        self.reference.get_or_try_init(reference).await
    }

    /// Reads the tables. Lists only those that may have changed since their last listing.
    async fn read_unlocked(&self, known: &mut KnownState) -> Result<Option<Loaded>, NetError> {
        let ReferenceListing { listing: reference, routes_neighbours } = self.reference().await?;
        // This comes before the listing. So the next call learns of every change that the listing may lack.
        let changed = known.changes.take();
        let now = Instant::now();
        known.last = known.last.take().and_then(|last| last.after(changed, now));
        if let Some(loaded) = known.last.as_ref().and_then(|last| last.loaded.clone()) {
            return Ok(Some(loaded));
        }
        let (complete_at, bridge) = match known.last.take() {
            Some(last) => (last.complete_at, Some(last.bridge)),
            None => (now, missing_bridge_table(*routes_neighbours)),
        };
        match self.list(TABLE, bridge).await {
            Ok((listing, bridge)) => {
                let loaded = listing.compare_with(reference, *routes_neighbours);
                if loaded.differences.is_empty() {
                    let loaded = Some(loaded.clone());
                    known.last = Some(LastListing { complete_at, loaded, bridge });
                }
                Ok(Some(loaded))
            }
            // Another program has changed them beyond recognition.
            Err(error) if self.is_loaded().await? => {
                let differences = vec![format!("the tables cannot be listed: {error}")];
                Ok(Some(Loaded { differences, ..Loaded::default() }))
            }
            Err(_) => Ok(None),
        }
    }

    async fn is_loaded(&self) -> Result<bool, NetError> {
        let tables = match self.run(&["-j", "list", "tables"], "").await {
            Ok(json) => Listing::tables(&json).map_err(NftError::from),
            Err(error) => Err(error),
        };
        match tables {
            Ok(tables) => Ok(tables.iter().any(|table| table == TABLE)),
            Err(error) => Err(self.classify_failure(error, "listing").await),
        }
    }

    async fn run(&self, arguments: &[&str], input: &str) -> Result<Vec<u8>, NftError> {
        Ok(program::run(&self.nft, arguments, input).await?)
    }

    /// Converts an error of `nft`. Distinguishes a refused request from a node that does not support nftables.
    async fn classify_failure(&self, error: NftError, what: &'static str) -> NetError {
        let unavailable = |source: NftError| NetError::Unavailable {
            facility: "nftables",
            source: source.into(),
        };
        match error {
            NftError::Listing(_) => return refused(error, what),
            NftError::Program(ProgramError::Failed { .. }) => {}
            _ => return unavailable(error),
        }
        if capabilities(None).is_ok_and(|sets| !sets.effective.contains(CapabilitySet::NET_ADMIN)) {
            return unavailable(NftError::Forbidden);
        }
        match self.run(&["list", "tables"], "").await {
            Ok(_) => refused(error, what),
            Err(NftError::Program(error)) => unavailable(NftError::Unsupported(error)),
            Err(other) => unavailable(other),
        }
    }
}

impl Default for NftFirewall {
    fn default() -> Self {
        Self::new()
    }
}

#[async_trait]
impl Firewall for NftFirewall {
    async fn apply(&self, ruleset: &Ruleset) -> Result<Option<Loaded>, NetError> {
        ruleset.check()?;
        let mut known = self.known.lock().await;
        let held = self.read_unlocked(&mut known).await?;
        let routes_neighbours = self.reference().await?.routes_neighbours;
        if routes_neighbours {
            // This comes before the rules, which send packets to that address.
            self.bridges.set(ruleset.bridges.keys().cloned().collect()).await;
        }
        // While other rules were loaded, or none, connections may have gone anywhere. The stored value is false until
        // they have been checked, also after an error.
        let mut connections_match = std::mem::take(&mut known.connections_match)
            && held.as_ref().is_some_and(|held| held.differences.is_empty());
        let is_loaded = held.as_ref().is_some_and(|held| held.is(ruleset));
        match &held {
            Some(_) if is_loaded => {}
            Some(held) if held.differences.is_empty() => {
                let changed =
                    self.load(&render::changes(&held.ruleset, ruleset, routes_neighbours)).await;
                if let Err(error) = changed {
                    // Another program changed the same elements at the same time.
                    tracing::warn!(%error, "cannot change single firewall rules; replacing all");
                    self.load(&render::script(ruleset, routes_neighbours)).await?;
                    connections_match = false;
                }
            }
            _ => {
                self.load(&render::script(ruleset, routes_neighbours)).await?;
                // Whatever has removed or changed our rules may have removed the timeouts too.
                known.has_loaded_timeouts = false;
            }
        }
        if !std::mem::replace(&mut known.has_loaded_timeouts, true)
            && let Err(error) = self.load(&render::timeouts()).await
        {
            tracing::warn!(%error, "half-closed connections to service names end after a minute");
        }
        let nothing = Ruleset::default();
        let before = held.as_ref().map_or(&nothing, |held| &held.ruleset);
        known.connections_match =
            forget_stale_connections(before, ruleset, connections_match).await;
        if is_loaded {
            return Ok(held);
        }
        if let Some(last) = &mut known.last {
            // The loaded rules are always read back, even if the kernel did not announce them.
            last.loaded = None;
        }
        let loaded = self.read_unlocked(&mut known).await?.unwrap_or_default();
        let differences = loaded.drift(ruleset);
        if differences.is_empty() { Ok(held) } else { Err(NetError::NotAsLoaded { differences }) }
    }

    async fn set_port_targets(&self, targets: &PortTargets) -> Result<(), NetError> {
        self.load(&render::port_targets(targets)).await
    }

    async fn read(&self) -> Result<Option<Loaded>, NetError> {
        let mut known = self.known.lock().await;
        known.last = None;
        self.read_unlocked(&mut known).await
    }

    async fn remove(&self) -> Result<(), NetError> {
        let mut known = self.known.lock().await;
        known.last = None;
        let routes_neighbours = self.reference().await?.routes_neighbours;
        let ports = render::port_targets(&PortTargets::new());
        let timeouts = render::deletion_of_timeouts();
        self.load(&(render::deletion(TABLE, routes_neighbours) + &ports + &timeouts)).await
    }

    fn watch(&self) -> watch::Receiver<u64> {
        self.notifications.subscribe()
    }
}

/// Deletes tracked connections that `desired` would send elsewhere. Returns true if it succeeded.
///
/// `match_held` is true if all connections matched the rules of `held`. A failure does not affect the isolation: the
/// remaining connections were allowed when they were opened.
async fn forget_stale_connections(held: &Ruleset, desired: &Ruleset, match_held: bool) -> bool {
    let Some(affected) = AffectedConnections::by_change(held, desired, match_held) else {
        return true;
    };
    match conntrack::forget(held, desired, affected).await {
        Ok(forgotten) => {
            tracing::debug!(forgotten, "deleted connections to replicas that are gone");
            true
        }
        Err(error) => {
            tracing::warn!(%error, "cannot delete connections to replicas that are gone");
            false
        }
    }
}

/// Returns the output for the family `bridge` if this host cannot have a table there; `None` if `nft` must list it.
fn missing_bridge_table(routes_neighbours: bool) -> Option<Vec<u8>> {
    (!routes_neighbours).then(|| EMPTY_LISTING.to_vec())
}

fn refused(error: NftError, what: &'static str) -> NetError {
    NetError::Refused { what, source: error.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_node_without_nft_says_what_to_install() {
        let firewall = NftFirewall::with_program("/nonexistent/nft");
        let error = firewall.apply(&Ruleset::default()).await.unwrap_err();
        let NetError::Unavailable { source, .. } = error else { panic!("{error:?}") };
        assert!(source.to_string().contains("install the package nftables"), "{source}");
    }

    #[tokio::test]
    async fn an_nft_that_fails_at_everything_means_that_there_is_no_firewall() {
        let firewall = NftFirewall::with_program("false");
        let error = firewall.read().await.unwrap_err();
        assert!(matches!(error, NetError::Unavailable { .. }), "{error:?}");
    }
}
