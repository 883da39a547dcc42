add_subdirectory(format)
add_subdirectory(store)
add_subdirectory(checkpoint)
add_subdirectory(restore)

# The node's memory snapshots: which there are, what is made and what is offered.
skep_library(agent_snapshot
  SOURCES
    snapshot_work.c
    snapshots.c
    snapshots_add.c
    snapshots_budget.c
    snapshots_cache.c
    snapshots_disk.c
    snapshots_hooks.c
    snapshots_look.c
    snapshots_report.c
    snapshots_secrets.c
  LINK agent_cell agent_core agent_disk agent_snapshot_node agent_snapshot_store snapshot_state skep_function skep_proto PkgConfig::libuv)
