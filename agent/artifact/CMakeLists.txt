# skep-cell needs only this part.
skep_library(agent_loop_device SOURCES loop_device.c loop_fs.c LINK skep_common)

# What instances are made of: code and images on this node.
skep_library(agent_artifact
  SOURCES
    code_repair.c
    code_store.c
    code_store_work.c
    disk_encryption.c
    disk_probe.c
    ephemeral_fs.c
    erofs_unpack.c
    image_check.c
    image_draft.c
    image_fetch.c
    image_file.c
    image_part.c
    image_pull.c
    image_relay.c
    image_sharing.c
    image_store.c
    image_store_budget.c
    image_store_scrub.c
    prefetcher.c
    source_pace.c
    vault.c
  LINK agent_disk agent_loop_device skep_config skep_function_files skep_layer_image skep_net skep_store skep_proto skep_common PkgConfig::libuv PkgConfig::openssl)
