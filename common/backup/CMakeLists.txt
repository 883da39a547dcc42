# The file that a cluster is backed up in.
skep_library(skep_backup
  SOURCES
    backup_object.c
    reader.c
    signature.c
    writer.c
  LINK skep_pki skep_store skep_common PkgConfig::openssl PkgConfig::libzstd)
