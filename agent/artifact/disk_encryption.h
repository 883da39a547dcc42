/* Finds out whether the host encrypts what is written to a directory.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_ARTIFACT_DISK_ENCRYPTION_H
#define AGENT_ARTIFACT_DISK_ENCRYPTION_H

/* Returns "fscrypt", "dm-crypt", "memory" (tmpfs), or NULL when no encryption is found. */
const char *disk_encryption_of(const char *directory);

/* Whether every path from a block device down to its disks passes dm-crypt, also through
 * partitions, LVM and RAID. device: its directory in sysfs, such as /sys/dev/block/254:1. */
bool disk_encryption_below(const char *device);

#endif
