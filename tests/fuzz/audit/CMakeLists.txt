skep_fuzz(audit_fuzz SOURCES audit_fuzz.c LINK scheduler_server skep_audit
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/audit_fuzz)
