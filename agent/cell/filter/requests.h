/* Requests of the sentry to the kernel that its own filter (filter_sentry.c) must know by number.
 *
 * Thread: any; constants only. */
#ifndef AGENT_CELL_FILTER_REQUESTS_H
#define AGENT_CELL_FILTER_REQUESTS_H

#include <linux/seccomp.h>
#include <stdint.h>
#include <sys/ioctl.h>

/* Of Linux 6.6. */
#ifndef SECCOMP_IOCTL_NOTIF_SET_FLAGS
#define SECCOMP_IOCTL_NOTIF_SET_FLAGS SECCOMP_IOW(4, __u64)
#define SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP (1UL << 0)
#endif

/* struct procmap_query and its ioctl of linux/fs.h, which may be older than the kernel. */
struct maps_query {
    uint64_t size;
    uint64_t flags;
    uint64_t address;
    uint64_t start;
    uint64_t end;
    uint64_t rights;
    uint64_t page_size;
    uint64_t offset;
    uint64_t inode;
    uint32_t major;
    uint32_t minor;
    uint32_t name_size;
    uint32_t build_size;
    uint64_t name;
    uint64_t build;
};
#define REQUEST_MAPS_QUERY _IOWR('f', 17, struct maps_query)

#endif
