/* A held instance that runs commands (proto/holds.h), as the CLI creates, calls and ends it.
 *
 * Thread: any. Each call uses only the client that it is given. */
#ifndef CLI_SHELL_SANDBOX_H
#define CLI_SHELL_SANDBOX_H

#include "cli/client/client.h"
#include "common/runner/exec_message.h"

struct shell_sandbox {
    const char *function; /* borrowed */
    uint32_t timeout_ms;
    struct hold_options options; /* borrowed; all zeros: none */
    /* Asked every few seconds while there is no instance. True: sandbox_await returns CANCELED.
     * May be NULL. */
    bool (*gives_up)(const struct shell_sandbox *s);
    struct id128 hold, instance;
    struct digest revision; /* of the instance */
    struct digest canary;   /* of the function when the instance was found; zero: no release */
    bool told;              /* why it waits */
};

/* Spawns the hold, and sets s->hold. */
struct status sandbox_create(struct shell_sandbox *s, struct client *c, struct errmsg *msg);
/* Waits for the instance, and sets s->instance. Standard error gets the reason of a long wait. */
struct status sandbox_await(struct shell_sandbox *s, struct client *c, struct errmsg *msg);
/* Waits for your sandbox s->hold, and sets s->instance, and s->function to `function`. It never
 * creates one. NOT_FOUND; FAILED: it has ended. */
struct status sandbox_attach(struct shell_sandbox *s, struct client *c, struct name *function,
                             struct errmsg *msg);

struct sandbox_exchange {
    struct exec_message request, response;
    uint32_t patience_ms; /* how long the request is repeated after its first failure */
    struct arena arena;   /* of the response; the caller closes it */
};

/* Sends the request. Standard error gets a notice that the sandbox is about to end.
 * NOT_FOUND: the sandbox has ended. UNAVAILABLE: the patience is over. */
struct status sandbox_ask(const struct shell_sandbox *s, struct client *c,
                          struct sandbox_exchange *x, struct errmsg *msg);
/* Cancels the hold. If that fails, sandbox.idle ends it. */
void sandbox_end(const struct shell_sandbox *s, struct client *c);

#endif
