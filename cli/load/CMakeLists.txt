# The measuring client of skep exercise, the benchmarks and the chaos tests.
skep_library(skep_load
  SOURCES
    load.c
    load_journal.c
    load_link.c
  LINK skep_client skep_proto skep_config skep_common PkgConfig::libuv)
