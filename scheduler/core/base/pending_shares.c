#include "scheduler/core/base/pending_shares.h"

#include "common/check.h"
#include "common/mem.h"

#include <string.h>

static struct pending_share *find(const struct pending_shares *s, const char *user)
{
    struct pending_share *u;
    HASH_FIND_STR(s->by_user, user, u);
    return u;
}

uint32_t pending_shares_count(const struct pending_shares *s, const char *user)
{
    const struct pending_share *u = find(s, user);
    return u == nullptr ? 0 : u->count;
}

bool pending_shares_fit(const struct pending_shares *s, const char *user, size_t bytes)
{
    const struct pending_share *u = find(s, user);
    uint32_t count = u == nullptr ? 0 : u->count;
    uint64_t taken = u == nullptr ? 0 : u->bytes;
    bool heavy = bytes > 0 && taken + bytes > s->bytes_max - s->bytes;
    return !heavy && count < s->count_max - s->count;
}

struct pending_share *pending_shares_take(struct pending_shares *s, const char *user, size_t bytes)
{
    return pending_shares_fit(s, user, bytes) ? pending_shares_add(s, user, bytes) : nullptr;
}

struct pending_share *pending_shares_add(struct pending_shares *s, const char *user, size_t bytes)
{
    struct pending_share *u = find(s, user);
    if (u == nullptr) {
        u = mem_must(mem_zalloc(1, sizeof *u));
        memcpy(u->user, user, strnlen(user, sizeof u->user - 1));
        HASH_ADD_STR(s->by_user, user, u);
    }
    u->count++;
    u->bytes += bytes;
    s->count++;
    s->bytes += bytes;
    return u;
}

void pending_shares_give(struct pending_shares *s, struct pending_share *of, size_t bytes)
{
    CHECK(of->count > 0);
    CHECK(of->bytes >= bytes);
    of->count--;
    of->bytes -= bytes;
    s->count--;
    s->bytes -= bytes;
    if (of->count == 0) {
        HASH_DEL(s->by_user, of);
        mem_free(of);
    }
}
