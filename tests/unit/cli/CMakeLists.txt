skep_test(cli_output_test
  SOURCES output_test.c ${CMAKE_SOURCE_DIR}/cli/common/output.c ${CMAKE_SOURCE_DIR}/cli/common/input.c
  LINK skep_config skep_message skep_common PkgConfig::jansson)

# It runs the program.
skep_test(cli_command_test SOURCES command_test.c LINK skep_config skep_message skep_common)
add_dependencies(cli_command_test skep)
target_compile_definitions(cli_command_test PRIVATE SKEP_PROGRAM="$<TARGET_FILE:skep>")

skep_test(cli_syntax_test SOURCES syntax_test.c LINK skep_cli)
target_compile_definitions(cli_syntax_test PRIVATE PROMISES_PAGE="${CMAKE_SOURCE_DIR}/docs/operate/security-promises.md")
skep_test(cli_upload_test SOURCES upload_test.c LINK skep_cli)
target_link_options(cli_upload_test PRIVATE LINKER:--wrap=client_ask)
skep_test(cli_paging_test SOURCES paging_test.c LINK skep_cli)
target_link_options(cli_paging_test PRIVATE
  LINKER:--wrap=client_ask,--wrap=client_close,--wrap=cli_connect,--wrap=cli_leader_find,--wrap=cli_forward)
skep_test(cli_start_wait_test SOURCES start_wait_test.c LINK skep_cli)
target_link_options(cli_start_wait_test PRIVATE
  LINKER:--wrap=client_ask,--wrap=client_pause,--wrap=clock_real,--wrap=builder_own
  LINKER:--wrap=cli_forward,--wrap=cli_connect)
skep_test(cli_image_upload_test SOURCES image_upload_test.c LINK skep_cli)
target_link_options(cli_image_upload_test PRIVATE
  LINKER:--wrap=client_ask,--wrap=chunk_upload_run,--wrap=uv_hrtime)
skep_test(cli_leader_link_test
  SOURCES leader_link_test.c ${CMAKE_SOURCE_DIR}/cli/common/leader_link.c ${CMAKE_SOURCE_DIR}/cli/common/output.c
  LINK skep_config skep_message skep_common PkgConfig::jansson PkgConfig::libuv)
skep_test(cli_cells_test SOURCES cells_test.c LINK skep_cli)
skep_test(cli_gateway_test SOURCES gateway_test.c LINK skep_cli)
skep_test(cli_invitation_test SOURCES invitation_test.c LINK skep_cli)
skep_test(cli_remote_test SOURCES remote_test.c LINK skep_cli)
skep_test(cli_user_files_test SOURCES user_files_test.c LINK skep_cli)
skep_test(cli_verdict_test SOURCES verdict_test.c LINK skep_cli)
skep_test(cli_evidence_test SOURCES evidence_test.c LINK skep_cli)
skep_test(cli_redaction_test
  SOURCES redaction_test.c ${CMAKE_SOURCE_DIR}/cli/support/redaction.c LINK skep_common)
skep_test(cli_cloud_init_test SOURCES cloud_init_test.c LINK skep_cli)
skep_test(cli_web_file_test
  SOURCES web_file_test.c ${CMAKE_SOURCE_DIR}/cli/common/web_file.c
  LINK skep_config skep_proto skep_common PkgConfig::jansson)
# docs/reference/cli.md is generated from the command table.
add_executable(cli_reference cli_reference.c)
target_link_libraries(cli_reference PRIVATE project_options project_warnings skep_cli)
add_test(NAME cli_reference_doc COMMAND ${SKEP_LIMIT_CPU} sh -c
  "\"$0\" | diff - \"$1\" || (echo \"stale; regenerate it: $0 > $1\" && false)"
  $<TARGET_FILE:cli_reference> ${PROJECT_SOURCE_DIR}/docs/reference/cli.md)
set_tests_properties(cli_reference_doc PROPERTIES TIMEOUT ${SKEP_HANG_TIMEOUT} LABELS unit)
# So is the Python package's table. It is in the repository, since pip installs without a C build.
add_executable(cli_python_table cli_python_table.c)
target_link_libraries(cli_python_table PRIVATE project_options project_warnings skep_cli)
add_test(NAME cli_python_table COMMAND ${SKEP_LIMIT_CPU} sh -c
  "\"$0\" | diff - \"$1\" || (echo \"stale; regenerate it: $0 > $1\" && false)"
  $<TARGET_FILE:cli_python_table> ${PROJECT_SOURCE_DIR}/clients/python/skep/_cli/command_table.py)
set_tests_properties(cli_python_table PROPERTIES TIMEOUT ${SKEP_HANG_TIMEOUT} LABELS unit)

skep_test(cli_dev_walls_test
  SOURCES dev_walls_test.c ${CMAKE_SOURCE_DIR}/cli/dev/dev_walls.c LINK skep_common)
skep_test(cli_lines_test SOURCES lines_test.c ${CMAKE_SOURCE_DIR}/cli/common/lines.c LINK skep_common)
skep_test(cli_client_test
  SOURCES client_test.c ${CMAKE_SOURCE_DIR}/tests/lib/test_pki.c
  LINK skep_client)
skep_test(cli_result_test
  SOURCES result_test.c ${CMAKE_SOURCE_DIR}/cli/common/lines.c ${CMAKE_SOURCE_DIR}/cli/common/output.c
    ${CMAKE_SOURCE_DIR}/cli/common/input.c ${CMAKE_SOURCE_DIR}/cli/common/progress.c ${CMAKE_SOURCE_DIR}/cli/commands/verb_result.c
    ${CMAKE_SOURCE_DIR}/cli/common/invocation_ids.c ${CMAKE_SOURCE_DIR}/cli/common/outcomes.c ${CMAKE_SOURCE_DIR}/cli/common/large_payload.c
    ${CMAKE_SOURCE_DIR}/cli/common/id_lookup.c ${CMAKE_SOURCE_DIR}/cli/client/client_request.c
  LINK skep_config skep_message skep_common PkgConfig::jansson PkgConfig::libuv)
# Every command pays for the libraries that are loaded with the program.
add_test(NAME cli_libraries COMMAND ${SKEP_LIMIT_CPU} sh -c
  "all=$(LD_TRACE_LOADED_OBJECTS=1 \"$0\") && echo \"$all\" | grep -q libc.so && ! echo \"$all\" | grep -E 'archive|xml|icu'" $<TARGET_FILE:skep>)
set_tests_properties(cli_libraries PROPERTIES TIMEOUT ${SKEP_HANG_TIMEOUT} LABELS unit)
skep_test(cli_health_test
  SOURCES health_test.c
  LINK skep_client)
# What bash, zsh and fish make of the scripts that complete its words.
foreach(shell bash zsh fish)
  add_test(NAME cli_completion_${shell} COMMAND ${SKEP_LIMIT_CPU} ${CMAKE_CURRENT_SOURCE_DIR}/completion.sh $<TARGET_FILE:skep> ${shell})
  set_tests_properties(cli_completion_${shell} PROPERTIES TIMEOUT ${SKEP_HANG_TIMEOUT} LABELS unit)
endforeach()
skep_test(cli_provider_test
  SOURCES provider_test.c ${CMAKE_SOURCE_DIR}/cli/pool/provider.c ${CMAKE_SOURCE_DIR}/cli/pool/provider_process.c
    ${CMAKE_SOURCE_DIR}/cli/common/child.c
  LINK skep_proto skep_common PkgConfig::jansson)
skep_test(cli_payload_test SOURCES payload_test.c LINK skep_cli)
skep_test(cli_printed_test SOURCES printed_test.c LINK skep_cli)
target_link_options(cli_printed_test PRIVATE
  LINKER:--wrap=cli_connect,--wrap=client_follow_logs,--wrap=client_close)
skep_test(cli_restore_test SOURCES restore_test.c LINK skep_cli backup_kit)
target_link_options(cli_restore_test PRIVATE LINKER:--wrap=clock_real,--wrap=backup_examine,--wrap=cli_connect,--wrap=cli_records,--wrap=cli_ask
  LINKER:--wrap=client_server,--wrap=client_address,--wrap=client_cluster,--wrap=client_close,--wrap=restore_advice_print)
skep_test(cli_step_images_test SOURCES step_images_test.c LINK skep_cli)
target_link_options(cli_step_images_test PRIVATE LINKER:--wrap=cli_records_query,--wrap=clock_real,--wrap=space_keep)
skep_test(cli_step_layer_test SOURCES step_layer_test.c LINK skep_cli)
skep_test(cli_builder_disk_test SOURCES builder_disk_test.c LINK skep_cli)
add_test(NAME cli_manifest_namespace_test COMMAND ${SKEP_LIMIT_CPU} ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/manifest_namespace_test.py)
add_test(NAME cli_local_peer_test COMMAND ${SKEP_LIMIT_CPU} ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/local_peer_test.py)
add_test(NAME cli_package_commands_test COMMAND ${SKEP_LIMIT_CPU} ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/package_commands_test.py)
set_tests_properties(cli_local_peer_test cli_manifest_namespace_test cli_package_commands_test PROPERTIES TIMEOUT ${SKEP_HANG_TIMEOUT} LABELS unit)
skep_test(cli_build_variable_test SOURCES build_variable_test.c LINK skep_cli)
add_test(NAME cli_package_sources_test COMMAND ${SKEP_LIMIT_CPU} ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/package_sources_test.py)
set_tests_properties(cli_package_sources_test PROPERTIES TIMEOUT ${SKEP_HANG_TIMEOUT} LABELS unit)
skep_test(cli_lock_names_test SOURCES lock_names_test.c LINK skep_cli)
skep_test(cli_weights_test SOURCES weights_test.c LINK skep_cli)
foreach(part file hosts run workload)
  skep_test(cli_exercise_${part}_test SOURCES exercise_${part}_test.c LINK skep_cli)
endforeach()
target_compile_definitions(cli_exercise_file_test PRIVATE SHIPPED="${CMAKE_SOURCE_DIR}/deploy/exercises")
add_test(NAME cli_hub_model_test COMMAND ${SKEP_LIMIT_CPU} ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/hub_model_test.py)
add_test(NAME cli_dockerfile_test
  COMMAND ${SKEP_LIMIT_CPU} ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/dockerfile_test.py ${CMAKE_BINARY_DIR}/lib/skep/e2b_dockerfile_utils.whl)
add_test(NAME cli_old_gateway_test COMMAND ${SKEP_LIMIT_CPU} ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/old_gateway_test.py $<TARGET_FILE:skep>)
set_tests_properties(cli_dockerfile_test cli_hub_model_test cli_old_gateway_test PROPERTIES TIMEOUT ${SKEP_HANG_TIMEOUT} LABELS unit)
