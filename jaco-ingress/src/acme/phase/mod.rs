//! Decides the next action for the certificate of one domain.
//!
//! Input is the replicated row of the domain, its settings and the current facts. Output is the next row and one
//! action. The caller must replicate the row before it acts, so that another issuer can continue. This module reads no
//! clock and does no I/O.

mod backoff;
mod failure;
mod settings;
mod step;
#[cfg(test)]
mod tests;

pub use backoff::{RATE_LIMIT_DELAY, RETRY_DELAY, RETRY_DELAY_CAP, delay};
pub use failure::{IssuanceFailure, IssuanceFailureKind};
pub use settings::{IssuanceSettings, LETS_ENCRYPT, LETS_ENCRYPT_STAGING};
pub use step::{
    IssuanceAction, IssuanceFacts, IssuanceOutcome, IssuanceStep, start_over, step,
    step_with_extra_time,
};
