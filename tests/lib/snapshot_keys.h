/* Sets the keys of pointer authentication for skep-restore outside a cell, as the sentry does
 * inside (agent/cell/sentry/pointer_keys.c). Each architecture has its own file.
 *
 * Thread: the caller's. The functions return false on failure. */
#ifndef TESTS_LIB_SNAPSHOT_KEYS_H
#define TESTS_LIB_SNAPSHOT_KEYS_H

/* Diverts skep-restore's requests to the other end of the socket. Call it before the exec. */
bool snapshot_keys_divert(int socket_fd);
/* Answers the request of each process that has keys in this state. Returns early, with true, if
 * skep-restore ends. */
bool snapshot_keys_serve(int socket_fd, int state_fd);

#endif
