# Agents fetch images and memory snapshots from each other.
skep_library(agent_exchange
  SOURCES
    chunk_sources.c
    peer_lanes.c
    snapshot_exchange.c
    snapshot_fetcher.c
    snapshot_pull.c
    snapshot_serve.c
  LINK agent_artifact agent_core agent_link agent_snapshot agent_snapshot_store skep_config skep_net skep_pki skep_proto skep_store
    PkgConfig::libuv)
