/* Sends standard input, signals and the terminal's size to the command of a sandbox, while the main
 * thread waits for its output.
 *
 *     forwarder_start -> forwarder_attach, once the command runs -> forwarder_stop
 *
 * The first SIGINT goes to the command. Another within two seconds, SIGTERM and SIGHUP end the
 * sandbox and this process. So does a SIGINT before the command runs.
 *
 * Thread: the main thread calls these. There is one forwarder in a process, with its own thread. */
#ifndef CLI_SHELL_FORWARDER_H
#define CLI_SHELL_FORWARDER_H

#include "cli/shell/sandbox.h"

#include <pthread.h>
#include <termios.h>

struct forwarder {
    const struct shell_sandbox *sandbox;
    struct client *client; /* that no other thread uses */
    const char *key;       /* of the command */
    bool tty;              /* the command has a terminal */
    bool visits;           /* the sandbox was open before, and outlives the command */

    /* Private. */
    pthread_t thread;
    bool is_raw;
    struct termios cooked;
};

/* From now on signals wait for the thread, so that none leaves a sandbox behind. */
struct status forwarder_catch(struct errmsg *msg);
/* After forwarder_catch. The members before the private ones are set, and the sandbox has its
 * hold. */
struct status forwarder_start(struct forwarder *f, struct errmsg *msg);
/* With a terminal on both sides, the local one passes on every key from now on. */
void forwarder_attach(void);
/* Waits for the thread, which restores the terminal. */
void forwarder_stop(struct forwarder *f);
/* Ends the sandbox, or with `visits` only the command. Any thread may call it. */
void forwarder_end(const struct forwarder *f, struct client *c);
/* Sets the request's size to that of the local terminal, if there is one. */
void forwarder_size(struct exec_message *m);

#endif
