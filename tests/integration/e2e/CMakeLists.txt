# The programs of this build once more as if they were of the next version, for upgrade_test: the same objects and libraries, but
# they read one version more, and bring a feature. In versions/next/, with skep-cell and the runners where agents look for them.
function(program_variant variant program objects)
  add_executable(${program}-${variant} $<TARGET_OBJECTS:${program}> $<TARGET_OBJECTS:${objects}>)
  target_link_libraries(${program}-${variant} PRIVATE $<TARGET_PROPERTY:${program},LINK_LIBRARIES>)
  target_link_options(${program}-${variant} PRIVATE ${ARGN})
  set_target_properties(${program}-${variant} PROPERTIES
    LINKER_LANGUAGE C OUTPUT_NAME ${program} RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/versions/${variant})
endfunction()
add_library(version_own_next OBJECT version_own_next.c)
target_link_libraries(version_own_next PRIVATE project_options project_warnings)
foreach(program skep skep-agent skep-scheduler)
  program_variant(next ${program} version_own_next LINKER:--wrap=command_need,--wrap=function_spec_need)
endforeach()
add_custom_command(TARGET skep-agent-next POST_BUILD
  COMMAND ${CMAKE_COMMAND} -E create_symlink $<TARGET_FILE:skep-cell> ${CMAKE_BINARY_DIR}/versions/next/skep-cell VERBATIM)
# A scheduler that fails during the migration, for formats_test.
add_library(migration_faults OBJECT migration_faults.c)
target_link_libraries(migration_faults PRIVATE project_options project_warnings)
program_variant(faulty skep-scheduler migration_faults LINKER:--wrap=seals_propose,--wrap=core_role)
# Now, since two programs that are built at once would both make it.
file(MAKE_DIRECTORY ${CMAKE_BINARY_DIR}/versions)
file(CREATE_LINK ${CMAKE_BINARY_DIR}/runners ${CMAKE_BINARY_DIR}/versions/runners SYMBOLIC)

# Runs a program as if the machine lacked something.
add_executable(without ${CMAKE_SOURCE_DIR}/tests/lib/without.c)
target_link_libraries(without PRIVATE project_options project_warnings)
set_target_properties(without PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)

# End-to-end tests in Python: each file starts a cluster of its own from the programs of this build. They wait for a third of
# their time, so the presets run one job more than the smallest machine has processors.
set(themes smoke tutorials ordinary access owners audit backup hold disaster durable examples failover agents abuse security cluster bad_input logs web payloads seal secrets private retention upgrade formats gpu walls egress gvisor gvisor_egress gvisor_exchange isolation snapshot snapshot_exchange gpu_snapshot)
# Runners with a sanitizer need its library, which is in none of the images that the tests make.
if(NOT SKEP_SANITIZE)
  list(APPEND themes channels lanes prefetch build_steps mounted_stacks image_stacks image_habits dockerfiles)
  list(APPEND themes base_image large_layers large_files large_model split_model snapshot_files models onnx_model model_failover exercise_verdicts readme_model real_models vllm pypi_projects gvisor_root public_images entry_points saves code_folder)
  list(APPEND themes encryption image vault layers requirements environments lock_files registry ecosystems ml_cell torch web_apps libcuda cdi gpu_suite self_check host_check old_kernel dev_sudo)
  list(APPEND themes stacks readiness server_health server_snapshots model_servers server_calls nested_streams calling_apps sandboxes sandbox_options sandbox_urls tunnels vite_example workstations python_store python_sandboxes python_apps package_commands python_images modal_libraries builders remote_builds build_credentials guides operate scheduled_time)
  list(APPEND themes remote_calls python_web lost_gateway)
endif()
list(APPEND themes nested caller streams large_payloads traces opentelemetry statistics)
list(APPEND themes functions selection departures architecture)
list(APPEND themes routes canary sessions single_points)
list(APPEND themes exercise host metrics pools remote cluster_file log_export)
list(APPEND themes evidence replace_ca webhooks support)
list(APPEND themes gateway two_gateways routing vulns osv_scanner)
list(APPEND themes sizes volumes shared_volumes network_volumes internet)
# These mostly exercise Prometheus, Chromium, nginx, HAProxy and aws.
if(NOT SKEP_SANITIZE)
  list(APPEND themes prometheus instance_metrics dashboard dashboard_apps dashboard_work endpoints session_apps proxies https ec2 sso sso_gateway private_exits calendar returning_hosts ports)
endif()
file(GLOB storage_themes CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} storage_*_test.py)
list(TRANSFORM storage_themes REPLACE "_test.py$" "")
if(NOT SKEP_SANITIZE)
  list(APPEND themes ${storage_themes})
endif()
# These install packages from registries, and so keep the machine's network.
set(with_registries base_image calling_apps dev_sudo ecosystems gvisor_root large_model ml_cell modal_libraries model_failover model_servers models onnx_model public_images pypi_projects python_images readme_model real_models session_apps split_model torch vite_example vllm workstations)
foreach(theme ${themes})
  set(network ${CMAKE_SOURCE_DIR}/tests/lib/own_network.sh)
  if(theme IN_LIST with_registries)
    set(network "")
  endif()
  add_test(NAME e2e_${theme}
    COMMAND ${network} ${Python3_EXECUTABLE} -B -X dev -m unittest -v ${theme}_test
    WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
  set_tests_properties(e2e_${theme} PROPERTIES
    TIMEOUT 900
    LABELS "integration;e2e;sandbox"
    ENVIRONMENT "PYTHONPATH=${CMAKE_SOURCE_DIR}/tests/lib;SKEP_BIN=${CMAKE_BINARY_DIR}/bin;SKEP_VERSIONS=${CMAKE_BINARY_DIR}/versions;SKEP_EXAMPLES=${CMAKE_BINARY_DIR}/examples;SKEP_FAKE_NVML=${CMAKE_BINARY_DIR}/tests/libfake_nvml.so;SKEP_FAKE_CUDA=${CMAKE_BINARY_DIR}/tests/libfake_cuda.so;SKEP_WITHOUT=$<TARGET_FILE:without>")
endforeach()
if(NOT SKEP_SANITIZE)
  set_tests_properties(e2e_base_image e2e_large_model e2e_modal_libraries e2e_readme_model e2e_real_models e2e_pypi_projects e2e_vite_example e2e_vllm PROPERTIES TIMEOUT 5400)
  # A run that the machine stalls measures nothing.
  set_tests_properties(e2e_exercise_verdicts e2e_model_failover PROPERTIES RUN_SERIAL ON TIMEOUT 1800)
  set_tests_properties(e2e_exercise_verdicts PROPERTIES TIMEOUT 2700)
endif()
# A scheduler with a damaged segment does not start: libraft forgets a little then.
set_property(TEST e2e_disaster APPEND PROPERTY
  ENVIRONMENT "LSAN_OPTIONS=suppressions=${CMAKE_SOURCE_DIR}/tests/component/replica/damage.lsan")
