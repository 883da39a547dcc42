# The packages and the archive of this build on hosts with systemd. Sanitized programs do not pass the hardening of the units.
if(SKEP_SANITIZE)
  return()
endif()
add_test(NAME hosts COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/lifecycle.py ${CMAKE_BINARY_DIR})
add_test(NAME hosts_from_file COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/from_file.py ${CMAKE_BINARY_DIR})
add_test(NAME hosts_changing COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/changing.py ${CMAKE_BINARY_DIR})
add_test(NAME hosts_one_machine COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/one_machine.py ${CMAKE_BINARY_DIR})
add_test(NAME hosts_three_machines COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/three_machines.py ${CMAKE_BINARY_DIR})
set_tests_properties(hosts hosts_changing hosts_from_file hosts_one_machine hosts_three_machines PROPERTIES
  TIMEOUT 1500
  RUN_SERIAL ON
  SKIP_RETURN_CODE 77
  LABELS "hosts;sandbox")
add_test(NAME hosts_containers COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/containers.py ${CMAKE_BINARY_DIR})
set_tests_properties(hosts_containers PROPERTIES TIMEOUT 1500 RUN_SERIAL ON SKIP_RETURN_CODE 77 LABELS "hosts;sandbox")
