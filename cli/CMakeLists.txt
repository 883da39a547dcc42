skep_omit_unwind_tables()

add_subdirectory(load)
add_subdirectory(image)
add_subdirectory(exercise/probe)

skep_library(skep_client
  SOURCES
    client/client.c
    client/client_builder.c
    client/client_gateway.c
    client/client_link.c
    client/client_load.c
    client/client_request.c
    client/client_stream.c
    client/fanout.c
    client/gateway.c
    client/gateway_failure.c
    client/health.c
    client/https.c
    client/known_gateways.c
    client/message_hub.c
    client/port_forward.c
  LINK agent_runners_channel scheduler_backup skep_net skep_proto skep_pki skep_config skep_common PkgConfig::libuv PkgConfig::jansson)

file(GLOB programs CONFIGURE_DEPENDS */programs/*.py */programs/*.sh)
add_custom_command(OUTPUT programs.c
  COMMAND ${CMAKE_COMMAND} -D FOLDER=${CMAKE_CURRENT_SOURCE_DIR} -D OUT=programs.c -P ${CMAKE_CURRENT_SOURCE_DIR}/common/programs.cmake
  DEPENDS ${programs} common/programs.cmake VERBATIM)

# Everything but main, so that tests can read the command table.
skep_library(skep_cli
  SOURCES
    builder_main.c
    completion.c
    help.c
    manual.c
    parse.c
    python_app.c
    spellings.c
    syntax.c
    syntax_fields.c
    syntax_rows.c
    build/base_image.c
    build/debian_step.c
    build/dockerfile.c
    build/driver.c
    build/function_build.c
    build/manifest_steps.c
    build/step_files.c
    build/step_images.c
    build/step_layer.c
    build/step_lock.c
    build/step_sandbox.c
    commands/login_gateway.c
    commands/restore_advice.c
    commands/verb_access.c
    commands/verb_app.c
    commands/verb_audit.c
    commands/verb_backup.c
    commands/verb_backup_schedule.c
    commands/verb_bench.c
    commands/verb_ca.c
    commands/verb_ca_token.c
    commands/verb_ca_unpack.c
    commands/verb_call.c
    commands/verb_cancel.c
    commands/verb_cluster.c
    commands/verb_context.c
    commands/verb_dashboard.c
    commands/verb_deploy.c
    commands/verb_domain.c
    commands/verb_drain.c
    commands/verb_evidence.c
    commands/verb_exercise.c
    commands/verb_function.c
    commands/verb_host_check.c
    commands/verb_host_init.c
    commands/verb_host_join.c
    commands/verb_host_leave.c
    commands/verb_image.c
    commands/verb_init.c
    commands/verb_invite.c
    commands/verb_invocation.c
    commands/verb_isolation.c
    commands/verb_key.c
    commands/verb_login.c
    commands/verb_logs.c
    commands/verb_metrics.c
    commands/verb_node.c
    commands/verb_pool.c
    commands/verb_recover.c
    commands/verb_release.c
    commands/verb_restore.c
    commands/verb_result.c
    commands/verb_retention.c
    commands/verb_run.c
    commands/verb_sandbox_url.c
    commands/verb_secret.c
    commands/verb_snapshot.c
    commands/verb_spawn.c
    commands/verb_sso.c
    commands/verb_stats.c
    commands/verb_setting.c
    commands/verb_why.c
    commands/verb_token.c
    commands/verb_webhook.c
    commands/verb_usage.c
    common/api_token.c
    common/backup_feed.c
    common/backup_file.c
    common/backup_source.c
    common/builder_disk.c
    common/builder_files.c
    common/builder_preamble.c
    common/cells.c
    common/child.c
    common/cloud_init.c
    common/cluster_context.c
    common/gateway_settings.c
    common/input.c
    common/invitation.c
    common/invocation_ids.c
    common/large_files.c
    common/large_payload.c
    common/leader_link.c
    common/lines.c
    common/login_redirect.c
    common/login_wait.c
    common/outcomes.c
    common/output.c
    common/payload_lines.c
    common/progress.c
    common/renewal.c
    common/usable_nodes.c
    common/secret_text.c
    common/id_lookup.c
    common/listing.c
    common/session.c
    common/single_points.c
    common/standard_output.c
    common/target_architecture.c
    common/text_file.c
    common/trace_option.c
    common/web_file.c
    common/webhook_files.c
    common/workspace_roots.c
    deploy/application.c
    deploy/build_context.c
    deploy/chunk_upload.c
    deploy/code_split.c
    deploy/deploy_plan.c
    deploy/deploy_settings.c
    deploy/deploy_sizes.c
    deploy/deploy_warnings.c
    deploy/deployment.c
    deploy/deployment_set.c
    deploy/image_notes.c
    deploy/project_path.c
    deploy/volume_notes.c
    deploy/image_upload.c
    deploy/layer_upload.c
    deploy/native_code.c
    deploy/remote_deploy.c
    deploy/reservation.c
    deploy/printed.c
    deploy/release_plan.c
    deploy/release_wait.c
    deploy/source_stamp.c
    deploy/space_check.c
    deploy/start_report.c
    deploy/start_wait.c
    deploy/step_outcomes.c
    dev/dev.c
    dev/dev_config.c
    dev/dev_context.c
    dev/dev_folder.c
    dev/dev_pool.c
    dev/dev_process.c
    dev/dev_sudo.c
    dev/dev_supervisor.c
    dev/dev_users.c
    dev/dev_volumes.c
    dev/dev_walls.c
    dev/dev_web.c
    dev/function_url.c
    dev/run_cluster.c
    dev/run_preview.c
    evidence/bundle.c
    evidence/bundle_index.c
    evidence/checksums.c
    evidence/controls.c
    exercise/aims.c
    exercise/checks.c
    exercise/conductor.c
    exercise/evidence.c
    exercise/exercise_checks.c
    exercise/exercise_file.c
    exercise/exercise_source.c
    exercise/exercise_steps.c
    exercise/exercise_value.c
    exercise/findings.c
    exercise/hosts.c
    exercise/inventory.c
    exercise/lease.c
    exercise/measure.c
    exercise/observer.c
    exercise/orders.c
    exercise/probe.c
    exercise/procedure.c
    exercise/rehearsal.c
    exercise/report.c
    exercise/report_chart.c
    exercise/report_html.c
    exercise/report_json.c
    exercise/report_tables.c
    exercise/report_text.c
    exercise/retried.c
    exercise/samples.c
    exercise/sandboxes.c
    exercise/shadow.c
    exercise/shadow_keeper.c
    exercise/targets.c
    exercise/theft.c
    exercise/trial.c
    exercise/trial_plan.c
    exercise/trial_plan_print.c
    exercise/url_load.c
    exercise/urls.c
    exercise/user_functions.c
    exercise/user_traffic.c
    exercise/verdict.c
    exercise/view.c
    exercise/web_load.c
    exercise/workload.c
    host/asker.c
    host/host.c
    host/host_address.c
    host/host_config.c
    host/host_join.c
    host/host_trial.c
    host/membership.c
    host/recovery_file.c
    packages/base_pull.c
    packages/blob_cache.c
    packages/build.c
    packages/conda.c
    packages/conda_channels.c
    packages/debian.c
    packages/ecosystems.c
    packages/file_layers.c
    packages/file_tree.c
    packages/git_logins.c
    packages/installer.c
    packages/installer_main.c
    packages/large_packages.c
    packages/layer_cache.c
    packages/layer_stack.c
    packages/lock_file.c
    packages/lock_names.c
    packages/model_lock.c
    packages/models.c
    packages/node_project.c
    packages/node_tree.c
    packages/npm.c
    packages/packages.c
    packages/parts.c
    packages/python.c
    packages/python_tools.c
    packages/python_version.c
    packages/registry.c
    packages/requirements.c
    packages/uv.c
    packages/weight_split.c
    packages/weight_upload.c
    ${CMAKE_CURRENT_BINARY_DIR}/programs.c
    pool/pool_runner.c
    pool/provider.c
    pool/provider_process.c
    cluster_file/changes.c
    cluster_file/cluster_file.c
    cluster_file/entries.c
    cluster_file/entry_checks.c
    cluster_file/file_hosts.c
    cluster_file/file_labels.c
    cluster_file/live_entries.c
    cluster_file/reservation_order.c
    cluster_file/verb_cluster_export.c
    cluster_file/verb_cluster_up.c
    remote/build_tools.c
    remote/cluster_view.c
    remote/exercise_timers.c
    remote/host_facts.c
    remote/host_setup.c
    remote/node_proof.c
    remote/package_set.c
    remote/remote_host.c
    remote/roll_mark.c
    remote/rolling.c
    remote/ssh.c
    remote/test_call.c
    remote/this_machine.c
    remote/up.c
    remote/up_address.c
    remote/up_names.c
    remote/up_plan.c
    remote/up_removal.c
    remote/up_restore.c
    remote/up_steps.c
    remote/up_storage.c
    remote/upgrade_hosts.c
    remote/upgrade_plan.c
    remote/upgrade_steps.c
    remote/verb_cluster_upgrade.c
    remote/verb_node_roll.c
    shell/builder_hold.c
    shell/forwarder.c
    shell/sandbox.c
    shell/sandbox_save.c
    shell/verb_sandbox_save.c
    shell/verb_shell.c
    support/cluster_report.c
    support/host_reports.c
    support/redaction.c
    support/support_files.c
    support/verb_support.c
    volume/verb_volume.c
    volume/verb_volume_check.c
    volume/volume_batch.c
    volume/volume_copy.c
    volume/volume_tool.c
    vuln/scan_archive.c
    vuln/scan_result.c
    vuln/scanner.c
    vuln/verb_vuln.c
  LINK skep_client skep_load skep_image skep_join skep_audit skep_backup scheduler_backup scheduler_core skep_net skep_proto skep_pki skep_seal skep_config skep_common PkgConfig::libuv PkgConfig::popt
    skep_digest skep_http_certificate skep_manifest_load skep_runner_protocol PkgConfig::jansson m)
# The commands wait for the cluster, and their loops over bytes are in other libraries. A source's option overrides the project's -O2.
if(CMAKE_BUILD_TYPE STREQUAL "Release")
  get_target_property(command_sources skep_cli SOURCES)
  set_property(SOURCE ${command_sources} APPEND PROPERTY COMPILE_OPTIONS -Os)
endif()

skep_program(skep SOURCES main.c LINK skep_cli skep_build_stamp)
add_dependencies(skep skep_probe skep_probe_web)
install(PROGRAMS remote/programs/build_tools.sh DESTINATION lib/skep RENAME build-tools)

# Man pages, and what shells complete its words by, come from the program's own tables of verbs and options.
include(GNUInstallDirs)
set(words ${CMAKE_CURRENT_BINARY_DIR}/words)
add_custom_command(OUTPUT ${words}/man1/skep.1 ${words}/skep ${words}/_skep ${words}/skep.fish
  COMMAND ${CMAKE_COMMAND} -E rm -rf ${words}
  COMMAND ${CMAKE_COMMAND} -E make_directory ${words}/man1
  COMMAND skep manual ${words}/man1
  COMMAND skep completion bash > ${words}/skep
  COMMAND skep completion zsh > ${words}/_skep
  COMMAND skep completion fish > ${words}/skep.fish
  DEPENDS skep VERBATIM)
add_custom_target(skep_words ALL DEPENDS ${words}/man1/skep.1)
install(DIRECTORY ${words}/man1 DESTINATION ${CMAKE_INSTALL_MANDIR})
install(FILES ${words}/skep DESTINATION share/bash-completion/completions)
install(FILES ${words}/_skep DESTINATION share/zsh/site-functions)
install(FILES ${words}/skep.fish DESTINATION share/fish/vendor_completions.d)
