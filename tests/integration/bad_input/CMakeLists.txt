skep_test(bad_input SOURCES bad_input.c LINK skep_manifest_load skep_config LABELS integration)
target_compile_definitions(bad_input PRIVATE BAD_INPUT_FOLDER="${CMAKE_CURRENT_SOURCE_DIR}")
