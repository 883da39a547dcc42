/* The certificates of pools' machines. Thousands of machines may come and go in a day, so their
 * removal stores no revocation. Instead their certificate families (common/pki/identity.h) are
 * consecutive numbers, from a random first one, and this table has the machines that still exist:
 *
 *     first                                       next
 *       | removed | a | b | removed, removed | c | ...not issued yet
 *
 * Each gap is one revoked range, so there is at most one range more than there are machines. A join
 * changes no range: a follower or an agent that lags behind accepts the new machine.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_POOL_CERTIFICATES_H
#define SCHEDULER_STATE_POOL_CERTIFICATES_H

#include "scheduler/state/catalog.h"

enum { JOIN_KEY_DIGITS = 32 };

/* The table is in the order of the families. */
struct pool_certificate {
    char name[NAME_BYTES_MAX + 1];
    uint64_t family;
    char join_key[JOIN_KEY_DIGITS + 1]; /* see command_token_use */
    UT_hash_handle hh;
};

struct pool_certificate *pool_certificate_find(const struct catalog *c, const char *name);
/* Finds what the join with that key was given; the key may be NULL or empty. */
const struct pool_certificate *pool_certificate_of_join(const struct catalog *c, const char *key);

void family_format(uint64_t family, char out[SERIAL_FAMILY_DIGITS + 1]);
/* The family that the next machine gets. The first family is derived from the random family that
 * the leader drew for the join. INVALID. */
struct status pool_family_next(const struct catalog *c, const char *drawn, uint64_t *out,
                               struct errmsg *msg);
/* Gives the machine the family of pool_family_next, and revokes its earlier family. */
void pool_certificate_put(struct catalog *c, const char *name, uint64_t family, const char *key);
/* Revokes the machine's family. False: the table has no such name. */
bool pool_certificate_end(struct catalog *c, const char *name);

/* Both ends are included. */
struct family_range {
    uint64_t first, last;
};
/* Lists the revoked families in the arena, in ascending order. Out of memory ends the process. */
struct family_range *pool_families_revoked(const struct catalog *c, struct arena *a, size_t *count);

void pool_certificates_close(struct catalog *c);
/* Borrows from c. NOMEM. */
struct status pool_certificates_export(const struct catalog *c, struct arena *a, struct state *out);
/* CORRUPT, LIMIT. */
struct status pool_certificates_import(struct catalog *c, const struct state *s,
                                       struct errmsg *msg);
uint64_t pool_certificates_digest(const struct catalog *c, uint64_t h);

#endif
