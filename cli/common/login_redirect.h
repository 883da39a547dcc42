/* The bounded decoder of the identity provider's redirect: the browser's request line, or the URL
 * that the user pastes.
 *
 * Thread: any; no shared state. */
#ifndef CLI_COMMON_LOGIN_REDIRECT_H
#define CLI_COMMON_LOGIN_REDIRECT_H

#include "common/buffer.h"
#include "common/status.h"

enum { LOGIN_LINE_BYTES_MAX = 16 << 10, LOGIN_CODE_BYTES = 8 << 10 };

/* Writes the authorization code. INVALID: the line is not the redirect of the login with that
 * state. DENIED: the redirect reports the provider's refusal. */
struct status login_redirect_parse(struct bytes line, const char *state,
                                   char code[LOGIN_CODE_BYTES], struct errmsg *msg);

#endif
