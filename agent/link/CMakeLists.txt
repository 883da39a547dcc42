# The agent's connections to the schedulers, and the certificate that it shows there.
skep_library(agent_link
  SOURCES
    renewal.c
    uplink.c
  LINK skep_join skep_config skep_net skep_pki skep_proto PkgConfig::libuv)
