/* Finds out whether a filesystem still accepts writes.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_ARTIFACT_DISK_PROBE_H
#define AGENT_ARTIFACT_DISK_PROBE_H

/* Returns 0 if the directory's filesystem accepts changes, even if it is full. Otherwise returns an
 * errno: EROFS if it can still be read, EIO if it cannot, ENOENT if the directory is gone. */
int disk_probe_damage(const char *directory);

/* Whether the disk lacks the blocks or inodes for even the files of one instance. */
bool disk_probe_is_full(const char *directory);

#endif
