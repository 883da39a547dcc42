foreach(name cell_spec_fuzz cell_exit_fuzz cell_logring_fuzz cell_secrets_fuzz cell_text_fuzz variable_set_fuzz)
  skep_fuzz(${name}
    SOURCES ${name}.c
    LINK agent_cell cell_sentry
    CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/${name})
endforeach()
skep_fuzz(loader_cache_fuzz SOURCES loader_cache_fuzz.c SEEDS loader_cache_seeds.c LINK cell_builder
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/loader_cache_fuzz)
