//! Runs stories that do not disturb each other side by side on one swarm. Each has names and subnets of its own, and leaves the
//! nodes as they are.
//!
//! Each story is also a test of its own, which the suite skips: `make story NAME=<its name>` runs it alone.

use std::thread;

use e2e::Lab;

use crate::clients::{bad_input, commands, engine_api};
use crate::networks::published_ports::{self, host_mode, mesh};
use crate::networks::{addresses, encryption, load_balancing, names, overlay_basics};
use crate::services::{everyday, jobs, placement, reach, registry, secrets, tasks, text, volumes};
use crate::stacks::data::{checkouts, copies, host_paths, volumes as stack_volumes};
use crate::stacks::git::{commits, data as git_data, sops, untrusted};
use crate::stacks::images::{names as compose_names, versions};
use crate::stacks::{
    commands as stack_commands, deploys, docker_client, failures, images, machines, mistakes, one_node,
    one_offs, order, outdated, turns,
};

type Story = (&'static str, fn(&Lab));

/// Defines a module with the test `together`, and an ignored test for each story.
macro_rules! group {
    ($group:ident in $lab:expr; $($module:ident::$story:ident,)+) => {
        mod $group {
            use super::*;

            const LAB: fn(&str) -> Lab = $lab;

            #[test]
            fn together() {
                run(&LAB(stringify!($group)), &[$((stringify!($story), $module::$story)),+]);
            }

            $(
                #[test]
                #[ignore = "runs in `together`"]
                fn $story() {
                    $module::$story(&LAB(stringify!($story)));
                }
            )+
        }
    };
}

/// Runs all stories to their end, and names those that have failed.
fn run(lab: &Lab, stories: &[Story]) {
    let failed: Vec<&str> = thread::scope(|scope| {
        let start = |&(name, story): &Story| {
            let thread = thread::Builder::new().name(name.to_owned());
            (name, thread.spawn_scoped(scope, move || story(lab)).unwrap())
        };
        let running: Vec<_> = stories.iter().map(start).collect();
        running.into_iter().filter_map(|(name, story)| story.join().is_err().then_some(name)).collect()
    });
    assert!(failed.is_empty(), "these have failed: {failed:?}");
}

group! {
    on_one_host in |name| Lab::swarm(name, 1, 0);
    bad_input::a_missing_image_is_named_in_the_tasks_error,
    bad_input::tasks_wait_until_their_network_has_a_free_address,
    commands::completions_exist_for_bash_zsh_and_fish,
    commands::objects_are_found_by_name_id_or_unique_prefix,
    commands::tables_have_dockers_columns,
    engine_api::wrong_requests_get_dockers_codes_and_name_the_cause,
    placement::a_task_that_exits_is_replaced_in_its_slot_after_the_restart_delay,
    placement::force_replaces_tasks_one_by_one,
    registry::all_tasks_run_the_version_that_the_tag_had_when_the_image_was_set,
    registry::plain_http_is_used_only_for_insecure_registries,
    tasks::a_task_has_dockers_defaults,
    tasks::a_task_has_the_options_of_its_service,
    tasks::a_task_over_its_memory_limit_is_killed_and_reports_it,
    tasks::images_can_be_pulled_by_digest_and_loaded_from_an_archive,
    tasks::stopping_uses_the_signal_and_the_grace_period,
    tasks::waiting_ends_with_a_task_that_runs_once,
}

group! {
    with_published_ports in |name| published_ports::lab(name, 1, 2, "");
    mesh::every_address_of_every_node_leads_to_the_task_which_sees_the_client,
    mesh::a_task_is_the_client_of_its_own_port,
    mesh::one_source_port_is_used_towards_all_nodes_and_again,
    mesh::a_program_of_one_address_family_is_reached_in_the_other,
    mesh::ports_are_added_moved_and_removed_without_a_new_task,
    mesh::a_port_is_restricted_to_addresses_and_clients,
    mesh::a_program_of_the_host_keeps_its_port,
    mesh::tasks_do_not_reach_each_other_over_the_mesh,
    mesh::a_trace_follows_a_published_port,
    mesh::a_program_listens_on_the_address_of_its_host_name,
    mesh::a_task_without_ipv6_refuses_its_clients_at_once,
    host_mode::a_port_leads_to_the_task_of_the_node,
    host_mode::services_share_a_port_on_different_nodes_or_addresses,
    host_mode::a_task_is_rejected_if_a_program_has_its_port,
}

group! {
    on_two_hosts in |name| Lab::swarm(name, 1, 1);
    addresses::a_network_uses_the_settings_of_its_config_only_network,
    addresses::a_service_of_one_replica_gets_the_addresses_that_it_requests,
    addresses::tasks_in_all_subnets_of_a_network_reach_each_other,
    addresses::tasks_on_two_hosts_reach_each_other_by_ipv4_and_ipv6,
    encryption::tasks_of_encrypted_networks_run_or_report_what_the_kernel_lacks,
    load_balancing::virtual_addresses_of_both_families_lead_to_all_current_tasks,
    names::dns_options_of_a_service_apply_to_its_tasks,
    names::tasks_resolve_all_names_of_each_other_across_hosts,
    names::the_name_of_a_dnsrr_service_resolves_to_its_tasks,
    overlay_basics::addresses_of_removed_tasks_are_reused,
    overlay_basics::network_inspect_has_dockers_format,
    overlay_basics::tasks_reach_the_outside_except_on_an_internal_network,
    tasks::a_task_waits_if_no_node_has_the_reserved_memory,
}

group! {
    with_secrets_volumes_and_jobs in |name| Lab::swarm(name, 2, 1);
    everyday::lists_are_filtered_by_beginnings_or_whole_names,
    everyday::tasks_and_nodes_are_filtered,
    everyday::an_update_exchanges_the_networks_of_a_service,
    everyday::a_task_has_the_network_of_its_node_or_none,
    everyday::devices_need_the_consent_of_the_swarm,
    jobs::a_job_runs_as_often_as_asked,
    jobs::a_failed_job_ends_the_command_with_its_exit_code,
    jobs::a_job_runs_on_its_schedule,
    jobs::a_failed_update_goes_back_or_pauses_and_the_command_fails,
    jobs::tasks_are_spread_again_on_request,
    reach::commands_reach_a_task_through_any_manager,
    reach::logs_have_details_and_reach_a_syslog_server,
    secrets::a_secret_is_a_file_or_a_variable_and_on_no_disk,
    secrets::a_line_break_at_the_end_of_a_secret_gets_a_hint,
    secrets::services_follow_a_new_version_and_roll_back_with_it,
    secrets::a_version_that_breaks_a_service_fails_the_command,
    secrets::secrets_that_change_together_go_back_together,
    secrets::a_stack_gets_the_new_content_of_its_files,
    secrets::wrong_secrets_are_refused,
    docker_client::a_short_name_means_the_own_stack,
    docker_client::swarmctl_shows_the_services_tasks_and_logs_of_a_stack,
    text::a_label_forges_no_lines,
    text::a_long_line_has_one_prefix,
    volumes::each_replica_finds_its_volume_again,
    volumes::other_options_for_a_volume_are_refused,
    volumes::a_task_goes_to_the_node_that_has_its_path,
}

group! {
    with_stack_data_and_commands in |name| Lab::swarm_with_own_folders(name, 1, 1);
    compose_names::a_task_listens_on_its_own_name_and_others_find_it_by_compose_s_names,
    copies::a_copied_folder_is_updated_file_by_file,
    copies::what_a_task_writes_to_a_file_outlives_a_change_of_its_mounts,
    copies::a_folder_moves_with_its_data_and_no_rollback_takes_it_back,
    host_paths::host_paths_hold_the_services_that_share_them,
    host_paths::a_tool_writes_into_a_project_that_is_used_in_place,
    host_paths::folders_in_place_are_those_of_the_project_itself,
    one_offs::a_command_runs_beside_its_service_and_leaves_nothing,
    one_offs::root_and_a_token_run_a_service_whose_profile_is_off,
    stack_commands::a_project_is_operated_from_its_folder,
    stack_volumes::a_deploy_makes_no_second_writer_beside_a_container_and_misses_no_volume,
    versions::a_service_gets_a_new_version_by_its_pull_policy_and_never_misses_one_silently,
    versions::a_moved_tag_reaches_data_only_after_a_pull,
}

group! {
    with_stacks in |name| Lab::swarm(name, 1, 2);
    deploys::variables_come_from_the_env_file_and_the_shell,
    deploys::the_same_project_changes_nothing,
    deploys::a_deploy_keeps_the_replicas_of_a_concurrent_scale,
    deploys::a_printed_project_is_deployed_also_right_after_its_removal,
    deploys::a_rollback_covers_secrets_configs_and_new_services,
    deploys::names_that_only_compose_allows_still_work,
    deploys::only_prune_removes_what_has_left_the_project,
    deploys::a_stack_of_dockers_client_is_taken_over_without_a_restart,
    failures::a_failed_deploy_says_why_and_what_became_of_the_others,
    failures::an_atomic_deploy_takes_the_whole_stack_back,
    failures::a_refused_project_names_its_line_and_changes_nothing,
    images::a_deploy_builds_an_image_when_its_files_have_changed,
    machines::services_that_share_a_volume_stay_with_their_data,
    machines::a_volume_from_before_the_stack_is_found,
    machines::files_travel_and_a_written_folder_is_never_overwritten,
    machines::settings_for_one_machine_mean_what_they_mean_in_compose,
    machines::one_port_leads_to_another_service_on_each_address,
    order::services_start_in_order_and_a_migration_runs_once_for_each_revision,
}

group! {
    with_projects_for_one_machine in |name| Lab::swarm(name, 1, 2);
    checkouts::a_fresh_clone_takes_away_only_what_git_has_deleted,
    checkouts::overwrite_keeps_the_projects_version_of_a_file_that_a_task_has_written,
    one_node::a_hook_that_fails_is_named,
    one_node::services_on_the_network_of_the_host_reach_each_other_until_the_stack_is_spread,
    one_node::traefik_with_its_docker_provider_finds_all_sites,
    turns::a_deploy_that_cannot_work_changes_nothing,
    turns::a_migration_that_hangs_ends_by_a_time_limit_or_by_force,
    turns::deploys_wait_for_a_migration_and_the_newest_wins,
}

group! {
    with_mistaken_projects in |name| Lab::swarm(name, 1, 0);
    mistakes::a_job_that_hangs_through_its_next_times_is_a_problem,
    mistakes::a_project_does_not_take_over_another_one_whose_folder_has_the_same_name,
    mistakes::an_image_with_a_build_is_pulled_first_and_a_build_stays_in_its_stack,
    mistakes::errors_name_the_command_or_flag_that_helps,
}

group! {
    with_followed_stacks in |name| Lab::swarm(name, 1, 0);
    commits::each_commit_that_changes_the_stack_is_one_deploy,
    commits::a_commit_deploys_only_the_stacks_that_it_changes,
    commits::a_bad_commit_is_rolled_back_tried_once_and_a_problem_until_a_good_one,
    commits::a_change_by_hand_holds_the_commits_back_until_a_sync,
    commits::a_stack_restarts_and_rolls_back_without_its_server,
    commits::a_wrong_setting_is_named_and_changes_nothing,
    commits::a_forge_that_refuses_a_status_fails_no_deploy,
    commits::a_commit_that_hangs_is_replaced_unless_it_migrates,
    git_data::a_takeover_changes_no_service_unless_it_is_forced,
    git_data::a_commit_that_exchanges_data_for_an_empty_volume_waits_for_a_sync,
    git_data::a_file_that_a_task_has_changed_is_overwritten_only_on_request,
    git_data::a_newer_image_and_its_rollback_do_not_differ_from_git,
    outdated::a_moved_tag_is_listed_without_a_download_and_updated_on_request,
    outdated::a_newer_image_is_announced_once,
    outdated::an_automatic_update_waits_and_is_tried_once,
    outdated::an_automatic_update_is_not_repeated_after_a_rollback,
    sops::a_deploy_by_hand_decrypts_with_the_users_key,
    sops::a_source_decrypts_with_a_key_that_nothing_else_may_use,
    untrusted::a_repository_reads_nothing_outside_its_checkout,
    untrusted::a_repository_has_the_rights_of_one_stack,
    untrusted::no_command_of_a_repository_runs_on_a_manager,
}
