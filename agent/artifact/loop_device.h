/* Loop devices for the files that the agent mounts.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_ARTIFACT_LOOP_DEVICE_H
#define AGENT_ARTIFACT_LOOP_DEVICE_H

#include <stdint.h>

enum { LOOP_DEVICE_PATH_BYTES = 32 };

/* Gives the file to a free loop device and writes the device's path. Returns a descriptor of the
 * device, or -1 and errno. The device is free again when that descriptor and its last mount are
 * gone. A writable device has blocks of 4 KiB and bypasses the file's page cache where it can. */
int loop_device_attach(int file, bool writable, char device[LOOP_DEVICE_PATH_BYTES]);
/* The same for a read-only device that has only the first bytes of the file. */
int loop_device_attach_head(int file, uint64_t bytes, char device[LOOP_DEVICE_PATH_BYTES]);
/* Whether the open loop device has that file. */
bool loop_device_has(int loop, int file);
/* Opens the loop device that has the file already, and writes its path. -1: there is none. */
int loop_device_find(int file, char device[LOOP_DEVICE_PATH_BYTES]);

/* Whether a filesystem is mounted at the path. */
bool path_is_mounted(const char *path);

#endif
