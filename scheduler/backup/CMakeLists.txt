# Where scheduled backups are kept: a folder or a bucket.
skep_library(scheduler_backup
  SOURCES
    credentials.c
    curl_lib.c
    instance_role.c
    object_store.c
    s3.c
    s3_list.c
    s3_removal.c
    s3_sign.c
    s3_versions.c
    target.c
    url_parts.c
  LINK skep_backup skep_config skep_store skep_common PkgConfig::openssl PkgConfig::jansson)
