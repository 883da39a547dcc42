# Saves the files of a held instance as a layer, and uploads it.
skep_library(agent_save
  SOURCES
    process_freeze.c
    save_pack.c
    save_source.c
    save_upload.c
    saver.c
  LINK agent_instance agent_artifact agent_cell agent_layer skep_rootfs skep_vuln_files skep_store skep_proto skep_common PkgConfig::libuv)
