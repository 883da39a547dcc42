skep_library(backup_kit
  SOURCES kit.c ${CMAKE_SOURCE_DIR}/tests/lib/test_pki.c
  LINK skep_backup skep_common PkgConfig::openssl)
skep_test(backup_test SOURCES backup_test.c LINK backup_kit skep_backup skep_common)
target_compile_definitions(backup_test PRIVATE GOLDEN="${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/backup_fuzz")
skep_test(backup_objects_test SOURCES object_store_test.c LINK scheduler_backup skep_backup skep_config skep_common)
target_link_options(backup_objects_test PRIVATE LINKER:--wrap=fdopendir,--wrap=fsync,--wrap=unlinkat)
skep_test(backup_target_test SOURCES target_test.c LINK scheduler_backup skep_config skep_common)
skep_test(catalog_restore_test SOURCES catalog_restore_test.c LINK scheduler_state skep_digest skep_proto skep_common)
skep_test(backup_restore_test SOURCES restore_test.c LINK scheduler_core skep_digest skep_proto skep_common)
skep_test(backup_bucket_test SOURCES bucket_test.c LINK scheduler_backup skep_config skep_common)
add_executable(s3_parts s3_parts.c)
target_link_libraries(s3_parts PRIVATE project_options project_warnings scheduler_backup skep_config skep_common)
set_target_properties(s3_parts PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
