# The faults that exercises inject into a daemon's own process.
skep_library(skep_injector
  SOURCES
    fault_order.c
    injector.c
  LINK skep_proto skep_net skep_identity skep_common PkgConfig::libuv)
