#include "scheduler/state/pool_certificates.h"

#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/revoked_list.h"
#include "scheduler/state/values/state_hash.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct pool_certificate *pool_certificate_find(const struct catalog *c, const char *name)
{
    struct pool_certificate *p;
    HASH_FIND_STR(c->pool_certificates, name, p);
    return p;
}

const struct pool_certificate *pool_certificate_of_join(const struct catalog *c, const char *key)
{
    const struct pool_certificate *p =
        key == nullptr || key[0] == '\0' ? nullptr : c->pool_certificates;
    while (p != nullptr && strcmp(p->join_key, key) != 0) {
        p = p->hh.next;
    }
    return p;
}

/* ---- Families ---- */

void family_format(uint64_t family, char out[SERIAL_FAMILY_DIGITS + 1])
{
    (void)snprintf(out, SERIAL_FAMILY_DIGITS + 1, "%016" PRIx64, family);
}

struct status pool_family_next(const struct catalog *c, const char *drawn, uint64_t *out,
                               struct errmsg *msg)
{
    if (c->pool_family_next != 0) {
        *out = c->pool_family_next;
        return status_ok();
    }
    if (drawn == nullptr || strlen(drawn) != SERIAL_FAMILY_DIGITS || drawn[0] < '4' ||
        drawn[0] > '7') {
        return status_fail(msg, STATUS_INVALID, "the join has no certificate family");
    }
    /* With this bit clear, counting never reaches the digit that marks a serial as having one. */
    *out = strtoull(drawn, nullptr, 16) & ~(UINT64_C(1) << 59);
    return status_ok();
}

static void certificate_add(struct catalog *c, const struct pool_certificate *like)
{
    struct pool_certificate *p = mem_must(mem_dup(like, sizeof *like));
    HASH_ADD_STR(c->pool_certificates, name, p);
}

void pool_certificate_put(struct catalog *c, const char *name, uint64_t family, const char *key)
{
    (void)pool_certificate_end(c, name);
    struct pool_certificate p = {.family = family};
    (void)snprintf(p.name, sizeof p.name, "%s", name);
    (void)snprintf(p.join_key, sizeof p.join_key, "%s", key == nullptr ? "" : key);
    certificate_add(c, &p);
    c->pool_family_first = c->pool_family_next == 0 ? family : c->pool_family_first;
    c->pool_family_next = family + 1;
}

/* NULL stands for either end of the table. The gap is empty if its first is above its last. */
static struct family_range gap_between(const struct catalog *c,
                                       const struct pool_certificate *before,
                                       const struct pool_certificate *after)
{
    return (struct family_range){
        .first = before == nullptr ? c->pool_family_first : before->family + 1,
        .last = (after == nullptr ? c->pool_family_next : after->family) - 1};
}

bool pool_certificate_end(struct catalog *c, const char *name)
{
    struct pool_certificate *p = pool_certificate_find(c, name);
    if (p == nullptr) {
        return false;
    }
    revoked_list_range_added(c, gap_between(c, p->hh.prev, p->hh.next));
    HASH_DEL(c->pool_certificates, p);
    mem_free(p);
    return true;
}

struct family_range *pool_families_revoked(const struct catalog *c, struct arena *a, size_t *count)
{
    struct family_range *ranges =
        mem_must(arena_zalloc(a, HASH_COUNT(c->pool_certificates) + 1, sizeof *ranges));
    const struct pool_certificate *before = nullptr, *after = c->pool_certificates;
    *count = 0;
    while (c->pool_family_next != 0) {
        ranges[*count] = gap_between(c, before, after);
        *count += ranges[*count].first <= ranges[*count].last;
        if (after == nullptr) {
            break;
        }
        before = after;
        after = after->hh.next;
    }
    return ranges;
}

/* ---- Snapshot ---- */

void pool_certificates_close(struct catalog *c)
{
    struct pool_certificate *p, *next;
    HASH_ITER(hh, c->pool_certificates, p, next) {
        HASH_DEL(c->pool_certificates, p);
        mem_free(p);
    }
}

struct status pool_certificates_export(const struct catalog *c, struct arena *a, struct state *out)
{
    out->pool_certificates =
        arena_zalloc(a, HASH_COUNT(c->pool_certificates), sizeof out->pool_certificates[0]);
    if (out->pool_certificates == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (const struct pool_certificate *p = c->pool_certificates; p != nullptr; p = p->hh.next) {
        out->pool_certificates[out->pool_certificates_count++] = (struct state_pool_certificate){
            .name = p->name, .family = p->family, .join_key = p->join_key};
    }
    out->pool_family_first = c->pool_family_first;
    out->pool_family_next = c->pool_family_next;
    return status_ok();
}

struct status pool_certificates_import(struct catalog *c, const struct state *s, struct errmsg *msg)
{
    uint64_t lowest = s->pool_family_first;
    if ((lowest == 0) != (s->pool_family_next == 0) || lowest > s->pool_family_next) {
        return status_fail(msg, STATUS_CORRUPT, "the families of pool certificates are invalid");
    }
    for (size_t i = 0; i < s->pool_certificates_count; i++) {
        const struct state_pool_certificate *from = &s->pool_certificates[i];
        struct pool_certificate p = {.family = from->family};
        TRY(catalog_take_text("machine", from->name, p.name, sizeof p.name, msg));
        TRY(catalog_take_text("join key", from->join_key, p.join_key, sizeof p.join_key, msg));
        if (p.family < lowest || p.family >= s->pool_family_next ||
            pool_certificate_find(c, p.name) != nullptr) {
            return status_fail(msg, STATUS_CORRUPT, "the certificate of %s is out of order",
                               p.name);
        }
        lowest = p.family + 1;
        certificate_add(c, &p);
    }
    c->pool_family_first = s->pool_family_first;
    c->pool_family_next = s->pool_family_next;
    return status_ok();
}

uint64_t pool_certificates_digest(const struct catalog *c, uint64_t h)
{
    for (const struct pool_certificate *p = c->pool_certificates; p != nullptr; p = p->hh.next) {
        h = state_hash(state_hash_word(h, p->family), p->name, strlen(p->name) + 1);
        h = state_hash(h, p->join_key, strlen(p->join_key) + 1);
    }
    return state_hash_word(state_hash_word(h, c->pool_family_first), c->pool_family_next);
}
