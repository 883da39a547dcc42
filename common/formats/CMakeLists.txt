# Foreign formats, read by a library where there is one.
skep_library(skep_formats
  SOURCES
    archive_lib.c
    erofs.c
    yaml_write.c
    yamldoc.c
    yamlkeys.c
  LINK skep_common PkgConfig::libyaml)
