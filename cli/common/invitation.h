/* The text of an invitation: INVITATION_PREFIX, and these fields in base64url without padding.
 *
 *     bytes   field
 *     1       the format, 1
 *     32      the secret (proto/invitation_token.h)
 *     6       the lifetime of the login in milliseconds, big-endian
 *     32      the SHA-256 of the gateway's /ca.crt; zeros if that CA has not signed its certificate
 *     ...     the gateway's URL
 *     4       the start of the SHA-256 of all of the above, which reveals an incomplete copy
 *
 * clients/python/skep/_cli/invitation.py reads the same format.
 *
 * Thread: any; no state. */
#ifndef CLI_COMMON_INVITATION_H
#define CLI_COMMON_INVITATION_H

#include "common/buffer.h"
#include "common/ids.h"
#include "common/pki/token_form.h"

enum { INVITATION_URL_BYTES_MAX = 512, INVITATION_BYTES_MAX = 1024 };

struct invitation {
    struct digest secret, ca;
    uint64_t for_ms; /* below 2^48 */
    char url[INVITATION_URL_BYTES_MAX + 1];
};

/* INVALID unless the text is https://HOST[:PORT][/PREFIX], and safe within a shell's quotes. */
struct status invitation_url_check(struct bytes url, struct errmsg *msg);
/* Appends the text and a NUL. NOMEM. */
struct status invitation_format(const struct invitation *v, struct buffer *out);
/* Ignores white space, which mail programs add. INVALID never quotes the text. */
struct status invitation_parse(struct bytes text, struct invitation *out, struct errmsg *msg);

#endif
