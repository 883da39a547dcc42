# The changes of a writable root as a layer: packed, verified and mounted.
skep_library(agent_layer
  SOURCES
    host_ids.c
    layer_mount.c
    layer_pack.c
    layer_view.c
  LINK agent_loop_device skep_layer_image skep_common)
