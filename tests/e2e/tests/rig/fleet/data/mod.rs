//! Tests that no ordinary command loses, swaps or shares data.
//!
//! Forming a cluster takes longer than most of these tests, so a scenario consists of several *checks*. Each check has its
//! own deployment, and a failed check does not stop the others.

mod anonymous;
mod applications;
mod backup_faults;
mod banks;
mod checks;
mod disaster;
mod dumps;
mod failover;
mod false_starts;
mod files;
mod hazards;
mod hosts;
mod image_updates;
mod journey;
mod manual;
mod mistakes;
mod mixed_versions;
mod move_faults;
mod nested;
mod paths;
mod placement;
mod planned_work;
mod postgres;
mod previews;
mod project;
mod protection;
mod repos;
mod rolling_upgrade;
mod tasks;
mod testbed;
mod transfers;
mod trash;
mod unfit_targets;
mod updates;
mod upgrade;
mod vanished;
mod witness;
mod writers;

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::ApplicationImage;

pub(crate) use anonymous::anonymous_volumes_outlast_their_replicas;
pub(crate) use applications::{
    the_example_with_wal_receivers_loses_no_transaction, the_shop_fails_over_with_its_cache,
};
pub(crate) use backup_faults::backups_and_restores_survive_crashes_and_full_disks;
pub(crate) use banks::databases_are_moved_and_copied_under_load;
use checks::{checks, run_concurrently, run_in_order};
pub(crate) use disaster::{
    Minio, the_example_stack_returns_from_a_bucket_after_the_loss_of_all_hosts,
};
pub(crate) use dumps::the_dump_recipes_work_both_ways;
pub(crate) use failover::postgres_fails_over_under_load;
pub(super) use failover::{boot, pull_plug};
pub(crate) use false_starts::postgres_starts_only_on_its_own_data;
pub(crate) use image_updates::{
    a_full_disk_prevents_an_update, a_harmful_update_is_undone_with_every_row,
    a_rejected_image_never_meets_its_data_again, a_troubled_registry_causes_no_wrong_update,
    the_shop_is_updated_on_schedule_without_a_failed_request,
};
pub(crate) use journey::a_database_moves_from_compose_and_keeps_its_rows;
pub(crate) use mixed_versions::guards_moves_and_backups_work_while_versions_are_mixed;
pub(crate) use move_faults::a_move_survives_a_fault_in_every_phase;
pub(crate) use planned_work::{
    a_frozen_daemon_leaves_no_second_writer, a_host_that_boots_alone_serves_its_site,
    planned_work_loses_no_write, the_loss_of_the_leader_restarts_no_database,
};
pub(crate) use previews::five_previews_run_beside_production_and_expire;
pub(crate) use protection::{
    a_drill_fails_unless_the_backup_is_of_use, five_commands_bring_back_what_one_has_protected,
};
pub(crate) use repos::{a_push_puts_the_shop_online, a_repository_is_read_with_a_deploy_key};
pub(crate) use rolling_upgrade::{
    an_older_cluster_is_told_the_way_and_loses_nothing,
    an_upgrade_keeps_the_repository_the_safety_point_and_the_floating_address,
};
pub(crate) use tasks::tasks_restore_and_repair_a_database_and_leave_nothing;
use testbed::Testbed;
pub(crate) use transfers::{
    copies_stay_inside_their_volume_and_always_thaw, the_host_of_the_example_stack_is_replaced,
};
pub(crate) use trash::a_full_node_empties_its_oldest_trash_and_nothing_else;
pub(crate) use unfit_targets::{
    a_database_leaves_a_disk_that_has_failed, a_failover_does_not_begin_on_a_useless_disk,
};
pub(crate) use updates::the_example_stack_is_updated_under_load_without_a_failed_request;
pub(crate) use upgrade::an_upgrade_keeps_every_container_on_its_storage;
pub(crate) use witness::two_servers_and_a_witness_survive_the_loss_of_any_one;

pub(crate) fn relative_paths_keep_their_storage(fleet: &mut Fleet) -> Outcome {
    run_concurrently(
        &Testbed::form(fleet)?,
        checks![
            paths::a_database_keeps_its_directory_when_a_laptop_applies,
            paths::a_missing_directory_is_created_on_the_node_and_kept,
            paths::a_volume_is_kept_when_its_directory_appears,
            paths::a_large_directory_is_reported_as_too_large,
            paths::a_relative_device_is_sent_like_a_directory,
            nested::nested_paths_are_one_storage_on_the_first_engine,
            nested::nested_paths_are_one_storage_on_the_last_engine,
            nested::nested_paths_are_one_storage_when_applied_on_a_node,
            files::a_file_from_a_laptop_keeps_its_writes,
            files::a_file_from_a_node_keeps_its_writes,
            files::a_directory_follows_the_client_until_it_is_written,
        ],
    )
}

pub(crate) fn mistakes_cost_a_database_none_of_its_rows(fleet: &mut Fleet) -> Outcome {
    fleet.cluster().rig().load_applications(&[ApplicationImage::Postgres])?;
    let mut testbed = Testbed::form(fleet)?;
    run_concurrently(
        &testbed,
        checks![
            mistakes::a_deleted_database_comes_back_whole,
            mistakes::the_rule_of_a_database_outlasts_its_neighbour_a_rollback_and_a_deletion,
            mistakes::a_cancelled_backup_leaves_no_command_running,
            mistakes::a_new_database_leaves_the_backups_of_its_namesake_alone,
            mistakes::another_project_in_a_directory_of_the_same_name_keeps_its_data,
        ],
    )?;
    run_in_order(&mut testbed, checks![mistakes::a_host_that_was_lost_and_removed_keeps_its_rows])
}

pub(crate) fn volumes_are_found_and_guarded(fleet: &mut Fleet) -> Outcome {
    run_concurrently(
        &Testbed::form(fleet)?,
        checks![
            hazards::an_automatic_rollback_keeps_a_service_that_converted_its_data,
            writers::writers_of_a_volume_never_overlap,
            writers::writers_of_a_directory_never_overlap,
            hazards::changed_driver_options_take_effect,
            hazards::a_second_deployment_cannot_write_to_the_same_volume,
            hazards::a_directory_of_the_same_name_does_not_replace_a_project,
            placement::a_new_volume_follows_the_placement,
            placement::services_go_to_their_external_volumes,
            placement::services_go_to_their_named_volumes,
            placement::a_service_goes_to_the_volume_that_compose_left,
            placement::a_service_follows_an_adopted_volume,
            vanished::a_replica_waits_for_its_vanished_volume,
            vanished::a_replica_waits_for_its_vanished_directory,
        ],
    )
}

pub(crate) fn data_is_accounted_for_when_hosts_come_and_go(fleet: &mut Fleet) -> Outcome {
    run_in_order(
        &mut Testbed::form(fleet)?,
        checks![
            hosts::a_restored_cluster_finds_newer_volumes,
            hosts::a_blocked_drain_names_every_volume,
            hosts::a_forced_removal_names_every_volume_and_replicas_report_the_loss,
            hosts::a_node_with_data_of_a_stopped_deployment_is_not_removed,
        ],
    )
}
