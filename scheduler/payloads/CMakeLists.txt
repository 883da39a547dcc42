# Inputs and outputs that stay outside the log.
skep_library(scheduler_payload_store SOURCES payload_files.c payload_store.c LINK skep_store skep_seal skep_common Threads::Threads)
skep_library(scheduler_payloads
  SOURCES
    payload_fetch.c
    payload_io.c
    payload_keep.c
    payload_loads.c
    payload_serve.c
    payload_shares.c
    payloads.c
  LINK scheduler_payload_store skep_proto skep_common PkgConfig::libuv)
