/* The key and the certificate request of a join. The cluster recognizes a repeated join by its
 * request, so both are kept in a file until the join has succeeded.
 *
 * Thread: any, blocking. */
#ifndef COMMON_JOIN_JOIN_KEY_H
#define COMMON_JOIN_JOIN_KEY_H

#include "common/status.h"

/* Reads the pair that this machine stored for that token, or else creates and stores one. With path
 * NULL nothing is stored. The caller frees the texts as pki.h says. Errors of pki_write. */
struct status join_key_get(const char *path, const char *token_id, char **csr_pem, char **key_pem,
                           struct errmsg *msg);

#endif
