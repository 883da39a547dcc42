/* The set of what is revoked, and the one rule that judges a certificate by it. Asked inside the
 * handshake, by schedulers and agents.
 *
 *     SERIAL              that certificate and its family (common/pki/identity.h)
 *     ROLE/NAME           all certificates of that name
 *     ROLE/NAME#FAMILY    all but those of that family: the name was given anew
 *     FAMILY-FAMILY       all certificates of the families in that range, both ends included
 *
 * Thread: the loop's. */
#ifndef COMMON_NET_REVOCATIONS_H
#define COMMON_NET_REVOCATIONS_H

#include "common/pki/identity.h"
#include "common/status.h"

struct revocations;

/* NULL when out of memory. */
struct revocations *revocations_new(void);
void revocations_free(struct revocations *r);
/* Replaces the whole set, by texts of these forms. NOMEM; unchanged then. */
struct status revocations_set(struct revocations *r, const char *const *what, size_t count);
/* Adds one text, in place of an earlier one of that name. NOMEM; unchanged then. */
struct status revocations_add(struct revocations *r, const char *what);
bool revocations_hit(const struct revocations *r, const struct identity *peer);

#endif
