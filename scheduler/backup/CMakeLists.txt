# Where scheduled backups are kept: a folder or a bucket.
skep_library(scheduler_backup
  SOURCES
    credentials.c
    curl_lib.c
    s3.c
    s3_list.c
    target.c
  LINK skep_config skep_store skep_common PkgConfig::openssl)
