# Images from what others make: OCI layouts, archives, folders. The command line's alone.
skep_library(skep_image
  SOURCES
    beneath.c
    bytecode.c
    elf_file.c
    image.c
    image_cutting.c
    image_loose.c
    image_saved.c
    layout.c
    meter.c
    oci.c
    owners.c
    packed.c
    parallel.c
    run_derive.c
    tool_output.c
    tree_drain.c
    unpack.c
    work_folder.c
  LINK cell_parts skep_rootfs skep_vuln_files skep_store skep_function_files skep_formats skep_layer_image skep_proto skep_message skep_common PkgConfig::jansson PkgConfig::openssl)
