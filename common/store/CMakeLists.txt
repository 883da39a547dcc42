# Apart, for the pure folders: it touches no disk.
skep_library(skep_digest SOURCES digest.c hmac.c image_map.c image_name.c LINK skep_function skep_common PkgConfig::openssl)
# Bytes on a disk that are named by their digest.
skep_library(skep_store
  SOURCES
    chunk_conversion.c
    chunk_count.c
    chunk_files.c
    chunk_store.c
    chunk_writes.c
    chunks.c
    disk_space.c
  LINK skep_digest skep_function_files skep_seal skep_common PkgConfig::openssl Threads::Threads)
