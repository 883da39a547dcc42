set(corpus ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus)
skep_fuzz(agent_meta_fuzz SOURCES agent_meta_fuzz.c LINK agent_edge CORPUS ${corpus}/agent_meta_fuzz)
skep_fuzz(agent_core_fuzz SOURCES agent_core_fuzz.c LINK agent_core CORPUS ${corpus}/agent_core_fuzz)
skep_fuzz(probe_report_fuzz SOURCES probe_report_fuzz.c LINK agent_edge probe_checks CORPUS ${corpus}/probe_report_fuzz)
skep_fuzz(runner_order_fuzz
  SOURCES runner_order_fuzz.c
  LINK agent_edge fuzz_folder
  CORPUS ${corpus}/runner_order_fuzz)
skep_fuzz(image_fetch_fuzz
  SOURCES image_fetch_fuzz.c
  LINK agent_artifact fuzz_folder
  CORPUS ${corpus}/image_fetch_fuzz)
skep_fuzz(erofs_unpack_fuzz
  SOURCES erofs_unpack_fuzz.c
  LINK agent_artifact fuzz_folder
  CORPUS ${corpus}/erofs_unpack_fuzz)
skep_fuzz(agent_gateway_fuzz
  SOURCES agent_gateway_fuzz.c
  SEEDS agent_gateway_fuzz.c
  LINK agent_core skep_proto proto_values
  CORPUS ${corpus}/agent_gateway_fuzz)
