# Each runner as an agent sees it: started with one end of a socket pair as descriptor 3.
skep_library(test_runners_harness
  SOURCES
    common_tests.c
    harness.c
  LINK skep_runner_protocol skep_common PkgConfig::cmocka)

add_executable(test_runners_function function.c)
target_link_libraries(test_runners_function PRIVATE project_options project_warnings skep_runner)
set_target_properties(test_runners_function PROPERTIES
  RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)

skep_test(runner_c_test SOURCES runner_c_test.c LINK test_runners_harness LABELS runners)
target_compile_definitions(runner_c_test PRIVATE
  FUNCTION_PROGRAM="$<TARGET_FILE:test_runners_function>")
add_dependencies(runner_c_test test_runners_function)

skep_test(runner_python_test SOURCES runner_python_test.c LINK test_runners_harness LABELS runners)
target_compile_definitions(runner_python_test PRIVATE
  RUNNER_PROGRAM="${CMAKE_SOURCE_DIR}/agent/runners/python/skep_runner.py"
  FUNCTIONS_FOLDER="${CMAKE_CURRENT_SOURCE_DIR}/functions")

# With the node's Python, which has numpy.
add_test(NAME runner_python_values_test COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/python_values_test.py)
set_tests_properties(runner_python_values_test PROPERTIES TIMEOUT ${SKEP_TEST_TIMEOUT} LABELS "runners;component")

add_test(NAME runner_python_handlers_test COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/python_handlers_test.py)
set_tests_properties(runner_python_handlers_test PROPERTIES TIMEOUT ${SKEP_TEST_TIMEOUT} LABELS "runners;component")

skep_test(runner_command_test SOURCES runner_command_test.c LINK test_runners_harness LABELS runners)
target_compile_definitions(runner_command_test PRIVATE
  RUNNER_PROGRAM="$<TARGET_FILE:skep-command-runner>"
  FUNCTIONS_FOLDER="${CMAKE_CURRENT_SOURCE_DIR}/functions")
add_dependencies(runner_command_test skep-command-runner)

skep_test(runner_streams_test SOURCES runner_streams_test.c LINK test_runners_harness LABELS runners)
target_compile_definitions(runner_streams_test PRIVATE
  PYTHON_RUNNER="${CMAKE_SOURCE_DIR}/agent/runners/python/skep_runner.py"
  COMMAND_RUNNER="$<TARGET_FILE:skep-command-runner>"
  FUNCTION_PROGRAM="$<TARGET_FILE:test_runners_function>"
  FUNCTIONS_FOLDER="${CMAKE_CURRENT_SOURCE_DIR}/functions")
add_dependencies(runner_streams_test skep-command-runner test_runners_function)

skep_test(runner_examples_test SOURCES examples_test.c LINK test_runners_harness LABELS runners)
target_compile_definitions(runner_examples_test PRIVATE
  EXAMPLES="${CMAKE_BINARY_DIR}/examples"
  PYTHON_RUNNER="${CMAKE_SOURCE_DIR}/agent/runners/python/skep_runner.py"
  COMMAND_RUNNER="$<TARGET_FILE:skep-command-runner>")
add_dependencies(runner_examples_test skep_examples skep-command-runner)

add_test(NAME runner_python_web_test COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/python_web_test.py)
add_test(NAME runner_server_test COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/server_test.py)
add_test(NAME runner_readiness_test COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/readiness_test.py)
add_test(NAME runner_calls_test COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/calls_test.py)
add_test(NAME runner_restored_test COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/restored_test.py)
set_tests_properties(runner_python_web_test runner_server_test runner_readiness_test runner_calls_test runner_restored_test PROPERTIES
  TIMEOUT ${SKEP_TEST_TIMEOUT} LABELS "runners;component"
  ENVIRONMENT "PYTHONPATH=${CMAKE_SOURCE_DIR}/tests/lib;SERVER_RUNNER=$<TARGET_FILE:skep-server-runner>")

add_test(NAME runner_traces_test COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/traces_test.py)
set_tests_properties(runner_traces_test PROPERTIES
  TIMEOUT ${SKEP_TEST_TIMEOUT} LABELS "runners;component"
  ENVIRONMENT "PYTHONPATH=${CMAKE_SOURCE_DIR}/tests/lib;SERVER_RUNNER=$<TARGET_FILE:skep-server-runner>;COMMAND_RUNNER=$<TARGET_FILE:skep-command-runner>;C_FUNCTION=$<TARGET_FILE:test_runners_function>")
