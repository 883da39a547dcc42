# Inputs and outputs that stay outside the log.
skep_library(scheduler_payloads
  SOURCES
    payload_fetch.c
    payload_io.c
    payload_keep.c
    payload_loads.c
    payload_serve.c
    payload_shares.c
    payloads.c
  LINK skep_store skep_proto skep_common PkgConfig::libuv)
