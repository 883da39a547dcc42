/* The stream socket on which skep-gvisor asks a workstation's runner to kill the largest process.
 * The request is the reason as text. The next request comes only after the answer. */
#ifndef COMMON_RUNNER_MEMORY_SOCKET_H
#define COMMON_RUNNER_MEMORY_SOCKET_H

enum {
    MEMORY_SOCKET_FD = 4,     /* in the runner */
    MEMORY_SOCKET_ANSWER = 3, /* one byte, which differs from the launcher's */
    MEMORY_SOCKET_REASON_BYTES = 128,
};

#endif
