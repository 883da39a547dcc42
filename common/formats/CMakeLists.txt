# Foreign formats, read by the libraries for them.
skep_library(skep_formats
  SOURCES
    archive_lib.c
    yaml_write.c
    yamldoc.c
    yamlkeys.c
  LINK skep_common PkgConfig::libyaml)
