# Tries, again and again, whether the walls stand.
skep_library(agent_isolation
  SOURCES
    bait.c
    bait_image.c
    probe_report.c
    isolation_round.c
    walls_check.c
  LINK agent_cell agent_instance skep_config skep_proto PkgConfig::libuv)
