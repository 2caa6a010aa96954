//! Compares JACO's translation of Traefik's labels with the real Traefik.
//!
//! Both get the same compose file and the same requests, in front of the same backends. `rule`
//! decides which differences are faults. `docs/design/traefik-comparison.md` explains the design.
//!
//! `JACO_TEST_TRAEFIK` names the binary, unless `traefik` is on the `PATH`. Without one, the tests
//! are skipped. `JACO_TEST_SEEDS` selects a seed such as `17`, or a range such as `0..2000`.

mod backends;
mod cases;
mod certificate;
mod client;
mod comparison;
mod generate;
mod ingress;
mod label_set;
mod rule;
mod seeds;
mod shrink;
mod traefik;
