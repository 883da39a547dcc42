/* Runs a shell script as root on another host, with the system's ssh and the user's ssh
 * configuration. Neither ssh nor sudo may prompt. Every word is quoted, so a script sees its
 * arguments as they are; they appear in process lists, so secrets belong on standard input.
 * On this machine, the script runs through sudo alone (this_machine.h).
 *
 * Thread: one. */
#ifndef CLI_REMOTE_SSH_H
#define CLI_REMOTE_SSH_H

#include "cli/common/child.h"

enum { SSH_DESTINATION_BYTES_MAX = 255, SSH_UNREACHABLE = 255 /* the exit code of ssh itself */ };

/* INVALID unless the text is [USER@]HOST of characters that neither ssh nor a ProxyCommand
 * interprets. */
struct status ssh_destination_check(const char *destination, struct errmsg *msg);

/* The destination without its user. */
const char *ssh_host_of(const char *destination);

/* Where the user's ssh configuration sends a destination. */
struct ssh_target {
    char host[SSH_DESTINATION_BYTES_MAX + 1], user[SSH_DESTINATION_BYTES_MAX + 1];
    bool is_direct; /* to port 22, and without a proxy */
};

/* Connects to nothing. Without ssh, the host is the destination's, and the user is empty. */
void ssh_target_find(const char *destination, struct ssh_target *out);

/* The line that the remote login shell gets, with a NUL behind it. args ends with NULL. */
void ssh_command(const char *script, const char *const *args, struct buffer *out);

/* As child_start. */
struct status ssh_start(struct child *c, const char *destination, const char *script,
                        const char *const *args, int input, struct errmsg *msg);

/* What the script wrote, without what login scripts wrote before; lives as long as the child. */
const char *ssh_output(const struct child *c);

/* The outcome of a child that has ended. UNAVAILABLE: ssh failed; FAILED: sudo or the script. */
struct status ssh_outcome(const struct child *c, const char *destination, struct errmsg *msg);

#endif
