/* The schedulers' addresses, which cells are kept from, by the names of a configuration.
 *
 * Thread: any; no shared state. Looking names up blocks. */
#ifndef AGENT_EGRESS_SHIELD_H
#define AGENT_EGRESS_SHIELD_H

#include "common/function/egress_rule.h"

enum { SHIELD_MAX = 64 }; /* names, and addresses */

struct shield {
    struct ip_range ranges[SHIELD_MAX];
    uint64_t names[SHIELD_MAX]; /* hashes */
    size_t count;
};

/* The addresses that names resolve to. */
struct shield_found {
    struct ip_range ranges[SHIELD_MAX];
    uint8_t names[SHIELD_MAX]; /* of each address: the index of its name */
    size_t count;
    int errors[SHIELD_MAX]; /* of each name: getaddrinfo's, or 0 */
};

/* Looks up names (HOST:PORT), SHIELD_MAX at most. */
void shield_look_up(char *const *addresses, size_t count, struct shield_found *out);

/* Puts together what was found; a name that was not found keeps the addresses that it had.
 * UNAVAILABLE: some names have no address; *out has the others all the same. */
struct status shield_next(const struct shield *before, char *const *addresses, size_t count,
                          const struct shield_found *found, struct shield *out, struct errmsg *msg);
/* Do both hold the same addresses? */
bool shield_equal(const struct shield *a, const struct shield *b);

#endif
