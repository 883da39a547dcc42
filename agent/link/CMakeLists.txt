# The agent's connections to the schedulers and gateways, and the certificate that it shows there.
skep_library(agent_link
  SOURCES
    gateway_links.c
    message_out.c
    renewal.c
    uplink.c
    uplink_chunks.c
  LINK skep_join skep_config skep_net skep_pki skep_proto PkgConfig::libuv)
