add_executable(http_subject http_subject.c)
target_link_libraries(http_subject PRIVATE project_options project_warnings skep_http)
set_target_properties(http_subject PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)

add_test(NAME http_test
  COMMAND ${Python3_EXECUTABLE} -B -X dev -m unittest -v server_test
  WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
set_tests_properties(http_test PROPERTIES
  TIMEOUT ${SKEP_TEST_TIMEOUT}
  LABELS component
  ENVIRONMENT "PYTHONPATH=${CMAKE_SOURCE_DIR}/tests/lib;HTTP_SUBJECT=$<TARGET_FILE:http_subject>")
