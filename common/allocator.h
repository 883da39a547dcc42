/* The C library's allocator, as the daemons set it. */
#ifndef COMMON_ALLOCATOR_H
#define COMMON_ALLOCATOR_H

#include <malloc.h>

/* By default glibc returns a large buffer to the kernel when it is freed, and the next large call
 * faults its pages in again. With these thresholds an arena keeps up to twice
 * `buffer_bytes_max`. */
static inline void allocator_keep_buffers(int buffer_bytes_max)
{
    (void)mallopt(M_MMAP_THRESHOLD, buffer_bytes_max);
    (void)mallopt(M_TRIM_THRESHOLD, 2 * buffer_bytes_max);
}

#endif
