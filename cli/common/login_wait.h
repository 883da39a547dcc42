/* Waits for the identity provider's redirect, on a loopback port and on standard input at once.
 *
 *     login_wait_open -> login_wait_run -> login_wait_close, which answers the browser
 *
 * Thread: one, blocking. */
#ifndef CLI_COMMON_LOGIN_WAIT_H
#define CLI_COMMON_LOGIN_WAIT_H

#include "cli/common/login_redirect.h"

enum { LOGIN_READERS_MAX = 9 }; /* standard input, and connections that browsers open in advance */

enum { LOGIN_WAIT_MS = 10 * 60 * 1000 };
#define LOGIN_DONE_TEXT "You are logged in to Skep. You can close this tab."

struct login_reader {
    int fd; /* -1: none */
    struct buffer text;
};

struct login_wait {
    int listener; /* -1: the port is not available */
    int browser;  /* the connection that brought the redirect; -1: none */
    size_t turn;  /* the reader that the next connection replaces */
    struct login_reader readers[LOGIN_READERS_MAX];
};

/* Listens on the port, prints the provider's URL, and opens it in a browser if that is wanted.
 * Standard input works also if the port is not available. */
void login_wait_begin(struct login_wait *w, uint16_t port, const char *url, bool browser);
/* DENIED as login_redirect_parse. TIMEOUT; INVALID when no source is left. */
struct status login_wait_run(struct login_wait *w, const char *state, uint64_t timeout_ms,
                             char code[LOGIN_CODE_BYTES], struct errmsg *msg);
/* The browser shows the outcome as plain text. */
void login_wait_close(struct login_wait *w, const char *outcome);

#endif
