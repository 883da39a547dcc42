# Joining a cluster with a token: agents, schedulers, skep-web and people. And the certificate that comes of it.
skep_library(skep_join
  SOURCES
    certificate.c
    join.c
    join_config.c
    join_data.c
    join_key.c
  LINK skep_config skep_net skep_pki skep_proto skep_common PkgConfig::libuv)
