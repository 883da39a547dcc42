# The keys of skep.yaml, their validator, and their values as text. Pure: the cores link it.
skep_library(skep_manifest
  SOURCES build_keys.c check.c keys.c packages.c release.c revision.c root.c rules.c show.c sizes.c step_needs.c volumes.c web.c
  LINK skep_digest skep_function skep_proto skep_message skep_common PkgConfig::openssl)

# Reads the file.
skep_library(skep_manifest_load
  SOURCES defaults.c load.c
  LINK skep_manifest skep_function_files skep_formats skep_common)
