/* What skep run --watch compares to notice a change.
 *
 * Thread: any, blocking. */
#ifndef CLI_DEPLOY_SOURCE_STAMP_H
#define CLI_DEPLOY_SOURCE_STAMP_H

#include "cli/deploy/deployment.h"

#include <stdint.h>

/* Which files a deploy has read. Zero: that is unknown, so all count but node_modules and
 * sockets. */
struct source_scope {
    struct deployment chosen; /* has only what build_context_list_all reads */
};

/* Takes those parts from a deployment, which can then only be closed. */
void source_scope_take(struct source_scope *out, struct deployment *d);
void source_scope_close(struct source_scope *scope);

/* A hash that changes with the directory's files in the scope, with its manifest, and with the
 * payload's file, which may be NULL. Files that receive this process's standard output and error do
 * not count. */
uint64_t source_stamp(const char *folder, const struct source_scope *scope,
                      const char *payload_file);

#endif
