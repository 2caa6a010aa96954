//! Authorizes and validates a request and turns it into a command.
//!
//! In: the newest state, the identity of the caller and the request. Out: a `Command`, or an `ApiError` for the
//! caller. This module must not wait, read a clock or write. The command's `apply` decides what must be decided
//! atomically, such as revision numbers and conflicts with other changes.

mod apply;
mod attempts;
mod authenticate;
mod certificates;
mod decision;
mod deploy;
mod drill;
mod dumps;
mod effects;
mod file;
mod gate;
mod guards;
mod images;
mod method;
mod node;
mod paths;
mod permit;
mod port_probes;
mod reach;
pub(crate) mod repos;
mod revisions;
mod rollback_target;
mod sealing;
mod setting;
mod shared;
#[cfg(test)]
mod shared_network_tests;
mod tasks;
#[cfg(test)]
pub(crate) mod tests;
mod token;
mod traefik;
pub(crate) mod updates;
mod visible;
mod volumes;

pub(crate) use apply::RequestedManifest;
pub use apply::{AdmittedManifest, admit_manifest};
pub use attempts::Attempts;
pub use authenticate::{Peer, authenticate, bearer, member};
pub use certificates::{import_certificate, remove_certificate, renew_certificate};
pub(crate) use decision::{Admission, ApplyDecision, ApplyFacts, ImageFacts, MissingFacts};
pub use deploy::{delete, open_definition, restart, rollback, scale, set_stopped};
pub(crate) use drill::{DrillCopy, describe_drill};
pub use effects::describe_effects;
pub use file::{delete_file, set_file};
pub(crate) use gate::{list_exceptions, permit_command, permit_reapply};
pub(crate) use guards::warn_about_restored_routes;
pub use images::builds::names_one_build;
pub(crate) use images::builds::{NodeBuild, unpin};
pub(crate) use images::platforms::add_fallback_platforms;
pub(crate) use images::ports::{ImagePorts, RouteImage, TcpPorts, hide_unknown_ports};
pub(crate) use images::registries::permit_login;
pub use images::registries::{delete_login, set_login};
pub(crate) use images::tags::{TagMeaning, TagMeanings, TagUse, TaggedImage, image_names};
pub(crate) use images::{check_image_id, check_platform, permit_push};
pub use method::{Need, Rule, rule};
pub use node::{diagnose, label, make_available, obstacles, visible_obstacles};
pub use paths::PathsOfNodes;
pub(crate) use permit::permit_unlimited;
pub use permit::{permit_change, permit_role};
pub(crate) use port_probes::PortProbe;
pub(crate) use revisions::{open_proposed, require_review};
pub use rollback_target::revisions_with_images;
pub use setting::set;
pub(crate) use tasks::{TaskRequest, TaskSource};
pub use token::{TokenRequest, issue, revoke};
pub(crate) use traefik::{set_traefik_config, show_traefik_config, warn_about_outdated_routes};
pub use visible::{VisibleDeployments, permit_read};
pub(crate) use volumes::backup_choice::{
    BackupHistory, choose_default_backup, find_current_data, list_last_backed_up,
};
pub use volumes::commands::remove_volume;
pub(crate) use volumes::commands::{
    adopt_volumes, find_changeable, forget_volume, remove_volume_from,
};
pub(crate) use volumes::comparison::{ProposedRevision, Review, RevisionCause};
pub(crate) use volumes::databases::WriterChange;
pub use volumes::databases::{is_database_writer, starts_database};
pub use volumes::history::{list_started_writers, observe_data};
pub(crate) use volumes::owners::may_read_backup;
pub(crate) use volumes::restore::RestoreSelection;
pub(crate) use volumes::rollbacks::data_warnings;
pub(crate) use volumes::transfer_options::check_transfer_options;
pub(crate) use volumes::transfer_review::review_transfer;
pub(crate) use volumes::transfers::{
    NodeOption, PlannedTransfer, TransferPlanner, find_copied, permit_volumes, remove_copy,
};
pub(crate) use volumes::trash::{list_trash, permit_purge, purge_volume, require_lasting_trash};
pub use volumes::{
    ForeignContainer, FoundVolume, NodeInventory, VolumeCreator, VolumeQuery, pinned_host_paths,
};
pub(crate) use volumes::{Inventories, StorageFacts, list_archive};

pub use jaco_state::state::covers;
