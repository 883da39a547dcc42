skep_test(unit_manifest SOURCES load_test.c LINK skep_manifest_load)
skep_test(manifest_functions_test SOURCES functions_test.c LINK skep_manifest_load)
skep_test(manifest_release_test SOURCES release_test.c LINK skep_manifest_load)
skep_test(manifest_sizes_test SOURCES sizes_test.c LINK skep_manifest_load)
skep_test(manifest_show_test SOURCES show_test.c LINK skep_manifest_load)
skep_test(manifest_revisions_test SOURCES revisions_test.c LINK scheduler_world skep_manifest_load)
target_compile_definitions(manifest_revisions_test PRIVATE PINNED_DIRECTORY="${CMAKE_CURRENT_SOURCE_DIR}/pinned")

# After a change of common/manifest/keys.c: build/release/tests/manifest_reference > docs/reference/manifest.md
add_executable(manifest_reference reference.c)
target_link_libraries(manifest_reference PRIVATE project_options project_warnings skep_manifest_load)
set_target_properties(manifest_reference PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
add_test(NAME manifest_doc COMMAND sh -c "$<TARGET_FILE:manifest_reference> | diff - ${PROJECT_SOURCE_DIR}/docs/reference/manifest.md")
set_tests_properties(manifest_doc PROPERTIES TIMEOUT ${SKEP_TEST_TIMEOUT} LABELS unit)
