#include "scheduler/core/base/decisions.h"

#include "scheduler/core/base/core_internal.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

/* An event that repeats within this time is one entry, if that is one of the newest. */
enum { DECISIONS_SAME_MS = 10 * 60 * 1000, DECISIONS_LOOK_BACK = 256 };

/* ---- Groups ---- */

/* The first group loses the next entry: the largest, and among equals the longest unused. */
static int compare_ranks(const struct decision_group *a, const struct decision_group *b)
{
    return a->count != b->count   ? (a->count > b->count ? -1 : 1)
           : a->order != b->order ? (a->order < b->order ? -1 : 1)
                                  : strcmp(a->name, b->name);
}

#define UNUSED_STATIC __attribute__((unused)) static
RB_GENERATE_INTERNAL(decision_ranks, decision_group, rank, compare_ranks, UNUSED_STATIC)

static struct decision_group *child_find(const struct decision_group *parent, const char *name)
{
    struct decision_group *g;
    HASH_FIND_STR(parent->children, name, g);
    return g;
}

static struct decision_group *child_get(struct decision_group *parent, const char *name)
{
    struct decision_group *g = child_find(parent, name);
    if (g == nullptr) {
        g = mem_must(mem_zalloc(1, sizeof *g));
        (void)snprintf(g->name, sizeof g->name, "%s", name);
        g->parent = parent;
        HASH_ADD_STR(parent->children, name, g);
        RB_INSERT(decision_ranks, &parent->ranks, g);
    }
    return g;
}

static struct decision_group *function_find(const struct decisions *d, const char *function)
{
    struct name space;
    qname_namespace(function, &space);
    const struct decision_group *g = child_find(&d->namespaces, space.text);
    return g == nullptr ? nullptr : child_find(g, function);
}

/* Counts an added entry of that order, or with order 0 a removed entry, in the group and above it.
 * Frees the groups that become empty. */
static void group_count(struct decision_group *g, uint64_t order)
{
    for (struct decision_group *parent; g != nullptr; g = parent) {
        parent = g->parent;
        if (parent != nullptr) {
            RB_REMOVE(decision_ranks, &parent->ranks, g);
        }
        g->count = order != 0 ? g->count + 1 : g->count - 1;
        g->order = order != 0 ? order : g->order;
        if (parent != nullptr && g->count > 0) {
            RB_INSERT(decision_ranks, &parent->ranks, g);
        } else if (parent != nullptr) {
            HASH_DEL(parent->children, g);
            mem_free(g);
        }
    }
}

/* The function with the longest list in the group; the group itself if it has no children. */
static struct decision_group *group_largest(struct decision_group *g)
{
    while (g->children != nullptr) {
        g = RB_MIN(decision_ranks, &g->ranks);
    }
    return g;
}

/* ---- Entries ---- */

static uint32_t entry_hash(const char *subject, const char *text)
{
    uint64_t hash = hash_fnv1a(HASH_FNV1A, subject, strlen(subject));
    return (uint32_t)hash_fnv1a(hash, text, strlen(text));
}

/* A quote may begin within parentheses. */
static void text_unquote(char text[REASON_BYTES_MAX])
{
    if (quote_erase(text, REASON_BYTES_MAX) && strchr(text, '(') != nullptr &&
        strchr(text, ')') == nullptr) {
        text[strlen(text)] = ')';
    }
}

static void entry_unquote(struct decisions *d, struct decision *e)
{
    if (e->quotes) {
        DL_DELETE2(d->quoting, e, quoting_prev, quoting_next);
        text_unquote(e->text);
        e->hash = entry_hash(e->subject, e->text);
        e->quotes = false;
    }
}

static void oldest_remove(struct decisions *d, struct decision_group *g)
{
    struct decision *e = g->entries;
    entry_unquote(d, e);
    DL_DELETE(g->entries, e);
    mem_free(e);
    group_count(g, 0);
}

/* Frees the group too, unless it is a member of struct decisions. NULL: nothing to do. */
static void group_clear(struct decisions *d, struct decision_group *g)
{
    for (uint32_t left = g == nullptr ? 0 : g->count; left > 0; left--) {
        oldest_remove(d, group_largest(g));
    }
}

void decisions_close(struct decisions *d)
{
    group_clear(d, &d->cluster);
    group_clear(d, &d->namespaces);
}

/* The entry of the same event, if it happened lately; NULL: there is none. */
static struct decision *entry_find(const struct decision_group *g, const struct decision *like)
{
    struct decision *e = g->entries;
    for (uint32_t k = 0; k < g->count && k < DECISIONS_LOOK_BACK; k++) {
        e = e->prev;
        if (e->hash == like->hash && e->unix_ms + DECISIONS_SAME_MS > like->unix_ms &&
            strcmp(e->subject, like->subject) == 0 && strcmp(e->text, like->text) == 0) {
            return e;
        }
    }
    return nullptr;
}

static void entry_put(struct decisions *d, struct decision_group *g, struct decision *event)
{
    event->hash = entry_hash(event->subject, event->text);
    struct decision *e = entry_find(g, event);
    d->order++;
    if (e == nullptr) {
        e = mem_must(mem_dup(event, sizeof *event));
        e->first_ms = event->unix_ms;
        e->function = g->name;
        DL_APPEND(g->entries, e);
        if (e->quotes) {
            DL_APPEND2(d->quoting, e, quoting_prev, quoting_next);
        }
        group_count(g, d->order);
    }
    e->unix_ms = event->unix_ms;
    e->quoted_ms = event->quoted_ms;
    e->times++;
    e->order = d->order;
    if (g->count > CORE_DECISIONS_MAX) {
        oldest_remove(d, g);
    } else if (d->namespaces.count > DECISIONS_TOTAL_MAX) {
        oldest_remove(d, group_largest(&d->namespaces));
    }
}

bool quote_has_expired(const struct core *c, struct core_time now, uint64_t quoted_ms)
{
    return jobs_gone_ms(&c->catalog.jobs, quoted_ms) <= durable_wall_ms(c, now);
}

static bool quote_of_error_is_allowed(const struct core *c, struct id128 invocation)
{
    return jobs_find(&c->catalog.jobs, invocation) != nullptr &&
           !core_invocation_sensitive(c, invocation);
}

static bool has_expired(const struct core *c, struct core_time now, const struct decision *e)
{
    return quote_has_expired(c, now, e->quoted_ms) ||
           (!id_is_zero(e->invocation) && !quote_of_error_is_allowed(c, e->invocation));
}

void decisions_add(struct core *c, struct core_time now, const char *subject, const char *format,
                   ...)
{
    struct decision e = {.unix_ms = now.unix_ms};
    (void)snprintf(e.subject, sizeof e.subject, "%s", subject);
    va_list args;
    va_start(args, format);
    (void)vsnprintf(e.text, sizeof e.text, format, args);
    va_end(args);
    entry_put(&c->decisions, &c->decisions.cluster, &e);
}

/* NULL: the event is not recorded. Instances outlive their function, and their last events must not
 * appear in a namespace that was created anew. */
static struct decision_group *function_get(struct core *c, const char *function)
{
    decisions_follow(c, function);
    if (catalog_function_find(&c->catalog, function) == nullptr) {
        return function_find(&c->decisions, function);
    }
    struct name space;
    qname_namespace(function, &space);
    return child_get(child_get(&c->decisions.namespaces, space.text), function);
}

void decisions_of(struct core *c, struct core_time now, struct decision_subject about,
                  const char *format, ...)
{
    struct decision_group *g = function_get(c, about.function);
    if (g == nullptr) {
        return;
    }
    struct decision e = {.unix_ms = now.unix_ms, .quoted_ms = about.quoted_ms};
    if (about.job != nullptr) {
        e.invocation = about.job->id;
        e.quoted_ms = about.job->created_ms;
    } else if (about.quoted_ms == 0) {
        e.quoted_ms = durable_wall_ms(c, now);
    }
    (void)snprintf(e.subject, sizeof e.subject, "%s",
                   about.subject != nullptr ? about.subject : about.function);
    va_list args;
    va_start(args, format);
    (void)vsnprintf(e.text, sizeof e.text, format, args);
    va_end(args);
    e.quotes = about.quotes && !g->deleted && !has_expired(c, now, &e);
    if (about.quotes && !e.quotes) {
        text_unquote(e.text);
    }
    entry_put(&c->decisions, g, &e);
}

const char *decisions_other(const char *function, const char *other)
{
    struct name own, his;
    qname_namespace(function, &own);
    qname_namespace(other, &his);
    return strcmp(own.text, his.text) == 0 ? other : "a function of another namespace";
}

/* ---- Forgetting ---- */

/* Whether the entries are those of a deleted function whose name is in use again. */
static bool has_successor(const struct core *c, const struct decision_group *g)
{
    return g->deleted && catalog_function_find(&c->catalog, g->name) != nullptr;
}

void decisions_follow(struct core *c, const char *function)
{
    struct decision_group *g = function_find(&c->decisions, function);
    if (g != nullptr && has_successor(c, g)) {
        group_clear(&c->decisions, g);
    } else if (g != nullptr && !g->deleted &&
               catalog_function_find(&c->catalog, function) == nullptr) {
        g->deleted = true;
        for (struct decision *e = g->entries; e != nullptr; e = e->next) {
            entry_unquote(&c->decisions, e);
        }
    }
}

void decisions_forget(struct core *c, const char *space)
{
    struct decisions *d = &c->decisions;
    group_clear(d, space == nullptr ? &d->namespaces : child_find(&d->namespaces, space));
}

void decisions_expire(struct core *c, struct core_time now, size_t count)
{
    struct decisions *d = &c->decisions;
    const struct decision *last = d->quoting == nullptr ? nullptr : d->quoting->quoting_prev;
    for (struct decision *e = nullptr; e != last && count > 0; count--) {
        e = d->quoting;
        if (has_expired(c, now, e)) {
            entry_unquote(d, e);
        } else {
            DL_DELETE2(d->quoting, e, quoting_prev, quoting_next);
            DL_APPEND2(d->quoting, e, quoting_prev, quoting_next);
        }
    }
}

/* ---- Reading ---- */

bool decisions_exist(const struct core *c, const char *function)
{
    return function_find(&c->decisions, function) != nullptr;
}

static void group_each(const struct core *c, const struct decision_group *g,
                       void (*fn)(void *data, const struct decision *e), void *data)
{
    for (const struct decision *e = has_successor(c, g) ? nullptr : g->entries; e != nullptr;
         e = e->next) {
        fn(data, e);
    }
}

void decisions_each(const struct core *c, void (*fn)(void *data, const struct decision *e),
                    void *data)
{
    const struct decision_group *space = c->decisions.namespaces.children;
    group_each(c, &c->decisions.cluster, fn, data);
    for (; space != nullptr; space = space->hh.next) {
        for (const struct decision_group *g = space->children; g != nullptr; g = g->hh.next) {
            group_each(c, g, fn, data);
        }
    }
}

void decision_text(const struct core *c, struct core_time now, const struct decision *e,
                   char out[REASON_BYTES_MAX])
{
    memcpy(out, e->text, sizeof e->text);
    if (e->quotes && has_expired(c, now, e)) {
        text_unquote(out);
    }
}
