#include "scheduler/core/access/audit_counts.h"

#include "common/dates.h"
#include "common/mem.h"
#include "common/share.h"
#include "scheduler/core/base/core_internal.h"

#include <stdio.h>
#include <string.h>

enum { TEXT_BYTES = AUDIT_TEXT_BYTES_MAX + 1, KEY_BYTES = 1 + 4 * TEXT_BYTES };

#define SINCE "since="

char *audit_text_put(char *at, const char *text)
{
    size_t size = text == nullptr ? 0 : strnlen(text, AUDIT_TEXT_BYTES_MAX);
    memcpy(at, size == 0 ? "" : text, size);
    at[size] = '\0';
    return at + size + 1;
}

/* ---- Holders ---- */

/* An owner can create any number of tokens and invited users, so their namespace holds for them. */
struct audit_holder *audit_holder_get(struct core *c, const char *who)
{
    char name[TEXT_BYTES];
    (void)audit_text_put(name, who);
    const char *slash = strchr(name, '/');
    const struct access_token *k =
        slash == nullptr ? nullptr : access_token_find(&c->catalog.access, slash + 1);
    const struct access_user *u =
        slash == nullptr ? nullptr : access_user_find(&c->catalog.access, slash + 1);
    if (k != nullptr) {
        (void)audit_text_put(name, access_scope_namespace(&k->scope).text);
    } else if (u != nullptr && u->invited) {
        const struct access_scope *scope =
            u->holdings != nullptr ? &u->holdings->scope : &access_cluster;
        (void)audit_text_put(name, access_scope_namespace(scope).text);
    } else if (strncmp(name, "join/", strlen("join/")) == 0) {
        name[strlen("join/")] = '\0';
    }
    struct audit_holder *h;
    HASH_FIND_STR(c->audit.holders, name, h);
    if (h == nullptr && (h = mem_zalloc(1, sizeof *h)) != nullptr) {
        (void)audit_text_put(h->name, name);
        HASH_ADD_STR(c->audit.holders, name, h);
    }
    return h;
}

void audit_holder_tidy(struct audit *a, struct audit_holder *h)
{
    if (h != nullptr && h->sums == 0 && h->items == 0) {
        HASH_DEL(a->holders, h);
        mem_free(h);
    }
}

/* ---- Sums ---- */

/* NULL: there is none, and `create` or the memory allows no new one. */
static struct audit_sum *sum_of(struct audit_sum **table, const struct audit_entry *e, bool create)
{
    char key[KEY_BYTES];
    key[0] = (char)status_from_wire(e->code);
    char *end = audit_text_put(audit_text_put(key + 1, e->who), e->action);
    size_t size = (size_t)(audit_text_put(audit_text_put(end, e->object), e->detail) - key);
    struct audit_sum *s;
    HASH_FIND(hh, *table, key, size, s);
    if (s == nullptr && create && (s = mem_zalloc(1, sizeof *s + size)) != nullptr) {
        memcpy(s->key, key, size);
        HASH_ADD_KEYPTR(hh, *table, s->key, size, s);
    }
    return s;
}

/* As sum_of, within the holder's share of the table. */
static struct audit_sum *sum_held(struct audit *a, struct audit_holder *h,
                                  const struct audit_entry *e)
{
    bool fits = h != nullptr && share_fits((struct share_use){h->sums + 1, HASH_COUNT(a->sums) + 1},
                                           AUDIT_COUNTS_MAX);
    struct audit_sum *s = sum_of(&a->sums, e, fits);
    if (s != nullptr && fits && s->holder == nullptr) {
        s->holder = h;
        h->sums++;
    }
    return s;
}

/* A request that fails, or names what is no function, can name anything: it gets few sums. */
static struct audit_sum *sum_make(struct core *c, struct audit_holder *h,
                                  const struct audit_entry *e)
{
    struct audit *a = &c->audit;
    bool few = e->code != STATUS_OK ||
               catalog_function_find(&c->catalog, e->object == nullptr ? "" : e->object) == nullptr;
    struct audit_sum *s = !few ? sum_held(a, h, e) : nullptr;
    if (s != nullptr) {
        return s;
    }
    struct audit_entry wider = {.who = e->who, .action = e->action, .object = "*", .code = e->code};
    struct audit_sum *any = sum_held(a, h, &wider);
    if (any == nullptr) {
        wider.who = "*";
        return sum_of(&a->sums, &wider, HASH_COUNT(a->sums) < 3 * AUDIT_COUNTS_MAX);
    }
    if (few && any->objects < AUDIT_REFUSED_OBJECTS_MAX) {
        any->objects++;
        s = sum_held(a, h, e);
    }
    return s == nullptr ? any : s;
}

void audit_sum_add(struct core *c, const struct audit_entry *e)
{
    struct audit_sum *s = sum_of(&c->audit.sums, e, false);
    if (s == nullptr) {
        struct audit_holder *h = audit_holder_get(c, e->who);
        s = sum_make(c, h, e);
        audit_holder_tidy(&c->audit, h);
    }
    if (s != nullptr) {
        s->count += e->count;
    }
}

/* A count that came back after a failed commit, or from another scheduler, keeps its start. */
struct audit_entry audit_sum_entry(const struct audit *a, const struct audit_sum *s,
                                   uint64_t now_ms, char detail[AUDIT_TEXT_BYTES_MAX + 1])
{
    struct audit_entry e = {.code = (uint8_t)s->key[0], .who = s->key + 1, .count = s->count};
    e.action = e.who + strlen(e.who) + 1;
    e.object = e.action + strlen(e.action) + 1;
    e.detail = e.object + strlen(e.object) + 1;
    if (strncmp(e.detail, SINCE, strlen(SINCE)) != 0) {
        char since[DATE_STRING_BYTES];
        date_format(a->sums_due_us == 0 ? now_ms : a->sums_since_ms, since);
        (void)snprintf(detail, TEXT_BYTES, SINCE "%s%s%.200s", since,
                       e.detail[0] == '\0' ? "" : " ", e.detail);
        e.detail = detail;
    }
    return e;
}

void audit_sum_remove(struct audit *a, struct audit_sum *s)
{
    HASH_DEL(a->sums, s);
    if (s->holder != nullptr) {
        s->holder->sums--;
        audit_holder_tidy(a, s->holder);
    }
    mem_free(s);
    a->sums_due_us = a->sums == nullptr ? 0 : a->sums_due_us;
}

/* ---- Repeats ---- */

/* A full table starts again, so that nobody can keep repeats out of it. */
bool audit_repeats(struct audit *a, const struct audit_entry *e)
{
    if (HASH_COUNT(a->repeats) >= AUDIT_COUNTS_MAX) {
        audit_repeats_clear(a);
    }
    struct audit_sum *s = sum_of(&a->repeats, e, true);
    return s != nullptr && ++s->count > AUDIT_REPEATS_MAX;
}

void audit_repeats_clear(struct audit *a)
{
    while (a->repeats != nullptr) {
        struct audit_sum *s = a->repeats;
        HASH_DEL(a->repeats, s);
        mem_free(s);
    }
}
