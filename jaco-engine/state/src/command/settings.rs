//! Changes cluster-wide settings.

use std::collections::BTreeSet;

use jaco_model::{
    convert::InvalidMessage,
    error::ErrorCode,
    model::{
        AccessSettings, AuditKind, BackupSettings, EdgeSettings, InvalidSetting,
        MonitoringSettings, Settings, UpdateSettings,
    },
    pb,
};

use super::{Outcome, rejection::Rejection};
use crate::state::{State, Transaction, payload, row::Row};

/// Hint for a change of a pool that would exclude addresses in use.
const LARGER_POOL_HINT: &str = "choose a pool that contains the current pool";

/// Changes one cluster setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetSetting {
    /// Key, as in [`State::setting_entries`].
    pub key: String,
    /// New value.
    pub value: String,
}

impl SetSetting {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let key = self.key.as_str();
        let value = &self.value;
        let before = tx.view();
        let invalid =
            |e: InvalidSetting| Rejection::new(ErrorCode::ValidationFailed, e.to_string());
        let old = before.setting_entries().remove(key).unwrap_or_default();
        if BackupSettings::KEYS.contains(&key) {
            tx.put_backup_settings(before.backup_settings().with(key, value).map_err(invalid)?);
        } else if AccessSettings::KEYS.contains(&key) {
            tx.put_access_settings(before.access_settings().with(key, value).map_err(invalid)?);
        } else if MonitoringSettings::KEYS.contains(&key) {
            let new = before.monitoring().settings.with(key, value).map_err(invalid)?;
            tx.edit_monitoring().settings = new;
        } else if UpdateSettings::KEYS.contains(&key) {
            tx.put_update_settings(before.update_settings().with(key, value).map_err(invalid)?);
        } else if EdgeSettings::KEYS.contains(&key) {
            let new = before.edge().settings.with(key, value).map_err(invalid)?;
            refuse_pooled_address(before.settings(), &new)?;
            super::edge::change_settings(tx, key, new);
        } else {
            let new = before.settings().with(key, value).map_err(invalid)?;
            if new != **before.settings() {
                refuse_pooled_address(&new, &before.edge().settings)?;
                refuse_stranded(tx, &new)?;
                tx.put_settings(new);
            }
        }
        let new = tx.view().setting_entries().remove(key).unwrap_or_default();
        if new != old {
            let facts = payload([("key", self.key.clone()), ("old", old), ("new", new)]);
            tx.audit(AuditKind::SettingsChanged, facts);
        }
        Ok(Outcome::Done)
    }
}

/// Refuses a floating address in a pool of the cluster, because the firewall would drop its clients.
fn refuse_pooled_address(pools: &Settings, edge: &EdgeSettings) -> Result<(), Rejection> {
    let Some(address) = edge.floating_address else { return Ok(()) };
    let is_pooled = pools.mesh_pool.contains(address)
        || pools.service_pool.contains(address)
        || pools.address_pools.position_of(address.into()).is_some();
    if !is_pooled {
        return Ok(());
    }
    let message = format!("the floating address {address} must not be in a pool of the cluster");
    Err(Rejection::new(ErrorCode::ValidationFailed, message)
        .hint("`jaco cluster get` shows `address_pools`, `mesh_pool` and `service_pool`"))
}

/// Refuses a pool that excludes addresses in use: assigned addresses do not change.
fn refuse_stranded(tx: &Transaction<'_>, new: &Settings) -> Result<(), Rejection> {
    refuse_stranded_blocks(tx.view(), new)?;
    refuse_stranded_services(tx.view(), new)?;
    refuse_stranded_nodes(tx.view(), new)
}

fn refuse_stranded_blocks(view: &State, new: &Settings) -> Result<(), Rejection> {
    let outside = view.subnets().filter(|s| new.address_pools.position_of(s.prefix).is_none());
    let Some((blocks, deployments)) = count_by_owner(outside.map(|s| s.key.deployment.as_str()))
    else {
        return Ok(());
    };
    let message = format!(
        "the new pools exclude {blocks} subnets that are in use or quarantined; \
         they belong to {deployments}"
    );
    Err(Rejection::new(ErrorCode::ValidationFailed, message)
        .with("deployments", deployments)
        .hint("keep the pool and add another one, or change its subnet prefix length"))
}

fn refuse_stranded_services(view: &State, new: &Settings) -> Result<(), Rejection> {
    let pool = new.service_pool;
    let outside = view.virtual_addresses().filter(|row| !pool.contains(row.address));
    let Some((addresses, deployments)) =
        count_by_owner(outside.map(|row| row.key.deployment.as_str()))
    else {
        return Ok(());
    };
    let message = format!("{pool} excludes {addresses} service addresses in use by {deployments}");
    Err(Rejection::new(ErrorCode::ValidationFailed, message)
        .with("deployments", deployments)
        .hint(LARGER_POOL_HINT))
}

fn refuse_stranded_nodes(view: &State, new: &Settings) -> Result<(), Rejection> {
    let pool = new.mesh_pool;
    let strays = view.nodes().filter(|n| n.mesh_address.is_some_and(|a| !pool.contains(a)));
    let Some((_, nodes)) = count_by_owner(strays.map(|n| n.name.as_str())) else { return Ok(()) };
    let message = format!("{pool} excludes the mesh addresses of {nodes}");
    Err(Rejection::new(ErrorCode::ValidationFailed, message)
        .with("nodes", nodes)
        .hint(LARGER_POOL_HINT))
}

/// Returns the number of items and the names of their owners, or `None` if there are no items.
fn count_by_owner<'a>(owners: impl Iterator<Item = &'a str>) -> Option<(usize, String)> {
    let owners: Vec<_> = owners.collect();
    let names: BTreeSet<_> = owners.iter().copied().collect();
    let listed = names.into_iter().collect::<Vec<_>>().join(", ");
    (!owners.is_empty()).then_some((owners.len(), listed))
}

impl Row for SetSetting {
    type Message = pb::SetSetting;
    fn write(&self) -> pb::SetSetting {
        pb::SetSetting { key: self.key.clone(), value: self.value.clone() }
    }
    fn read(m: pb::SetSetting) -> Result<Self, InvalidMessage> {
        Ok(Self { key: m.key, value: m.value })
    }
}
