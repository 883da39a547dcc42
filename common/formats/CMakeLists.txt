# Foreign formats, read by a library where there is one.
skep_library(skep_formats
  SOURCES
    archive_lib.c
    erofs.c
    yaml_write.c
    yamldoc.c
    yamlkeys.c
  LINK skep_common PkgConfig::libyaml)
# Apart, since skep-cell needs only this part.
skep_library(skep_layer_image SOURCES layer_image.c LINK skep_common)
