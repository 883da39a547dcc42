# The format, and what both programs and the agent share of it.
skep_library(snapshot_state
  SOURCES
    state.c
    touched.c
  LINK skep_common)

# The machine's part of a snapshot's key.
skep_library(snapshot_host
  SOURCES
    host.c
    host_${SKEP_ARCHITECTURE}.c
  LINK skep_common PkgConfig::openssl)
