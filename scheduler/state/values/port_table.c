#include "scheduler/state/values/port_table.h"

#include "common/hash.h"
#include "common/mem.h"
#include "common/share.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct port_entry {
    uint32_t port;
    char function[NAME_BYTES_MAX + 1];  /* empty once its namespace is deleted */
    uint64_t freed_ms;                  /* 0: the function has the port */
    char run_owner[2 * NAME_BYTES_MAX]; /* of a freed port, as in struct port_user */
    UT_hash_handle hh;
};

struct status port_range_parse(const char *text, struct port_range *out, struct errmsg *msg)
{
    static const char digits[] = "0123456789";
    if (strcmp(text, "none") == 0) {
        *out = (struct port_range){};
        return status_ok();
    }
    const char *dash = text + strspn(text, digits);
    const bool shaped = *dash == '-' && dash[1 + strspn(dash + 1, digits)] == '\0';
    const unsigned long first = shaped ? strtoul(text, nullptr, 10) : 0;
    const unsigned long last = shaped ? strtoul(dash + 1, nullptr, 10) : 0;
    if (first < PORT_MIN || last < first || last > UINT16_MAX || last - first >= PORT_RANGE_MAX) {
        return status_fail(msg, STATUS_INVALID,
                           "write none, or a range such as " PORT_RANGE_DEFAULT
                           " of at most %d ports from %d to %d",
                           PORT_RANGE_MAX, PORT_MIN, UINT16_MAX);
    }
    *out = (struct port_range){.first = (uint32_t)first, .count = (uint32_t)(last - first + 1)};
    return status_ok();
}

static bool range_has(struct port_range range, uint32_t port)
{
    return port >= range.first && port - range.first < range.count;
}

static struct port_entry *entry_find(const struct port_table *t, uint32_t port)
{
    struct port_entry *e;
    HASH_FIND(hh, t->entries, &port, sizeof port, e);
    return e;
}

static bool is_of_namespace(const struct port_entry *e, const char *space)
{
    struct name own;
    qname_namespace(e->function, &own);
    return e->function[0] != '\0' && strcmp(own.text, space) == 0;
}

void port_table_close(struct port_table *t)
{
    struct port_entry *e = t->entries;
    HASH_CLEAR(hh, t->entries);
    for (struct port_entry *next; e != nullptr; e = next) {
        next = e->hh.next;
        mem_free(e);
    }
}

uint32_t port_table_find(const struct port_table *t, struct port_range range, const char *function)
{
    for (const struct port_entry *e = t->entries; e != nullptr; e = e->hh.next) {
        if (e->freed_ms == 0 && strcmp(e->function, function) == 0) {
            return range_has(range, e->port) ? e->port : 0;
        }
    }
    return 0;
}

/* ---- Choosing ---- */

struct port_table_survey {
    struct share_use taken;          /* ports that functions have, or that rest */
    uint32_t unused;                 /* the first port without an entry; 0: there is none */
    const struct port_entry *former; /* the port that the function has lost last */
    const struct port_entry *of_run; /* the best of those that the owner's runs have freed */
    const struct port_entry *oldest; /* the port that has rested longest, if long enough */
};

static bool is_taken(const struct port_entry *e, uint64_t now_ms)
{
    return e->freed_ms == 0 || now_ms < e->freed_ms + PORT_REST_MS;
}

static size_t common_prefix_size(const char *a, const char *b)
{
    size_t size = 0;
    while (a[size] != '\0' && a[size] == b[size]) {
        size++;
    }
    return size;
}

/* The runs of a function differ only in the end of its name, so the function keeps its URL. */
static bool is_nearer(const struct port_entry *e, const struct port_entry *best,
                      const char *function)
{
    return best == nullptr ||
           common_prefix_size(e->function, function) > common_prefix_size(best->function, function);
}

static struct port_table_survey survey_of(const struct port_table *t, struct port_range range,
                                          struct port_user user, uint64_t now_ms)
{
    const char *function = user.function;
    struct port_table_survey s = {.unused = 0};
    struct name space;
    qname_namespace(function, &space);
    for (uint32_t port = range.first; range_has(range, port); port++) {
        const struct port_entry *e = entry_find(t, port);
        if (e == nullptr) {
            s.unused = s.unused == 0 ? port : s.unused;
            continue;
        }
        if (is_taken(e, now_ms)) {
            s.taken.total++;
            s.taken.own += is_of_namespace(e, space.text);
        } else if (s.oldest == nullptr || e->freed_ms < s.oldest->freed_ms) {
            s.oldest = e;
        }
        if (e->freed_ms != 0 && strcmp(e->function, function) == 0 &&
            (s.former == nullptr || e->freed_ms >= s.former->freed_ms)) {
            s.former = e;
        }
        const bool is_of_owner = e->run_owner[0] != '\0' &&
                                 strcmp(e->run_owner, user.run_owner) == 0 &&
                                 is_of_namespace(e, space.text);
        if (is_of_owner && is_nearer(e, s.of_run, function)) {
            s.of_run = e;
        }
    }
    return s;
}

struct status port_table_choose(const struct port_table *t, struct port_range range,
                                struct port_user user, uint64_t now_ms, uint32_t *out,
                                struct errmsg *msg)
{
    const struct port_table_survey s = survey_of(t, range, user, now_ms);
    const bool may_return = s.former != nullptr && port_table_find(t, range, user.function) == 0;
    const struct port_entry *former = may_return ? s.former : s.of_run;
    if (former != nullptr && is_taken(former, now_ms)) {
        *out = former->port;
        return status_ok();
    }
    if (s.unused == 0 && s.oldest == nullptr) {
        return status_fail(msg, STATUS_LIMIT,
                           "all ports of functions.ports are taken, or were freed in the last 24 "
                           "hours");
    }
    const struct share_use then = {.own = s.taken.own + 1, .total = s.taken.total + 1};
    if (s.taken.own > 0 && !share_fits_within(then, range.count)) {
        return status_fail(msg, STATUS_LIMIT,
                           "its namespace has its share of functions.ports, %u of %u, including "
                           "ports that were freed in the last 24 hours",
                           (unsigned)s.taken.own, range.count);
    }
    *out = former != nullptr ? former->port : s.unused != 0 ? s.unused : s.oldest->port;
    return status_ok();
}

/* ---- Changes ---- */

static struct status record_check(uint32_t port, const char *function, struct errmsg *msg)
{
    return port >= PORT_MIN && port <= UINT16_MAX && strlen(function) <= NAME_BYTES_MAX
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "%.80s cannot have the port %u", function, port);
}

static void entry_put(struct port_table *t, uint32_t port, struct port_user user, uint64_t freed_ms)
{
    struct port_entry *e = entry_find(t, port);
    if (e == nullptr) {
        e = mem_must(mem_zalloc(1, sizeof *e));
        e->port = port;
        HASH_ADD(hh, t->entries, port, sizeof e->port, e);
    }
    (void)snprintf(e->function, sizeof e->function, "%s", user.function);
    (void)snprintf(e->run_owner, sizeof e->run_owner, "%s", user.run_owner);
    e->freed_ms = freed_ms;
}

struct status port_table_put(struct port_table *t, const char *function, uint32_t port,
                             uint64_t now_ms, struct errmsg *msg)
{
    TRY(record_check(port, function, msg));
    const struct port_entry *e = entry_find(t, port);
    if (e != nullptr && e->freed_ms == 0 && strcmp(e->function, function) != 0) {
        return status_fail(msg, STATUS_CONFLICT, "another function has the port %u", port);
    }
    const struct port_user user = {.function = function, .run_owner = ""};
    port_table_release(t, user, now_ms);
    entry_put(t, port, user, 0);
    return status_ok();
}

void port_table_release(struct port_table *t, struct port_user user, uint64_t now_ms)
{
    for (struct port_entry *e = t->entries; e != nullptr; e = e->hh.next) {
        if (e->freed_ms == 0 && strcmp(e->function, user.function) == 0) {
            entry_put(t, e->port, user, now_ms > 0 ? now_ms : 1);
        }
    }
}

void port_table_forget_namespace(struct port_table *t, const char *space)
{
    for (struct port_entry *e = t->entries; e != nullptr; e = e->hh.next) {
        if (is_of_namespace(e, space)) {
            e->function[0] = '\0';
        }
    }
}

/* ---- Snapshots and backups ---- */

struct status port_table_export(const struct port_table *t, struct arena *a, struct state *out)
{
    out->ports = arena_zalloc(a, HASH_COUNT(t->entries) + 1, sizeof out->ports[0]);
    if (out->ports == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (const struct port_entry *e = t->entries; e != nullptr; e = e->hh.next) {
        out->ports[out->ports_count++] = (struct state_port){.port = e->port,
                                                             .function = e->function,
                                                             .freed_ms = e->freed_ms,
                                                             .run_owner = e->run_owner};
    }
    return status_ok();
}

struct status port_table_import(struct port_table *t, const struct state *s, struct errmsg *msg)
{
    for (size_t i = 0; i < s->ports_count; i++) {
        const struct state_port *r = &s->ports[i];
        TRY(record_check(r->port, r->function, msg));
        const struct port_user user = {r->function, r->run_owner != nullptr ? r->run_owner : ""};
        entry_put(t, r->port, user, r->freed_ms);
    }
    return status_ok();
}

uint64_t port_table_digest(const struct port_table *t, uint64_t h)
{
    for (const struct port_entry *e = t->entries; e != nullptr; e = e->hh.next) {
        const uint64_t numbers[] = {e->port, e->freed_ms};
        h = hash_fnv1a(h, numbers, sizeof numbers);
        h = hash_fnv1a(h, e->function, strlen(e->function) + 1);
        h = hash_fnv1a(h, e->run_owner, strlen(e->run_owner));
    }
    return h;
}
