# The whole product for 30 minutes. It does not exist under sanitizers, whose daemons are too slow for its load on 2 cores.
if(SKEP_SANITIZE)
  return()
endif()
add_test(NAME soak COMMAND ${CMAKE_SOURCE_DIR}/tests/lib/own_network.sh ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/soak.py)
set_tests_properties(soak PROPERTIES
  TIMEOUT 3600
  RUN_SERIAL ON
  SKIP_RETURN_CODE 77
  LABELS "soak;sandbox"
  ENVIRONMENT "PYTHONPATH=${CMAKE_SOURCE_DIR}/tests/lib;SKEP_BIN=${CMAKE_BINARY_DIR}/bin")
