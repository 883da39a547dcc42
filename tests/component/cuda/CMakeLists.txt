# It runs nothing of the build, so a sanitizer would add nothing.
if(NOT SKEP_SANITIZE)
  add_test(NAME cuda_toolkit COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/toolkit_test.py -v)
  set_tests_properties(cuda_toolkit PROPERTIES TIMEOUT ${SKEP_TEST_TIMEOUT} LABELS "component")
endif()
