skep_fuzz(fuzz_replica_wire
  SOURCES fuzz_replica_wire.c
  LINK scheduler_replica
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/fuzz_replica_wire)
skep_fuzz(snapshot_bytes_fuzz
  SOURCES snapshot_bytes_fuzz.c
  LINK scheduler_replica
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/snapshot_bytes_fuzz)
skep_fuzz(stored_fuzz
  SOURCES stored_fuzz.c
  LINK scheduler_replica
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/stored_fuzz)
