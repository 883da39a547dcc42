add_library(snapshot_kit STATIC kit.c)
target_link_libraries(snapshot_kit PUBLIC agent_snapshot_store skep_config project_options PkgConfig::cmocka
  PRIVATE project_warnings)
skep_test(snapshot_key_test SOURCES key_test.c LINK agent_snapshot_store)
skep_test(snapshot_store_test SOURCES store_test.c LINK snapshot_kit)
target_link_options(snapshot_store_test PRIVATE -Wl,--wrap=pwrite,--wrap=pread)
skep_test(snapshot_damage_test SOURCES damage_test.c LINK snapshot_kit)
skep_test(snapshot_crash_test SOURCES crash_test.c LINK snapshot_kit)
foreach(call write pwrite fsync renameat fallocate unlinkat)
  target_link_options(snapshot_crash_test PRIVATE -Wl,--wrap=${call})
endforeach()
skep_test(snapshot_node_test SOURCES node_test.c LINK agent_snapshot_node skep_config)
skep_test(snapshot_programs_test SOURCES programs_test.c LINK agent_snapshot_node skep_config)
target_compile_definitions(snapshot_programs_test PRIVATE LIBRARIES="${CMAKE_SYSTEM_PROCESSOR}-linux-gnu")
skep_test(snapshot_pip_record_test SOURCES pip_record_test.c LINK agent_snapshot_node skep_config)
if(SKEP_ARCHITECTURE STREQUAL "x86_64")
  skep_test(snapshot_xsave_test SOURCES xsave_test.c LINK snapshot_checkpoint)
endif()
skep_test(snapshot_address_space_test SOURCES address_space_test.c LINK snapshot_checkpoint)
set(golden_x86_64 version_4)
set(golden_arm64 version_4_arm64)
skep_test(snapshot_state_test
  SOURCES
    sample.c
    state_test.c
  LINK snapshot_state snapshot_host)
target_compile_definitions(snapshot_state_test PRIVATE
  SNAPSHOT_GOLDEN="${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/snapshot_state_fuzz/${golden_${SKEP_ARCHITECTURE}}")
skep_test(snapshot_credentials_test SOURCES credentials_test.c LINK snapshot_checkpoint)
skep_test(snapshot_volumes_test SOURCES volumes_test.c LINK snapshot_checkpoint)
