add_executable(fleet fleet.c chores.c)
target_link_libraries(fleet PRIVATE project_options project_warnings
  agent_core skep_net skep_proto skep_pki skep_common PkgConfig::libuv PkgConfig::openssl)
add_executable(fleet_deploys deploys.c)
target_link_libraries(fleet_deploys PRIVATE project_options project_warnings skep_load skep_store)

if(NOT SKEP_SANITIZE AND NOT SKEP_COVERAGE AND NOT SKEP_FUZZ)
  add_test(NAME bench_fleet COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/fleet_bench.py
    ${CMAKE_BINARY_DIR})
  add_test(NAME bench_fleet_leader COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/leader_bench.py
    ${CMAKE_BINARY_DIR} --check)
  set_tests_properties(bench_fleet bench_fleet_leader PROPERTIES TIMEOUT 300 SKIP_RETURN_CODE 77 LABELS bench)
endif()
