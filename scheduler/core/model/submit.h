/* What the core uses of submit.c besides core_submit (core.h). */
#ifndef SCHEDULER_CORE_MODEL_SUBMIT_H
#define SCHEDULER_CORE_MODEL_SUBMIT_H

#include "scheduler/core/base/parts.h"

struct pending_reply {
    struct core *core;
    uint64_t peer, request;
    char success[REASON_BYTES_MAX]; /* the reply's text on success; empty: the command's own */
};

/* The function that the command changes; NULL: it is of another kind. */
const char *command_function(const struct command *cmd);
/* Ends every open proposal with UNKNOWN. */
void submit_close(struct core *c);
/* As core_submit, without a limit: for the ends of attempts, which have one of their own, and for
 * barriers. */
void core_submit_end(struct core *c, struct core_time now, const struct command *cmd,
                     core_done done, void *data);
/* Whether this scheduler leads, and the cluster's version has the command. If not, done has been
 * called with the reason. */
bool submit_is_allowed(struct core *c, struct core_time now, const struct command *cmd,
                       core_done done, void *data);
/* Proposes a command that has passed the checks of core_submit_work, and counts it for the user. */
void submit_admitted_work(struct core *c, struct core_time now, const struct command *cmd,
                          const char *user, core_done done, void *data);
/* The data and the callback of a proposal whose result answers a request. */
struct pending_reply *pending_reply_new(struct core *c, uint64_t peer, uint64_t request);
void pending_reply_send(void *data, struct status s, const char *message, uint64_t index);
/* Proposes the command, and answers the request with what comes of it. */
void admin_submit(struct core *c, struct core_time now, uint64_t peer, uint64_t request,
                  const struct command *cmd);

#endif
