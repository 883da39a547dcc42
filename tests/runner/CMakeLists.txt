add_test(NAME test_runner COMMAND ${SKEP_LIMIT_CPU} ${Python3_EXECUTABLE} -B -m unittest -v runner_test WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
set_tests_properties(test_runner PROPERTIES TIMEOUT ${SKEP_HANG_TIMEOUT} LABELS unit)
