foreach(name units config config_edit ignore package chunks chunks_encrypted zone_file)
  skep_test(unit_${name} SOURCES test_${name}.c LINK skep_config skep_store LABELS unit)
endforeach()
target_compile_definitions(unit_package PRIVATE CREDENTIALS_TABLE="${CMAKE_CURRENT_SOURCE_DIR}/credential_files.txt")
target_link_options(unit_config PRIVATE LINKER:--wrap=statvfs)
skep_test(unit_join_config SOURCES test_join_config.c LINK skep_join skep_store LABELS unit)

# After a change of a row: build/release/tests/config_reference --write docs/reference/configuration.md
add_executable(config_reference reference.c)
target_link_libraries(config_reference PRIVATE project_options project_warnings skep_config)
set_target_properties(config_reference PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
set(page ${PROJECT_SOURCE_DIR}/docs/reference/configuration.md)
add_test(NAME config_doc COMMAND ${SKEP_LIMIT_CPU} sh -c "$<TARGET_FILE:config_reference> ${page} | diff - ${page}")
set_tests_properties(config_doc PROPERTIES TIMEOUT ${SKEP_HANG_TIMEOUT} LABELS unit)
