/* The skep-web of `skep run --port`, which serves one function on loopback and prints its URL.
 *
 * Thread: one. */
#ifndef CLI_DEV_RUN_PREVIEW_H
#define CLI_DEV_RUN_PREVIEW_H

#include "cli/dev/run_cluster.h"
#include "common/buffer.h"
#include "proto/message.h"

/* All zeros: it does not run. */
struct run_preview {
    pid_t pid;
    struct buffer route; /* the arguments that describe the function, each with its NUL */
};

/* Starts it, or starts it anew if the function's name, web.paths or web.idle have changed. */
struct status run_preview_serve(struct run_preview *p, const struct run_cluster *cluster,
                                const struct function_spec *spec, const char *port,
                                struct errmsg *msg);
/* Does not block. *code is its exit code; it has printed the reason of a failure. */
bool run_preview_has_ended(struct run_preview *p, int *code);
void run_preview_close(struct run_preview *p);

#endif
