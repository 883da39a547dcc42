# Reads a root file system that is not trusted.
skep_library(skep_rootfs
  SOURCES
    accounts.c
    root_open.c
    root_path.c
  LINK skep_message skep_common)
