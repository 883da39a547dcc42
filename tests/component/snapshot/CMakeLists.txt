# What is frozen: static, as small programs of functions are, and never with a sanitizer (its shadow memory is larger than any
# snapshot).
add_executable(snapshot_guest anonymous.c connections.c driver.c family.c guest.c listeners.c processor_${SKEP_ARCHITECTURE}.c traits.c)
target_compile_options(snapshot_guest PRIVATE -O2 -D_GNU_SOURCE)
target_link_options(snapshot_guest PRIVATE -static)
target_link_libraries(snapshot_guest PRIVATE project_warnings)

# Processes to freeze, wherever they run.
add_library(snapshot_places STATIC places.c)
target_link_libraries(snapshot_places PUBLIC snapshot_world skep_runner_protocol skep_common PRIVATE project_warnings PkgConfig::cmocka)
target_compile_definitions(snapshot_places PRIVATE SNAPSHOT_GUEST="$<TARGET_FILE:snapshot_guest>"
  SNAPSHOT_RUNNERS="${CMAKE_BINARY_DIR}/runners" SNAPSHOT_APP="${CMAKE_CURRENT_SOURCE_DIR}/app")
add_dependencies(snapshot_places snapshot_guest skep_runner_python skep-server-runner)

skep_test(snapshot_engine_test SOURCES engine_test.c LINK snapshot_places LABELS sandbox)
if(SKEP_ARCHITECTURE STREQUAL "arm64")
  target_compile_options(snapshot_guest PRIVATE -mbranch-protection=standard)
  skep_test(snapshot_arm64_test SOURCES arm64_test.c LINK snapshot_places LABELS sandbox)
  add_executable(signed_function signed_function.c)
  target_compile_options(signed_function PRIVATE -O2 -mbranch-protection=standard)
  target_link_libraries(signed_function PRIVATE project_warnings skep_runner)
  set_target_properties(signed_function PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
endif()
skep_test(snapshot_frozen_test SOURCES frozen_test.c LINK snapshot_checkpoint LABELS sandbox)
skep_test(snapshot_layer_test SOURCES layer_test.c LINK agent_layer LABELS sandbox)
skep_test(snapshot_clones_test SOURCES clones_test.c LINK snapshot_places LABELS sandbox)
if(SKEP_SANITIZE)
  target_compile_definitions(snapshot_clones_test PRIVATE CLONES_DEFAULT=200)
else()
  target_compile_definitions(snapshot_clones_test PRIVATE CLONES_DEFAULT=1000)
endif()
skep_test(snapshot_cell_test SOURCES cell_test.c LINK snapshot_places cell_once LABELS sandbox)
target_compile_definitions(snapshot_cell_test PRIVATE
  CELL_PROGRAM="$<TARGET_FILE:skep-cell>" SNAPSHOT_GUEST="$<TARGET_FILE:snapshot_guest>"
  SNAPSHOT_RUNNERS="${CMAKE_BINARY_DIR}/runners" SNAPSHOT_APP="${CMAKE_CURRENT_SOURCE_DIR}/app")
add_dependencies(snapshot_cell_test skep-cell)

# Snapshots from node to node, without cells.
add_library(snapshot_nodes STATIC nodes.c ${CMAKE_SOURCE_DIR}/tests/unit/snapshot/sample.c)
target_link_libraries(snapshot_nodes PUBLIC agent_edge snapshot_kit snapshot_state PRIVATE project_warnings)
skep_test(snapshot_budget_test SOURCES budget_test.c LINK snapshot_nodes)
skep_test(snapshot_hooks_test SOURCES hooks_test.c LINK snapshot_nodes)
skep_test(snapshot_upgrade_test SOURCES upgrade_test.c LINK snapshot_nodes)
skep_test(snapshot_first_look_test SOURCES first_look_test.c LINK snapshot_nodes)
skep_test(snapshot_fetcher_test
  SOURCES fetcher_test.c ${CMAKE_SOURCE_DIR}/tests/lib/test_pki.c
  LINK snapshot_nodes skep_net)
skep_test(snapshot_exchange_test
  SOURCES exchange_test.c ${CMAKE_SOURCE_DIR}/tests/lib/test_pki.c
  LINK snapshot_nodes skep_net skep_proto)
skep_test(image_exchange_test
  SOURCES image_exchange_test.c ${CMAKE_SOURCE_DIR}/tests/lib/test_pki.c
  LINK snapshot_nodes skep_net skep_proto)
skep_test(image_store_test SOURCES image_store_test.c LINK snapshot_nodes skep_image LABELS sandbox)
target_link_options(image_store_test PRIVATE LINKER:--wrap=statvfs)
