# Ordinary programs in a cell, compared with outside; docs/reference/runtime-environment.md lists the differences.
if(NOT SKEP_SANITIZE AND NOT SKEP_COVERAGE AND NOT SKEP_FUZZ)
  add_test(NAME compat COMMAND ${Python3_EXECUTABLE} -B -m unittest -v compat_test
    WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
  set_tests_properties(compat PROPERTIES
    TIMEOUT 900
    LABELS "integration;sandbox"
    ENVIRONMENT "SKEP_CELL_EXEC=$<TARGET_FILE:cell_exec>;SKEP_COMPATIBILITY=${CMAKE_SOURCE_DIR}/docs/reference/runtime-environment.md")
  add_test(NAME libcuda_calls COMMAND ${Python3_EXECUTABLE} -B -m unittest -v libcuda_calls_test
    WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
  set_tests_properties(libcuda_calls PROPERTIES
    TIMEOUT 300
    LABELS "integration;sandbox"
    ENVIRONMENT "SKEP_CELL_EXEC=$<TARGET_FILE:cell_exec>;PYTHONPATH=${CMAKE_SOURCE_DIR}/tests/lib")
endif()
