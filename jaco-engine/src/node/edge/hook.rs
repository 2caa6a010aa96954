//! Runs the operator's script that moves a provider's floating IP.
//!
//! It is called as `script check ADDRESS` and `script assign ADDRESS NODE`. It runs in the
//! background, because the address must be renewed meanwhile.

use std::{net::IpAddr, path::Path, time::Duration};

use jaco_ingress::hook::{HookError, HookScript};
use jaco_model::model::NodeName;
use jaco_state::edge::claim::AddressClaim;
use tokio::{task::JoinSet, time::Instant};

use super::describe;

pub(super) const HOOK_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// An expired token must be noticed before a failover needs it.
const CHECK_INTERVAL: Duration = Duration::from_hours(1);

#[derive(Clone)]
pub(super) struct AddressHook(HookScript);

impl AddressHook {
    pub(super) fn new(program: &Path) -> Self {
        Self(HookScript::new(program, HOOK_TIMEOUT))
    }

    pub(super) async fn check(&self, address: IpAddr) -> Result<(), HookError> {
        self.0.run(&["check", &address.to_string()]).await
    }

    async fn assign(&self, address: IpAddr, node: &NodeName) -> Result<(), HookError> {
        tracing::info!(%address, "asking the provider to route the floating address to this node");
        self.0.run(&["assign", &address.to_string(), node.as_str()]).await
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum HookCall {
    Check,
    /// Carries out the assignment with this epoch.
    Assign(u64),
}

/// The calls of the script for one address.
pub(super) struct HookRuns {
    call: Option<HookCall>,
    running: JoinSet<Result<(), HookError>>,
    due_at: Instant,
    /// The epoch of the last assignment that the script has carried out.
    pub(super) assigned: Option<u64>,
    /// The reason why the last call has failed.
    pub(super) failure: Option<String>,
}

impl HookRuns {
    pub(super) fn new() -> Self {
        let running = JoinSet::new();
        Self { call: None, running, due_at: Instant::now(), assigned: None, failure: None }
    }

    /// Starts the call that a claim needs, and kills one that it no longer needs.
    pub(super) fn follow(
        &mut self,
        hook: &AddressHook,
        claim: AddressClaim,
        address: IpAddr,
        node: &NodeName,
    ) {
        let call = match claim {
            AddressClaim::Fresh(epoch) => Some(HookCall::Assign(epoch)),
            AddressClaim::Absent | AddressClaim::Outgoing => Some(HookCall::Check),
            // An outage of the provider's API must not take the address from its holder.
            _ => None,
        };
        if call != self.call {
            self.call = call;
            self.running = JoinSet::new();
            // A check that passes right after a failed move would bring the address back.
            if self.failure.is_none() {
                self.due_at = Instant::now();
            }
        }

        let Some(call) = call else { return };
        if self.running.is_empty() && Instant::now() >= self.due_at {
            let hook = hook.clone();
            let node = node.clone();
            self.running.spawn(async move {
                match call {
                    HookCall::Check => hook.check(address).await,
                    HookCall::Assign(_) => hook.assign(address, &node).await,
                }
            });
        }
    }

    /// Waits until a call has ended, and records its result.
    pub(super) async fn wait_for_end(&mut self) {
        let Some(Ok(result)) = self.running.join_next().await else {
            return std::future::pending().await;
        };

        self.failure = result.err().map(|error| describe(&error));
        if self.failure.is_some() {
            self.due_at = Instant::now() + RETRY_DELAY;
            return;
        }
        self.due_at = Instant::now() + CHECK_INTERVAL;
        if let Some(HookCall::Assign(epoch)) = self.call {
            self.assigned = Some(epoch);
        }
    }
}
