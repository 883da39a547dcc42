# What a function is. Pure: the cores link it.
skep_library(skep_function
  SOURCES
    cron.c
    egress_rule.c
    open_ports.c
    gpu_names.c
    image_ref.c
    labels.c
    layer_kind.c
    listeners.c
    remedy.c
    variable_set.c
    web_address.c
    zone.c
  LINK skep_common)

# What is read from disk: the archive of a function's code, and time zones.
skep_library(skep_function_files
  SOURCES
    credential_file.c
    ignore.c
    package.c
    package_list.c
    package_path.c
    package_unpack.c
    zone_file.c
  LINK skep_function skep_formats skep_common)
