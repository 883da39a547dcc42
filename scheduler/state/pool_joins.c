#include "scheduler/state/pool_joins.h"

#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/pool_certificates.h"
#include "scheduler/state/pools.h"

#include <stdio.h>
#include <string.h>

bool token_is_reusable(const struct catalog_token *t)
{
    return t->pool[0] != '\0' && t->name[0] == '\0';
}

bool token_is_of_machine(const struct catalog_token *t)
{
    return t->pool[0] != '\0' && t->name[0] != '\0';
}

void pool_join_name(const char *pool, const struct digest *join, char out[NAME_BYTES_MAX + 1])
{
    static const char digits[] = "0123456789abcdefghjkmnpqrstvwxyz";
    char suffix[MACHINE_SUFFIX_BYTES + 1] = "";
    for (size_t i = 0; i < MACHINE_SUFFIX_BYTES; i++) {
        suffix[i] = digits[join->v[DIGEST_BYTES - 1 - i] % (sizeof digits - 1)];
    }
    (void)snprintf(out, NAME_BYTES_MAX + 1, "%s-%s", pool, suffix);
}

static bool is_agent(const char *role)
{
    return strcmp(role, role_name(ROLE_AGENT)) == 0;
}

bool pool_join_is_numbered(const struct catalog *c, const char *role, const char *name)
{
    return is_agent(role) &&
           (catalog_machine_find(c, name) != nullptr || pool_certificate_find(c, name) != nullptr);
}

/* NULL unless the machine is expected to join, and has not yet. */
static const struct catalog_machine *ordered_find(const struct catalog *c, const char *name)
{
    const struct catalog_machine *m = catalog_machine_find(c, name);
    return m != nullptr && (m->state == MACHINE_WANTED || m->state == MACHINE_BOOTING) &&
                   pool_certificate_find(c, name) == nullptr
               ? m
               : nullptr;
}

/* ---- New tokens ---- */

static struct status machine_token_fits(const struct catalog *c, const char *name,
                                        struct errmsg *msg)
{
    unsigned all = 0, own = 0;
    for (const struct catalog_token *t = c->tokens; t != nullptr; t = t->hh.next) {
        all += token_is_of_machine(t);
        own += token_is_of_machine(t) && strcmp(t->name, name) == 0;
    }
    if (own >= MACHINE_TOKENS_EACH_MAX) {
        return status_fail(msg, STATUS_LIMIT, "machine %s has %u join tokens, which is the limit",
                           name, own);
    }
    return all < MACHINE_TOKENS_MAX
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT,
                             "ordered machines have %u join tokens, which is the limit", all);
}

struct status pool_token_describe(const struct catalog *c, const struct command_token_create *m,
                                  struct catalog_token *t, struct errmsg *msg)
{
    const char *pool = m->pool == nullptr ? "" : m->pool;
    const struct catalog_machine *ordered = is_agent(t->role) ? ordered_find(c, t->name) : nullptr;
    if (ordered != nullptr && (pool[0] == '\0' || strcmp(pool, ordered->pool->name) == 0)) {
        (void)snprintf(t->pool, sizeof t->pool, "%s", ordered->pool->name);
        return machine_token_fits(c, t->name, msg);
    }
    if (pool[0] == '\0') {
        return status_ok();
    }
    if (!is_agent(t->role)) {
        return status_fail(msg, STATUS_INVALID, "--pool is for --role agent");
    }
    if (t->name[0] != '\0') {
        return status_fail(msg, STATUS_NOT_FOUND, "pool %.63s expects no machine %s to join", pool,
                           t->name);
    }
    if (m->uses < 1 || m->uses > POOL_TOKEN_USES_MAX) {
        return status_fail(msg, STATUS_INVALID, "uses: not between 1 and %d", POOL_TOKEN_USES_MAX);
    }
    TRY(pools_external_check(c, pool, nullptr, msg));
    t->uses_max = m->uses;
    return catalog_take_text("pool", pool, t->pool, sizeof t->pool, msg);
}

/* ---- Joins ---- */

struct status pool_join_check(const struct catalog *c, const struct catalog_token *t,
                              const char *name, struct errmsg *msg)
{
    if (token_is_of_machine(t) && ordered_find(c, name) == nullptr) {
        return status_fail(msg, STATUS_DENIED, "pool %s no longer expects machine %.63s to join",
                           t->pool, name);
    }
    if (!token_is_reusable(t)) {
        return status_ok();
    }
    if (t->uses >= t->uses_max) {
        return status_fail(msg, STATUS_DENIED, "join token %.40s is used up: it had %u use%s",
                           t->id, t->uses_max, t->uses_max == 1 ? "" : "s");
    }
    if (catalog_node_find(c, name) != nullptr || pool_join_is_numbered(c, t->role, name) ||
        catalog_revoked_find(c, t->role, name) != nullptr) {
        return status_fail(msg, STATUS_EXISTS, "the name %.63s is taken", name);
    }
    return pools_external_check(c, t->pool, name, msg);
}

void pool_join_record(struct catalog *c, struct catalog_token *t, const char *name)
{
    if (token_is_reusable(t)) {
        t->uses++;
        pools_external_join(c, t->pool, name);
    } else {
        machine_tokens_delete(c, name);
    }
}

/* ---- The end of tokens ---- */

void machine_tokens_delete(struct catalog *c, const char *machine)
{
    struct catalog_token *t, *next;
    HASH_ITER(hh, c->tokens, t, next) {
        if (token_is_of_machine(t) && strcmp(t->name, machine) == 0) {
            HASH_DEL(c->tokens, t);
            mem_free(t);
        }
    }
}

void pool_tokens_end(struct catalog *c, const char *pool)
{
    for (struct catalog_token *t = c->tokens; t != nullptr; t = t->hh.next) {
        if (token_is_reusable(t) && strcmp(t->pool, pool) == 0 && t->ended[0] == '\0') {
            (void)snprintf(t->ended, sizeof t->ended, "its pool was deleted");
        }
    }
}
