/* An instance of a builder (proto/builders.h), as its client holds it and runs skep in it.
 *
 *     builder_hold_open -> builder_hold_run -> builder_hold_result -> ... -> builder_hold_close
 *
 * While a hold is open, the first SIGINT or SIGTERM goes to the command, or ends the wait for an
 * instance. The next one ends this process.
 *
 * Thread: one, blocking. A process has one open hold at a time. */
#ifndef CLI_SHELL_BUILDER_HOLD_H
#define CLI_SHELL_BUILDER_HOLD_H

#include "cli/image/tool_output.h"
#include "cli/shell/sandbox.h"

#include <jansson.h>

struct builder_hold {
    struct shell_sandbox sandbox; /* first: gives_up gets it */
    struct client *client;        /* borrowed; NULL: the hold is not open */
    struct name function;
    uint64_t until_ms; /* of the wait for an instance */
    unsigned commands;
};

/* Has the leader create or update the function, and waits for an instance. TIMEOUT after wait_ms,
 * CANCELED after a signal, and the leader's refusals. After a failure there is nothing to close. */
struct status builder_hold_open(struct builder_hold *h, struct client *c, const char *function,
                                uint64_t wait_ms, struct errmsg *msg);

struct builder_order {
    const char *function;
    uint64_t wait_ms;
    struct function_spec *needs; /* of a build step (common/manifest/step_needs.h); or NULL */
    struct hold_options options; /* borrowed while the hold is open */
};

/* As builder_hold_open. */
struct status builder_hold_order(struct builder_hold *h, struct client *c,
                                 const struct builder_order *order, struct errmsg *msg);
/* Sends a request that is safe to repeat. `detail`, which may be NULL, gets that of the reply. */
struct status builder_hold_ask(struct client *c, const struct message *m, struct name *detail,
                               struct errmsg *msg);

struct builder_command {
    struct exec_words arg, env;
    struct bytes head;                    /* the start of its standard input */
    int input;                            /* a file that follows */
    json_t *files;                        /* as in a preamble, or NULL: the sent files come last */
    const char *folder;                   /* of those files */
    int output;                           /* gets its standard output */
    struct tool_output *errors;           /* gets its standard error; NULL: ours does */
    void (*on_errors)(struct bytes text); /* sees its standard error too; may be NULL */
    void (*on_wait)(const void *data);    /* between requests; may be NULL */
    const void *data;
};

/* Runs the command to its end, and gives its exit code. NOT_FOUND: the instance has ended. */
struct status builder_hold_run(struct builder_hold *h, const struct builder_command *k, int *code,
                               struct errmsg *msg);
/* Reads BUILDER_RESULT_FILE. The caller releases *out, which is NULL if there is no such file. */
struct status builder_hold_result(struct builder_hold *h, json_t **out, struct errmsg *msg);
/* Whether a signal has come while a hold was open. */
bool builder_hold_interrupted(void);
/* Safe on zeros and twice. */
void builder_hold_close(struct builder_hold *h);

#endif
