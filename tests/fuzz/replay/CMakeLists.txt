skep_fuzz(workload_fuzz SOURCES workload_fuzz.c LINK replay_workload
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/workload_fuzz)
