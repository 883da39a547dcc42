/* What skep run --watch compares to notice a change.
 *
 * Thread: any, blocking. */
#ifndef CLI_DEPLOY_SOURCE_STAMP_H
#define CLI_DEPLOY_SOURCE_STAMP_H

#include <stdint.h>

/* A hash that changes with the files that a deploy of the directory uploads, with its manifest, and
 * with the payload's file, which may be NULL. Files that receive this process's standard output and
 * error do not count. */
uint64_t source_stamp(const char *folder, const char *payload_file);

#endif
