# The clients for Python and Node: against a mock, and installed by pip and npm against `skep dev`. Sanitizers see nothing of them.
if(SKEP_SANITIZE)
  return()
endif()
foreach(theme python app keywords alias compat node installed editor manual_types)
  add_test(NAME clients_${theme}
    COMMAND ${Python3_EXECUTABLE} -B -X dev -m unittest -v ${theme}_test
    WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
  set_tests_properties(clients_${theme} PROPERTIES TIMEOUT 300 LABELS integration)
endforeach()
set_tests_properties(clients_python clients_app clients_keywords clients_editor PROPERTIES ENVIRONMENT "PYTHONPATH=${CMAKE_SOURCE_DIR}/clients/python")
set_tests_properties(clients_installed PROPERTIES
  LABELS "integration;e2e;sandbox"
  ENVIRONMENT "PYTHONPATH=${CMAKE_SOURCE_DIR}/tests/lib;SKEP_BIN=${CMAKE_BINARY_DIR}/bin;SKEP_EXAMPLES=${CMAKE_BINARY_DIR}/examples")

# With the node's Python, which has numpy.
add_test(NAME clients_values COMMAND /usr/bin/python3 -B -X dev -m unittest -v values_test WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
add_test(NAME clients_values_fuzz COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/values_fuzz.py)
set_tests_properties(clients_values clients_values_fuzz PROPERTIES TIMEOUT 300 LABELS integration ENVIRONMENT "PYTHONPATH=${CMAKE_SOURCE_DIR}/clients/python")
