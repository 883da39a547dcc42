/* What a daemon knows of its machine: which machine it is, and where a directory's data lies.
 *
 * Thread: any; reads only /proc and local disks, so a dead file server blocks nothing. */
#ifndef COMMON_OWN_MACHINE_H
#define COMMON_OWN_MACHINE_H

#include <stdint.h>

enum { NFS_SERVER_BYTES = 48 };

/* All zeros: another network filesystem, or an unknown one. */
struct directory_source {
    bool is_local;
    char nfs_server[NFS_SERVER_BYTES]; /* an IP address */
};

/* Returns a number that the daemons of one machine share; 0: it is unknown. */
uint64_t own_machine_id(void);
/* The path is absolute, and need not exist. Symbolic links on local disks are followed. */
struct directory_source own_machine_source(const char *path);
/* The same, from the text of /proc/self/mountinfo. */
struct directory_source own_machine_source_follow(const char *mountinfo, const char *path);
/* The same, without following links. */
struct directory_source own_machine_source_parse(const char *mountinfo, const char *path);

#endif
