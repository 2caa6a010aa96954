//! Fakes with real state, and the test suites for all implementations.
//!
//! Call the suites from a test. They panic at the first failed assertion.

mod conformance;
mod firewall;
mod lan;
mod mesh;
#[cfg(feature = "dns")]
mod upstream;

#[cfg(feature = "dns")]
#[doc(hidden)]
pub mod fuzzing;

pub use conformance::{MeshTampering, firewall as firewall_suite, mesh as mesh_suite};
pub use firewall::FakeFirewall;
#[doc(hidden)]
pub use lan::FakeLan;
pub use mesh::FakeMesh;
#[cfg(feature = "dns")]
pub use upstream::{Asked, FakeUpstream, Manners, Says};
