skep_library(proto_values
  SOURCES values.c wire.c
  LINK skep_message)
# It brings its own version_own.
skep_test(proto_version_test SOURCES version_test.c LINK skep_message)
skep_test(proto_cluster_id_test SOURCES cluster_id_test.c LINK skep_message)
skep_test(proto_http_caller_test SOURCES http_caller_test.c LINK skep_message)
skep_test(proto_log_search_test SOURCES log_search_test.c LINK skep_message)
# It brings its own table.
skep_test(proto_since_test SOURCES since_test.c ${CMAKE_SOURCE_DIR}/proto/need.c LINK skep_message)
set_source_files_properties(${CMAKE_SOURCE_DIR}/proto/need.c
  PROPERTIES COMPILE_OPTIONS "-include;${CMAKE_CURRENT_SOURCE_DIR}/since_rows.h")
foreach(test roundtrip_test decode_test golden_test need_test)
  skep_test(proto_${test} SOURCES ${test}.c LINK proto_values skep_proto)
endforeach()
add_test(NAME proto_generate_test COMMAND ${SKEP_LIMIT_CPU} ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/generate_test.py ${PROTOC_C})
set_tests_properties(proto_generate_test PROPERTIES TIMEOUT ${SKEP_HANG_TIMEOUT} LABELS unit)
