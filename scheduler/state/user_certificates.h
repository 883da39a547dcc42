/* The certificates that users hold, one for each machine: a family, with the newest serial that the
 * leader has seen. The list lets an administrator revoke one machine, and lets the leader warn
 * before a user's last certificate expires. Logins by single sign-on are not listed.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_USER_CERTIFICATES_H
#define SCHEDULER_STATE_USER_CERTIFICATES_H

#include "scheduler/state/catalog.h"

enum {
    USER_CERTIFICATE_S = 45 * 24 * 3600, /* from version 19 on */
    /* At either limit, the certificate that was seen longest ago is no longer listed. */
    USER_CERTIFICATES_MAX = 100000,
    USER_CERTIFICATES_USER_MAX = 32,
    USER_CERTIFICATE_ADDRESS_BYTES = 64,
};

struct user_certificate {
    char family[SERIAL_FAMILY_DIGITS + 1];
    char user[NAME_BYTES_MAX + 1];
    char serial[SERIAL_STRING_BYTES];             /* before the first use: the family, and zeros */
    char address[USER_CERTIFICATE_ADDRESS_BYTES]; /* of the last use */
    uint64_t time_ms, seen_ms, until_ms;
    UT_hash_handle hh;
};

/* Finds the certificate of the serial's family. */
const struct user_certificate *user_certificate_find(const struct access *a, const char *serial);
/* Whether a revocation or a link to the identity provider has ended it. */
bool user_certificate_has_ended(const struct catalog *c, const struct user_certificate *k);
/* Whether a revocation covers a user's certificate, which need not be listed. */
bool user_certificate_is_revoked(const struct catalog *c, const struct identity *who);

/* ---- For scheduler/state ---- */

/* Records a use, or a join if seen_ms is 0. A serial without a family is ignored. */
void user_certificate_put(struct catalog *c, const struct state_certificate *k);
/* Forgets the certificate that a revocation names by a serial. */
void user_certificates_revoke(struct access *a, const char *what);

void user_certificates_close(struct access *a);
/* As the functions of access.h. Of two certificates of one family, the import keeps the first. */
struct status user_certificates_export(const struct access *a, struct arena *arena,
                                       struct state *out);
void user_certificates_import(struct access *a, const struct state *s);
uint64_t user_certificates_digest(uint64_t h, const struct access *a);

#endif
