//! The promises of JACO on a real engine. Run by `cargo xtask test`; names on the command line select.
#![allow(clippy::unwrap_used, reason = "a panic is how a scenario fails")]

mod access;
mod backups;
mod bad_input;
mod causes;
mod changes;
mod closed_host;
mod corpus;
mod crash;
mod disks;
mod embedded;
mod faults;
mod files;
mod fleet;
mod harness;
mod hooks;
mod idle;
mod inside;
mod life;
mod lifecycle;
mod logs;
mod names;
mod restart;
mod restores;
mod rollouts;
mod scheduled_backups;
mod secrets;
mod self_upgrade;
mod shared_networks;
mod speed;
mod stacks;
mod stalls;
mod starts;
mod upkeep;

use std::process::ExitCode;

use fleet::{
    addresses, anywhere, builds, catching_up, certificates, client_load, clients, cron,
    daemon_restarts, data, deleted_images, doctor, draining, edge, hostile, image_stores, images,
    incarnations, instruments, issuers, jobs, joining, leadership, membership, minority,
    monitoring, months, networks, non_members, operators, ordinary, outages, own_certificates,
    own_proxies, ports, power, private_images, protocols, recovery, rejoining, route_options,
    secrecy, servers, sidecars, singleton, spread, tags, teams, updates, upgrades, volumes, week,
    wire, zero_downtime,
};
use jaco_e2e::{Bench, Fleet, Scenario, Scenarios};

macro_rules! scenarios {
    ($($module:ident::$name:ident),* $(,)?) => {
        &[$(Scenario { name: stringify!($name), run: $module::$name }),*]
    };
}

const MEASURED_ON_ONE: &[Scenario<Bench>] =
    scenarios![speed::ten_replicas_run_soon, idle::fifty_replicas_cost_nothing];

const MEASURED_ON_MANY: &[Scenario<Fleet>] = scenarios![
    instruments::the_instruments_work,
    spread::replicas_of_a_lost_host_run_elsewhere,
    zero_downtime::requests_avoid_a_host_that_is_cut_off,
    leadership::writes_go_on_when_the_leader_is_killed,
    data::the_shop_fails_over_with_its_cache,
    data::postgres_fails_over_under_load,
    // These saturate the CPU.
    data::the_example_stack_is_updated_under_load_without_a_failed_request,
    data::the_loss_of_the_leader_restarts_no_database,
];

const ONE_HOST: &[Scenario<Bench>] = scenarios![
    harness::the_rig_runs_containers,
    lifecycle::nothing_answers_before_init_but_status,
    lifecycle::a_stack_lives_and_dies_over_the_socket,
    lifecycle::a_stack_lives_and_dies_over_tls,
    rollouts::an_edit_rolls_one_by_one,
    rollouts::a_wrong_image_rolls_back_by_itself,
    rollouts::revisions_can_be_restored,
    hooks::hooks_run_once_for_each_start_and_stop,
    hooks::a_hook_that_fails_rolls_back_with_its_words,
    access::every_token_gets_the_right_answer,
    access::unknown_clients_are_refused,
    secrets::no_secret_is_on_disk_in_the_clear,
    names::names_and_addresses_are_as_under_compose,
    shared_networks::deployments_share_a_network_on_one_host,
    closed_host::containers_resolve_names_on_a_closed_host,
    life::a_project_lives_as_under_compose,
    starts::jobs_run_once_for_each_version_and_never_two_at_once,
    starts::a_service_comes_back_with_what_it_needs,
    inside::commands_run_with_their_bytes_terminals_and_exit_codes,
    inside::files_and_connections_go_through_the_daemon,
    embedded::a_program_with_a_node_serves_ports_and_routes,
    restart::restarts_and_upgrades_leave_containers_alone,
    restart::an_engine_that_comes_back_is_used_again,
    self_upgrade::a_node_upgrades_itself_or_stays_as_it_was,
    restores::a_cluster_continues_from_its_backup,
    faults::a_container_that_exits_is_given_up_after_three_times,
    faults::a_container_that_eats_memory_is_reported_as_such,
    faults::a_container_that_is_ill_is_told_and_left_alone,
    causes::what_does_not_run_says_why,
    changes::changes_are_waited_for_and_explained,
    upkeep::a_host_is_configured_and_leaves_as_the_manual_says,
    stalls::a_node_works_while_its_log_is_stalled,
    stalls::a_node_works_while_systemd_is_stalled,
    files::files_and_variables_mean_what_they_mean_to_compose,
    logs::logs_are_limited_if_their_driver_can_do_it,
    corpus::forty_manifests_run,
    bad_input::bad_manifests_are_refused_without_change,
    bad_input::a_daemon_that_cannot_start_says_why,
    bad_input::a_full_disk_is_survived,
    logs::the_lines_after_a_damaged_place_are_shown,
    names::a_half_closed_connection_to_a_service_name_waits_for_its_answer,
    disks::many_versions_do_not_fill_the_disk,
    backups::a_backup_is_complete_or_absent,
    scheduled_backups::a_schedule_writes_backups_and_says_why_it_cannot,
    crash::nothing_acknowledged_is_lost_when_killed,
];

const MANY_HOSTS: &[Scenario<Fleet>] = scenarios![
    // The longest ones begin first, so that all fleets end at about the same time.
    week::a_week_loses_nothing,
    data::a_push_puts_the_shop_online,
    data::a_repository_is_read_with_a_deploy_key,
    monitoring::twelve_incidents_are_reported_once_and_their_remedies_work,
    monitoring::ordinary_work_sends_no_alarm,
    monitoring::an_incident_and_everyday_work_need_only_a_browser,
    monitoring::a_team_hears_of_its_port_and_of_a_lost_quorum,
    monitoring::a_release_that_answers_errors_is_rolled_back,
    data::databases_are_moved_and_copied_under_load,
    data::a_harmful_update_is_undone_with_every_row,
    data::a_rejected_image_never_meets_its_data_again,
    data::postgres_starts_only_on_its_own_data,
    data::anonymous_volumes_outlast_their_replicas,
    data::the_shop_is_updated_on_schedule_without_a_failed_request,
    data::a_troubled_registry_causes_no_wrong_update,
    data::a_full_disk_prevents_an_update,
    data::two_servers_and_a_witness_survive_the_loss_of_any_one,
    data::the_example_with_wal_receivers_loses_no_transaction,
    data::planned_work_loses_no_write,
    data::a_frozen_daemon_leaves_no_second_writer,
    data::a_host_that_boots_alone_serves_its_site,
    data::guards_moves_and_backups_work_while_versions_are_mixed,
    data::the_example_stack_returns_from_a_bucket_after_the_loss_of_all_hosts,
    data::five_commands_bring_back_what_one_has_protected,
    data::a_drill_fails_unless_the_backup_is_of_use,
    data::backups_and_restores_survive_crashes_and_full_disks,
    data::five_previews_run_beside_production_and_expire,
    servers::getting_started_works_as_written,
    servers::the_manual_leads_from_a_bucket_to_new_servers,
    servers::three_commands_lead_from_fresh_servers_to_the_example_stack,
    servers::a_refused_or_interrupted_setup_continues,
    servers::hosts_with_firewalld_and_ufw_form_a_cluster,
    servers::droplets_without_docker_become_a_cluster_in_two_commands,
    servers::a_wrong_address_is_named_and_corrected_by_repeating_the_command,
    servers::commands_share_a_login_and_replace_a_dead_one,
    servers::hosts_on_public_addresses_behind_a_narrow_tunnel_form_a_cluster,
    servers::wildcards_wait_for_a_slow_name_server_behind_a_cname,
    servers::a_certificate_and_a_backup_pass_through_a_proxy,
    private_images::a_registry_that_only_the_engine_trusts_checks_a_login,
    own_proxies::own_proxies_labels_and_authentication_work_on_every_node,
    data::the_dump_recipes_work_both_ways,
    data::mistakes_cost_a_database_none_of_its_rows,
    data::a_full_node_empties_its_oldest_trash_and_nothing_else,
    monitoring::a_browser_visits_every_page_and_performs_every_action,
    monitoring::a_lost_node_causes_two_mails_and_an_alert,
    data::a_move_survives_a_fault_in_every_phase,
    data::a_failover_does_not_begin_on_a_useless_disk,
    data::a_database_leaves_a_disk_that_has_failed,
    data::the_host_of_the_example_stack_is_replaced,
    data::copies_stay_inside_their_volume_and_always_thaw,
    data::tasks_restore_and_repair_a_database_and_leave_nothing,
    image_stores::a_changed_line_costs_its_layer_and_reaches_a_released_node,
    image_stores::containerd_passes_on_indexes_and_runs_incomplete_images,
    zero_downtime::a_pushed_tag_that_has_moved_is_rolled_out_and_back,
    zero_downtime::updates_of_every_kind_fail_no_request_by_route_port_or_name,
    zero_downtime::jobs_end_runs_give_up_and_killed_processes_are_events,
    data::a_database_moves_from_compose_and_keeps_its_rows,
    rejoining::hosts_bring_their_containers_into_the_restored_cluster,
    certificates::a_certificate_is_renewed_while_it_serves,
    ordinary::ordinary_stacks_serve_what_they_serve_under_compose,
    sidecars::sidecars_follow_their_main_containers,
    upgrades::a_cluster_is_upgraded_and_goes_back_under_load,
    data::an_upgrade_keeps_every_container_on_its_storage,
    data::an_upgrade_keeps_the_repository_the_safety_point_and_the_floating_address,
    data::an_older_cluster_is_told_the_way_and_loses_nothing,
    builds::common_projects_are_built_and_run_on_three_hosts,
    images::an_image_is_sent_once_and_outlives_its_host,
    images::an_interrupted_push_of_single_layers_is_resumed,
    power::a_full_stop_of_live_restoring_engines_touches_nothing,
    draining::a_drain_loses_nothing,
    outages::after_a_power_failure_services_start_in_order,
    minority::one_of_three_goes_on_and_changes_nothing,
    recovery::what_is_damaged_by_hand_comes_back,
    draining::an_interrupted_drain_goes_on,
    data::relative_paths_keep_their_storage,
    data::volumes_are_found_and_guarded,
    data::data_is_accounted_for_when_hosts_come_and_go,
    singleton::a_singleton_never_runs_twice,
    deleted_images::a_rollout_survives_deleted_images_and_a_moved_tag,
    client_load::clients_are_sent_to_replicas_that_work,
    membership::members_come_and_go_without_a_trace,
    jobs::a_job_never_runs_beside_its_replacement,
    minority::one_of_two_goes_on_and_changes_nothing,
    networks::a_network_spans_hosts_and_ends_at_its_deployment,
    catching_up::a_node_that_was_away_for_long_holds_the_same_state,
    secrecy::a_secret_is_where_it_must_be_and_nowhere_else,
    tags::a_tag_that_moves_during_a_rollout_changes_no_replica,
    teams::ten_thousand_replicas_and_a_hundred_readers_stall_nobody_else,
    teams::port_53_is_published_beside_the_dns_responders,
    teams::commands_show_nothing_of_other_teams_and_no_control_characters,
    teams::a_full_data_disk_is_reported_and_no_container_can_fill_it,
    cron::a_scheduled_run_starts_once_though_the_leader_dies_within_its_second,
    updates::a_stop_first_update_keeps_its_floor,
    images::a_project_with_a_dockerfile_needs_one_command,
    images::a_build_ends_the_wait_for_its_image,
    power::a_full_stop_keeps_containers_and_state,
    private_images::a_private_image_is_pulled_by_every_node_that_needs_it,
    protocols::every_protocol_goes_through_every_node,
    certificates::a_ca_that_is_no_good_is_told_and_waited_for,
    months::a_cluster_that_was_off_for_months_comes_back_and_follows_a_host,
    issuers::every_phase_survives_its_leader,
    networks::networks_of_one_deployment_are_apart,
    draining::a_drain_that_cannot_be_says_why,
    networks::damaged_rules_are_restored_at_once,
    updates::a_rolling_update_fails_no_request,
    doctor::the_doctor_names_what_is_broken_and_repairs_it,
    edge::a_floating_address_outlives_its_holder,
    edge::a_floating_address_is_handed_over_before_planned_work,
    edge::a_floating_address_is_served_without_a_quorum,
    edge::a_floating_address_works_with_ipv6,
    edge::clients_are_led_away_from_a_broken_mesh,
    edge::a_script_moves_the_floating_address_of_a_provider,
    edge::dns_records_follow_a_lost_and_a_returning_node,
    edge::a_load_balancer_loses_no_request_to_planned_work,
    backups::any_node_gives_a_backup_and_a_survivor_too,
    updates::a_version_that_does_not_work_takes_nothing_away,
    incarnations::a_restored_cluster_runs_beside_the_former_one_and_replaces_it,
    daemon_restarts::a_restart_cuts_no_request,
    anywhere::any_node_serves_every_command,
    recovery::names_of_a_lost_host_are_forgotten_and_come_back,
    certificates::a_domain_comes_to_its_certificate,
    issuers::an_order_survives_its_leaders,
    client_load::an_update_is_not_noticed_by_clients,
    client_load::a_program_that_ends_at_once_cuts_nobody_off,
    operators::operators_find_what_has_gone,
    recovery::a_host_that_cannot_isolate_runs_nothing,
    wire::nothing_between_hosts_is_readable,
    ports::tcp_and_udp_go_through_every_node,
    membership::a_dead_host_is_removed_by_force,
    recovery::a_deleted_deployment_leaves_no_trace_on_any_host,
    spread::replicas_of_a_dead_engine_run_elsewhere,
    clients::every_node_serves_every_route_and_port,
    networks::a_service_has_one_address_that_leads_to_healthy_replicas,
    hostile::hostile_clients_cost_the_others_nothing,
    months::a_copied_host_is_refused_and_a_lonely_one_says_what_it_knows,
    volumes::a_volume_that_comes_back_has_its_data,
    addresses::a_replica_without_a_block_waits_for_another_pool,
    addresses::each_host_has_its_block_until_all_have_let_go,
    recovery::a_taken_port_53_is_told_and_waited_for,
    route_options::options_of_a_route_hold,
    own_certificates::ports_and_certificates_of_ones_own,
    certificates::wildcards_and_closed_ports_are_proved_otherwise,
    certificates::a_ca_that_has_had_enough_or_talks_nonsense_is_left_alone,
    non_members::only_members_reach_the_inner_ports,
    joining::a_token_opens_the_door_once,
];

fn main() -> ExitCode {
    jaco_e2e::main(&Scenarios {
        measured_on_one: MEASURED_ON_ONE,
        measured_on_many: MEASURED_ON_MANY,
        one_host: ONE_HOST,
        many_hosts: MANY_HOSTS,
    })
}
