# Tests whether cells and GPUs work on this host: for the agent, and for `skep host check`.
skep_library(agent_check
  SOURCES
    check_cell.c
    check_result.c
    host_check.c
    host_gpus.c
    host_image.c
    host_rig.c
    root_support.c
    root_trial.c
    self_check.c
  LINK agent_instance agent_isolation agent_egress agent_artifact agent_gpu agent_cell cell_overlay skep_function_files skep_config skep_proto PkgConfig::jansson PkgConfig::libuv
    ${CMAKE_DL_LIBS})

add_subdirectory(program)
