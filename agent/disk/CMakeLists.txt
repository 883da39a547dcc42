# The node's disk budget, which code, images, memory snapshots and volumes share.
skep_library(agent_disk
  SOURCES
    disk_budget.c
    disk_owners.c
    eviction.c
    removal_queue.c
  LINK skep_store skep_proto skep_common PkgConfig::libuv)
