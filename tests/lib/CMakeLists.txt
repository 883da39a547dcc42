# Cells for tools, benches and the fuzzer, and the tool that runs any program in one.
skep_library(cell_blank SOURCES cell_blank.c LINK agent_cell)
skep_library(cell_once SOURCES cell_once.c LINK cell_blank agent_cell)
add_executable(cell_exec cell_exec.c)
target_link_libraries(cell_exec PRIVATE project_options project_warnings cell_once)
target_compile_definitions(cell_exec PRIVATE CELL_PROGRAM="$<TARGET_FILE:skep-cell>")
set_target_properties(cell_exec PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
add_dependencies(cell_exec skep-cell)

# Processes that are frozen and brought back, without cells.
skep_library(snapshot_world SOURCES snapshot_world.c snapshot_keys_${SKEP_ARCHITECTURE}.c LINK cell_parts snapshot_state skep_common)
target_compile_definitions(snapshot_world PRIVATE
  SNAPSHOT_CHECKPOINT_PROGRAM="$<TARGET_FILE:skep-checkpoint>" SNAPSHOT_RESTORE_PROGRAM="$<TARGET_FILE:skep-restore>")
add_dependencies(snapshot_world skep-checkpoint skep-restore)

skep_library(fuzz_folder SOURCES fuzz_folder.c LINK skep_common)

# The network of distant.py.
add_executable(delay_switch delay_switch.c)
target_link_libraries(delay_switch PRIVATE project_options project_warnings skep_common)
set_target_properties(delay_switch PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
