/* Who has how much of the room for proposals about durable work. A user may take as much as is left
 * for all others: half of it alone, a third each when there are two, and so on, so that whoever
 * comes next finds room. */
#ifndef SCHEDULER_CORE_BASE_PENDING_SHARES_H
#define SCHEDULER_CORE_BASE_PENDING_SHARES_H

#include "common/hash.h"
#include "common/pki/identity.h"

#include <stddef.h>
#include <stdint.h>

/* One user's. */
struct pending_share {
    char user[2 * NAME_BYTES_MAX]; /* or a tenant */
    uint32_t count;
    uint64_t bytes;
    UT_hash_handle hh;
};

/* All zeros, but for the limits: nothing is taken. */
struct pending_shares {
    uint32_t count_max;
    uint64_t bytes_max;
    uint32_t count;
    uint64_t bytes;
    struct pending_share *by_user;
};

/* Takes room for one proposal of that many bytes, for pending_shares_give. NULL: the user has his
 * share. Ends the process when out of memory. */
struct pending_share *pending_shares_take(struct pending_shares *s, const char *user, size_t bytes);
/* Whether pending_shares_take would succeed. */
bool pending_shares_fit(const struct pending_shares *s, const char *user, size_t bytes);
/* As pending_shares_take, without a limit. */
struct pending_share *pending_shares_add(struct pending_shares *s, const char *user, size_t bytes);
uint32_t pending_shares_count(const struct pending_shares *s, const char *user);
/* Gives back what pending_shares_take or pending_shares_add took. */
void pending_shares_give(struct pending_shares *s, struct pending_share *of, size_t bytes);

#endif
