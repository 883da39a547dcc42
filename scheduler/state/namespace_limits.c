#include "scheduler/state/namespace_limits.h"

#include "common/function/manifest_limits.h"
#include "proto/codec.h"
#include "proto/stored_versions.h"
#include "scheduler/state/pool_joins.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    SPEC_STEP_BYTES = 1 << 20, /* more than the largest specification */
    /* Break-glass access adds bindings beyond any limit, and a snapshot must still hold them. */
    EMERGENCY_BINDINGS = 1000,
};
static_assert(2 * ACCESS_BINDINGS_MAX <= CODEC_LIST_MAX && 2 * ACCESS_USERS_MAX <= CODEC_LIST_MAX,
              "a snapshot's lists hold all bindings and users");

static const struct {
    const char *name, *noun, *advice;
    uint64_t limit, step;
} kinds[STORED_KINDS] = {
    [STORED_FUNCTIONS] = {"functions", "functions", "delete unused functions",
                          CATALOG_FUNCTIONS_MAX, 1},
    [STORED_SPEC_BYTES] = {"spec_bytes", "bytes of function specifications",
                           "delete unused functions", CATALOG_SPEC_BYTES_MAX, SPEC_STEP_BYTES},
    [STORED_SECRETS] = {"secrets", "secrets", "delete unused secrets", CATALOG_SECRETS_MAX, 1},
    [STORED_SECRET_BYTES] = {"secret_bytes", "bytes of secrets", "delete unused secrets",
                             CATALOG_SECRET_BYTES_MAX, SECRET_BYTES_MAX},
    [STORED_API_TOKENS] = {"api_tokens", "API tokens", "see skep token revoke", ACCESS_TOKENS_MAX,
                           1},
    [STORED_BINDINGS] = {"bindings", "bindings", "see skep access revoke", ACCESS_BINDINGS_MAX, 1},
    [STORED_JOIN_TOKENS] = {"join_tokens", "join tokens", "wait until some expire",
                            CATALOG_TOKENS_MAX, 1},
};

struct access_scope namespace_of_grant(const char *grant)
{
    const char *at = grant == nullptr ? nullptr : strchr(grant, '@');
    struct access_scope scope;
    return at != nullptr && status_is_ok(access_scope_parse(at + 1, &scope, nullptr))
               ? access_scope_namespace(&scope)
               : access_cluster;
}

/* ---- Counting ---- */

struct holder {
    struct access_scope space;
    uint64_t held;
    UT_hash_handle hh;
};

/* The result of one scan of a table. */
struct limit_tally {
    struct holder *holders;
    uint64_t total;
};

static void tally_add(struct limit_tally *t, struct access_scope scope, uint64_t amount)
{
    const struct access_scope space = access_scope_namespace(&scope);
    struct holder *h;
    HASH_FIND_STR(t->holders, space.text, h);
    if (h == nullptr) {
        h = mem_must(mem_zalloc(1, sizeof *h));
        h->space = space;
        HASH_ADD_STR(t->holders, space.text, h);
    }
    h->held += amount;
    t->total += amount;
}

static void tally_close(struct limit_tally *t)
{
    struct holder *h, *next;
    HASH_ITER(hh, t->holders, h, next) {
        HASH_DEL(t->holders, h);
        mem_free(h);
    }
}

static uint64_t secret_bytes(const struct secret *s)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < s->count; i++) {
        bytes += s->versions[i].size;
    }
    return bytes;
}

static void tally_access(const struct catalog *c, enum stored kind, struct limit_tally *t)
{
    if (kind == STORED_API_TOKENS) {
        for (const struct access_token *k = c->access.tokens; k != nullptr; k = k->hh.next) {
            tally_add(t, k->scope, k->until_ms > c->time_ms);
        }
    } else if (kind == STORED_BINDINGS) {
        for (const struct access_binding *b = c->access.bindings; b != nullptr; b = b->hh.next) {
            /* What a deploy creates counts for the deployer's namespace. */
            tally_add(t, b->caller[0] != '\0' ? access_scope_of(b->caller) : b->scope,
                      access_binding_live(b, c->time_ms));
        }
    } else {
        for (const struct catalog_token *k = c->tokens; k != nullptr; k = k->hh.next) {
            tally_add(t, namespace_of_grant(k->grant),
                      k->expires_ms >= c->time_ms && !token_is_of_machine(k));
        }
    }
}

static struct limit_tally tally_of(const struct catalog *c, enum stored kind)
{
    struct limit_tally t = {.total = 0};
    if (kind == STORED_FUNCTIONS || kind == STORED_SPEC_BYTES) {
        for (const struct catalog_function *f = c->functions; f != nullptr; f = f->hh.next) {
            tally_add(&t, access_scope_of(f->name), kind == STORED_FUNCTIONS ? 1 : f->spec_bytes);
        }
    } else if (kind == STORED_SECRETS || kind == STORED_SECRET_BYTES) {
        for (const struct secret *s = c->secrets.secrets; s != nullptr; s = s->hh.next) {
            tally_add(&t, access_scope_of(s->name), kind == STORED_SECRETS ? 1 : secret_bytes(s));
        }
    } else {
        tally_access(c, kind, &t);
    }
    return t;
}

/* Whether no namespace can be at its bound. The sizes include what has expired. */
static bool has_plenty(const struct catalog *c, enum stored kind, uint64_t more)
{
    const uint64_t sizes[STORED_KINDS] = {
        [STORED_FUNCTIONS] = HASH_COUNT(c->functions),
        [STORED_SPEC_BYTES] = c->spec_bytes,
        [STORED_SECRETS] = HASH_COUNT(c->secrets.secrets),
        [STORED_SECRET_BYTES] = c->secrets.bytes,
        [STORED_API_TOKENS] = HASH_COUNT(c->access.tokens),
        [STORED_BINDINGS] = HASH_COUNT(c->access.bindings),
        [STORED_JOIN_TOKENS] = HASH_COUNT(c->tokens),
    };
    return sizes[kind] + more <= kinds[kind].limit;
}

static struct stored_use use_of(const struct catalog *c, enum stored kind, struct share_use use)
{
    const uint64_t limit = kinds[kind].limit, others = use.total - use.own;
    const uint64_t left = others < limit ? limit - others : 0;
    const bool shared = catalog_cluster_version(c) >= VERSION_10;
    return (struct stored_use){.name = kinds[kind].name,
                               .noun = kinds[kind].noun,
                               .used = use.own,
                               .bound = shared ? share_bound(use, limit) : left};
}

struct stored_use namespace_use(const struct catalog *c, enum stored kind, const char *space)
{
    struct limit_tally t = tally_of(c, kind);
    const struct holder *h;
    HASH_FIND_STR(t.holders, space, h);
    const struct share_use use = {.own = h == nullptr ? 0 : h->held, .total = t.total};
    tally_close(&t);
    return use_of(c, kind, use);
}

/* ---- Bounds ---- */

struct status namespace_fits(const struct catalog *c, enum stored kind, const char *space,
                             uint64_t more, struct errmsg *msg)
{
    if (catalog_cluster_version(c) < VERSION_10 || more == 0 || has_plenty(c, kind, more)) {
        return status_ok();
    }
    const struct stored_use use = namespace_use(c, kind, space);
    if (use.used + more <= use.bound) {
        return status_ok();
    }
    return status_fail(msg, STATUS_LIMIT,
                       "%s %s would have %" PRIu64 " %s, and its limit is %" PRIu64 "; %s",
                       strcmp(space, access_cluster.text) == 0 ? "the scope" : "namespace", space,
                       use.used + more, use.noun, use.bound, kinds[kind].advice);
}

uint64_t namespaces_total_max(const struct catalog *c, enum stored kind)
{
    if (catalog_cluster_version(c) < VERSION_10) {
        return kinds[kind].limit;
    }
    return 2 * kinds[kind].limit - (kind == STORED_BINDINGS ? EMERGENCY_BINDINGS : 0);
}

uint64_t namespaces_users_max(const struct catalog *c)
{
    return ACCESS_USERS_MAX * (catalog_cluster_version(c) < VERSION_10 ? 1U : 2U);
}

void namespaces_full(const struct catalog *c, enum stored kind,
                     void (*fn)(void *data, const char *space, const struct stored_use *use),
                     void *data)
{
    if (has_plenty(c, kind, kinds[kind].step)) {
        return;
    }
    struct limit_tally t = tally_of(c, kind);
    for (const struct holder *h = t.holders; h != nullptr; h = h->hh.next) {
        const struct stored_use use = use_of(c, kind, (struct share_use){h->held, t.total});
        if (use.used + kinds[kind].step > use.bound && !access_scope_is_cluster(&h->space)) {
            fn(data, h->space.text, &use);
        }
    }
    tally_close(&t);
}
