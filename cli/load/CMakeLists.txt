# The measuring client of skep exercise, the benchmarks and the chaos tests.
skep_library(skep_load
  SOURCES
    load.c
    load_journal.c
    load_link.c
  LINK skep_net skep_proto skep_pki skep_config skep_common PkgConfig::libuv)
