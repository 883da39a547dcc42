# Snapshots at rest: the key, and the store on the node's disk. It knows nothing of how a process is frozen.
skep_library(agent_snapshot_store
  SOURCES
    chunk_files.c
    draft.c
    fetch.c
    key.c
    opening.c
    ranges.c
    records.c
    sealed.c
    store.c
    store_files.c
    store_load.c
  LINK snapshot_state skep_seal skep_store skep_common PkgConfig::jansson PkgConfig::libzstd PkgConfig::openssl Threads::Threads)

# What a snapshot depends on of this node, and its secret.
skep_library(agent_snapshot_node
  SOURCES
    node.c
    pip_record.c
    programs.c
  LINK agent_snapshot_store snapshot_host snapshot_state skep_seal skep_common)
