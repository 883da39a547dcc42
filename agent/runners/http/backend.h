/* The function's own HTTP server: its process, and connections to it.
 *
 *     backend_start -> backend_probe until true -> backend_connect* -> backend_terminate
 *
 * Thread: the runner's only one. */
#ifndef AGENT_RUNNERS_HTTP_BACKEND_H
#define AGENT_RUNNERS_HTTP_BACKEND_H

#include "common/function/listeners.h"
#include "common/status.h"

#include <netinet/in.h>
#include <sys/types.h>
#include <sys/un.h>

enum { BACKEND_PORT_DEFAULT = 8080, BACKEND_TEXT_BYTES = 256 };

struct backend_address {
    union {
        struct sockaddr any;
        struct sockaddr_un local;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    };
    socklen_t size;
};

struct backend {
    pid_t pid; /* also its process group's */
    bool exited;
    int wait_status;
    uint16_t port; /* web.port, or else $PORT */
    enum listeners_key port_key;
    uint16_t exposed_port; /* the image's, or 0 */
    bool uses_exposed;     /* `address` has that port */
    int stop_signal;
    bool stopping;
    const char *socket_path;
    struct backend_address address; /* where backend_probe has found it */
    struct {
        pid_t pid;
        bool exited;
        int wait_status;
    } command; /* the last of backend_command_start */
};

/* Gives PORT and SKEP_SOCKET their defaults, replaces both variables in argv, and starts the
 * program in the directory. INVALID for a bad PORT; FAILED with the reason. */
struct status backend_start(struct backend *b, const char *directory, char **argv,
                            struct errmsg *msg);

/* Starts a command beside the server, with the same variables, directory and replacements. Its
 * standard output and error go to output_fd. FAILED with the reason. */
struct status backend_command_start(struct backend *b, char **argv, int output_fd,
                                    struct errmsg *msg);

/* Connects to each address that the server may listen on. Returns the first connection, which is
 * non-blocking and the caller's to close, or -1. */
int backend_probe(struct backend *b);

/* Changes from the exposed port to $PORT or $SKEP_SOCKET if the server listens there by now. */
bool backend_leave_exposed(struct backend *b);

/* Returns a non-blocking socket that is connected or connecting, or -1 and errno. */
int backend_connect(const struct backend *b);

/* The same for any port on loopback. */
int backend_connect_port(uint16_t port, bool v6);

/* Reaps the server, the command and orphans that have exited. */
void backend_reap(struct backend *b);
/* Whether the server has exited or begun to. The kernel closes a process's connections before it
 * reports the exit. */
bool backend_is_exiting(const struct backend *b);
/* "the server exited with code 3", or the signal. */
void backend_exit_text(const struct backend *b, char out[BACKEND_TEXT_BYTES]);

/* Sends the image's stop signal, or SIGTERM, to the server's process group. */
void backend_terminate(struct backend *b);
/* Whether no process of that group is left. */
bool backend_is_gone(const struct backend *b);

#endif
