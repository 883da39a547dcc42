skep_test(manifest_revisions_test SOURCES revisions_test.c LINK scheduler_world skep_store)
target_compile_definitions(manifest_revisions_test PRIVATE PINNED_DIRECTORY="${CMAKE_CURRENT_SOURCE_DIR}/pinned")
