//! Arguments that several commands share, and their completion.

pub(crate) mod access_key;
pub mod change;
pub mod complete;
pub(crate) mod detached_wait;
pub(crate) mod hazards;
pub mod images;
pub mod preview;
pub mod secret;
pub mod target;
pub mod time;
