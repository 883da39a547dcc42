# The upgrade from the previous release. Most of the first run's time goes into building that release.
if(SKEP_SANITIZE)
  return()
endif()
# That build downloads its own version of uv, so it comes before the test gives up the network.
add_test(NAME upgrade_from_release
  COMMAND sh -c "${Python3_EXECUTABLE} -B previous_release.py && exec \"$@\"" sh
    ${CMAKE_SOURCE_DIR}/tests/lib/own_network.sh ${Python3_EXECUTABLE} -B -m unittest -v from_release_test
  WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
set_tests_properties(upgrade_from_release PROPERTIES
  TIMEOUT 3600
  RUN_SERIAL ON
  LABELS "upgrade;sandbox"
  ENVIRONMENT "PYTHONPATH=${CMAKE_SOURCE_DIR}/tests/lib;SKEP_BIN=${CMAKE_BINARY_DIR}/bin")

add_test(NAME upgrade_python_library
  COMMAND ${CMAKE_SOURCE_DIR}/tests/lib/own_network.sh ${Python3_EXECUTABLE} -B -m unittest -v python_library_test
  WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
set_tests_properties(upgrade_python_library PROPERTIES
  TIMEOUT 600
  LABELS "upgrade;sandbox"
  ENVIRONMENT "PYTHONPATH=${CMAKE_SOURCE_DIR}/tests/lib;SKEP_BIN=${CMAKE_BINARY_DIR}/bin")
