# What a function is. Pure: the cores link it.
skep_library(skep_function
  SOURCES
    cron.c
    egress_rule.c
    image_ref.c
    manifest.c
    manifest_canonical.c
    manifest_check.c
    manifest_secrets.c
    zone.c
  LINK skep_common)

# A function's folder: its manifest and the archive of its code.
skep_library(skep_function_files
  SOURCES
    ignore.c
    manifest_load.c
    package.c
    package_unpack.c
    zone_file.c
  LINK skep_function skep_formats skep_common)
