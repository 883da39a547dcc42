/* The key with which a browser opens one function of a development cluster. It is derived from the
 * cluster's token and the function's host, so it is no token, and opens no other host. The CLI
 * prints it in the URL, and skep-web checks it.
 *
 * Thread: any; blocks on the disk. */
#ifndef COMMON_PKI_BROWSER_KEY_H
#define COMMON_PKI_BROWSER_KEY_H

#include "common/pki/token_form.h"
#include "common/status.h"

#define BROWSER_KEY_NAME "skep_key" /* of the query parameter and of the cookie */
enum { BROWSER_KEY_DIGITS = 32, BROWSER_TOKEN_BYTES = TOKEN_STRING_BYTES - 1 };

struct browser_key {
    char key[BROWSER_KEY_DIGITS + 1];
    char token[BROWSER_TOKEN_BYTES + 1]; /* the caller wipes it */
};

/* Takes the first token in the file. host: in lower case, without a port. As pki_read; INVALID: the
 * file has no token. */
struct status browser_key_read(const char *token_file, const char *host, struct browser_key *out,
                               struct errmsg *msg);

#endif
