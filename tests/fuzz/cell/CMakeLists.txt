foreach(name cell_spec_fuzz cell_exit_fuzz cell_logring_fuzz cell_secrets_fuzz cell_text_fuzz variable_set_fuzz)
  skep_fuzz(${name}
    SOURCES ${name}.c
    LINK agent_cell cell_sentry
    CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/${name})
endforeach()
