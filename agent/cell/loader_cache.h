/* Adds libraries to /etc/ld.so.cache, as glibc's ldconfig would. The dynamic loader prefers that
 * file to the system's directories, and Triton and Python's ctypes look nowhere else.
 *
 * Thread: any; no state. */
#ifndef AGENT_CELL_LOADER_CACHE_H
#define AGENT_CELL_LOADER_CACHE_H

#include "common/buffer.h"

#define LOADER_CACHE_DIRECTORY "/etc"
#define LOADER_CACHE_NAME "ld.so.cache"

enum { LOADER_CACHE_BYTES_MAX = 4 << 20 };

struct loader_libraries {
    const char *directory;
    const char *const *names; /* in any order, but each once */
    size_t count;
};

/* Appends to the empty *out a cache with the libraries, and with the entries of `old` that have
 * other names. `old` is not trusted. Like the loader, this ignores a cache that it cannot read.
 * LIMIT: the result would exceed LOADER_CACHE_BYTES_MAX. NOMEM. */
struct status loader_cache_add(struct bytes old, struct loader_libraries added, struct buffer *out);

#endif
