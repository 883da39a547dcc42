# Caches, scratch disks and the operator's directories on this node.
skep_library(agent_volume
  SOURCES
    directory_space.c
    directory_watch.c
    volume_files.c
    volume_fs.c
    volume_report.c
    volume_store.c
  LINK agent_artifact skep_config skep_function_files skep_proto skep_common PkgConfig::libuv)
