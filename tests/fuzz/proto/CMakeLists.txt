foreach(what message command state)
  skep_fuzz(${what}_decode_fuzz
    SOURCES ${what}_decode_fuzz.c
    SEEDS ${what}_seeds.c
    LINK proto_values skep_proto
    CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/${what}_decode_fuzz)
endforeach()
skep_fuzz(cluster_id_line_fuzz
  SOURCES cluster_id_line_fuzz.c
  LINK skep_message
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/cluster_id_line_fuzz)
skep_fuzz(part_list_fuzz
  SOURCES part_list_fuzz.c
  LINK skep_message
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/part_list_fuzz)
skep_fuzz(http_caller_fuzz
  SOURCES http_caller_fuzz.c
  LINK skep_message
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/http_caller_fuzz)
