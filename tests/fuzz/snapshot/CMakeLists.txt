set(corpus ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus)
foreach(name key records chunk)
  skep_fuzz(snapshot_${name}_fuzz SOURCES ${name}_fuzz.c LINK agent_snapshot_store CORPUS ${corpus}/snapshot_${name}_fuzz)
endforeach()
skep_fuzz(snapshot_fetch_fuzz
  SOURCES fetch_fuzz.c
  LINK agent_snapshot_store skep_function_files fuzz_folder
  CORPUS ${corpus}/snapshot_fetch_fuzz)
skep_fuzz(snapshot_state_fuzz
  SOURCES snapshot_state_fuzz.c
  LINK snapshot_state
  SEEDS snapshot_state_seeds.c ${CMAKE_SOURCE_DIR}/tests/unit/snapshot/sample.c
  CORPUS ${corpus}/snapshot_state_fuzz)
skep_fuzz(snapshot_pip_record_fuzz SOURCES pip_record_fuzz.c LINK agent_snapshot_node CORPUS ${corpus}/snapshot_pip_record_fuzz)
skep_fuzz(snapshot_layer_fuzz SOURCES layer_fuzz.c LINK agent_layer SEEDS layer_fuzz.c CORPUS ${corpus}/snapshot_layer_fuzz)
