# Real processes on hosts of their own, broken in many ways under load.
add_custom_command(OUTPUT once/once COMMAND ${CMAKE_COMMAND} -E copy $<TARGET_FILE:skep_probe> once/once DEPENDS skep_probe)
add_custom_target(chaos_once ALL DEPENDS once/once)
configure_file(once/skep.yaml ${CMAKE_BINARY_DIR}/tests/chaos/once/skep.yaml COPYONLY)

# Under sanitizers it is for people, with --no-clocks (their runtime wants to be the first library, where the one that moves clocks
# must be): there it takes longer than all other tests together.
if(SKEP_SANITIZE)
  return()
endif()
add_test(NAME chaos
  COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/chaos.py ${CMAKE_BINARY_DIR} --seed 1)
add_test(NAME chaos_exercises
  COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/exercises.py ${CMAKE_BINARY_DIR})
set_tests_properties(chaos chaos_exercises PROPERTIES RUN_SERIAL ON)
# A few power failures, others each time; by hand --rounds 200, which takes 40 minutes.
add_test(NAME power
  COMMAND ${CMAKE_SOURCE_DIR}/tests/lib/own_network.sh ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/power.py ${CMAKE_BINARY_DIR})
set_tests_properties(power PROPERTIES PROCESSORS 2)
add_test(NAME chaos_canary
  COMMAND ${CMAKE_SOURCE_DIR}/tests/lib/own_network.sh ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/canary_kills.py -v)
add_test(NAME chaos_routing
  COMMAND ${CMAKE_SOURCE_DIR}/tests/lib/own_network.sh ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/routing.py -v)
set_tests_properties(chaos_canary chaos_routing PROPERTIES ENVIRONMENT "PYTHONPATH=${CMAKE_SOURCE_DIR}/tests/lib;SKEP_BIN=${CMAKE_BINARY_DIR}/bin")
set_tests_properties(chaos chaos_exercises chaos_canary chaos_routing power PROPERTIES
  TIMEOUT 900
  SKIP_RETURN_CODE 77
  LABELS "chaos;sandbox")

# Hosts that are far apart: tests/lib/distant.py.
file(GLOB distant_tests CONFIGURE_DEPENDS distant_*.py)
foreach(path IN LISTS distant_tests)
  get_filename_component(name ${path} NAME_WE)
  add_test(NAME ${name} COMMAND ${Python3_EXECUTABLE} -B ${path} -v)
  set_tests_properties(${name} PROPERTIES
    ENVIRONMENT "PYTHONPATH=${CMAKE_SOURCE_DIR}/tests/lib;SKEP_BIN=${CMAKE_BINARY_DIR}/bin;SKEP_EXAMPLES=${CMAKE_BINARY_DIR}/examples"
    RUN_SERIAL ON
    TIMEOUT 900
    LABELS "chaos;sandbox")
endforeach()

add_executable(store_kills store_kills.c)
target_link_libraries(store_kills PRIVATE project_options project_warnings scheduler_payload_store)
set_target_properties(store_kills PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
add_test(NAME store_kills
  COMMAND sh -c "folder=$(mktemp -d) && $<TARGET_FILE:store_kills> $folder/store 100; code=$?; rm -r $folder; exit $code")
set_tests_properties(store_kills PROPERTIES TIMEOUT 300 LABELS chaos)
