/* A server's command for before its memory snapshot, or for after a restore.
 *
 *     hook_take -> hook_start -> hook_read whenever output_fd is readable
 *               -> hook_result, once backend.command has exited
 *
 * The command writes to a pipe, so that the reason of a failure can quote its last line.
 *
 * Thread: the runner's only one. */
#ifndef AGENT_RUNNERS_HTTP_HOOK_H
#define AGENT_RUNNERS_HTTP_HOOK_H

#include "agent/runners/http/backend.h"
#include "common/function/manifest_limits.h"

enum { HOOK_LINE_BYTES_MAX = 2048, HOOK_TEXT_BYTES = HOOK_LINE_BYTES_MAX + 128 };

struct hook {
    const char *name;                         /* its manifest key */
    char *words[MANIFEST_HOOK_WORDS_MAX + 1]; /* a NULL follows the last */
    int output_fd;                            /* -1: no process writes to it */
    char line[HOOK_LINE_BYTES_MAX];           /* the last line that is not empty */
    size_t line_bytes;                        /* above the maximum if the line is too long */
    bool line_ended;
};

/* Takes the command out of the environment (common/runner/server_hooks.h). */
void hook_take(struct hook *h, const char *name, const char *prefix);
bool hook_exists(const struct hook *h);
/* Starts the command as backend.command. FAILED, IO. */
struct status hook_start(struct hook *h, struct backend *b, struct errmsg *msg);
/* Copies what has arrived to the log. Returns false once all writers have closed the pipe; the
 * caller then calls hook_close. */
bool hook_read(struct hook *h);
/* Returns whether the command has succeeded, and otherwise writes the reason. */
bool hook_result(struct hook *h, const struct backend *b, char why[HOOK_TEXT_BYTES]);
void hook_close(struct hook *h);

#endif
