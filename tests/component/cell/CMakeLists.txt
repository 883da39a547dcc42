# Programs inside the cell: static and without sanitizers, whatever the build is.
foreach(name cell_guest cell_root_guest cell_same_guest)
  string(REPLACE cell_ "" source ${name})
  add_executable(${name} ${source}.c)
  target_include_directories(${name} PRIVATE ${CMAKE_SOURCE_DIR})
  target_compile_definitions(${name} PRIVATE _GNU_SOURCE)
  target_compile_options(${name} PRIVATE -O1 -Wall -Wextra -Werror -Wno-unused-result)
  target_link_options(${name} PRIVATE -static)
  set_target_properties(${name} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
endforeach()

skep_library(cell_harness SOURCES harness.c LINK cell_blank agent_cell PkgConfig::cmocka)
target_compile_definitions(cell_harness
  PRIVATE
    CELL_PROGRAM="$<TARGET_FILE:skep-cell>"
    CELL_GUEST="$<TARGET_FILE:cell_guest>")
add_dependencies(cell_harness skep-cell cell_guest)

skep_test(cell_run_test SOURCES cell_run_test.c LINK cell_harness skep_function_files LABELS sandbox)
skep_test(cell_same_test SOURCES same_test.c LINK cell_harness LABELS sandbox)
target_compile_definitions(cell_same_test PRIVATE SAME_GUEST="$<TARGET_FILE:cell_same_guest>")
add_dependencies(cell_same_test cell_same_guest)
skep_test(cell_agent_test SOURCES agent_test.c LINK cell_harness LABELS sandbox)
target_compile_definitions(cell_agent_test PRIVATE CELL_PROGRAM="$<TARGET_FILE:skep-cell>")
skep_test(cell_walls_test SOURCES walls_test.c LINK cell_harness LABELS sandbox)
skep_test(cell_root_test SOURCES root_test.c LINK cell_harness skep_function_files LABELS sandbox)
target_compile_definitions(cell_root_test PRIVATE ROOT_GUEST="$<TARGET_FILE:cell_root_guest>")
add_dependencies(cell_root_test cell_root_guest)
skep_test(cell_workdir_test SOURCES workdir_test.c LINK cell_builder LABELS sandbox)
skep_test(cell_root_trial_test SOURCES root_trial_test.c LINK agent_edge LABELS sandbox)
skep_test(cell_blank_test SOURCES blank_test.c LINK cell_harness agent_edge LABELS sandbox)

# The same for cells made ahead.
foreach(name root run agent walls)
  add_test(NAME cell_${name}_blank_test COMMAND cell_${name}_test)
  set_tests_properties(cell_${name}_blank_test PROPERTIES
    TIMEOUT ${SKEP_TEST_TIMEOUT} LABELS "component;sandbox" ENVIRONMENT CELL_BLANK=1)
endforeach()
