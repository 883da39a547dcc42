#include "scheduler/state/values/usage_ledger.h"

#include "common/dates.h"
#include "common/mem.h"
#include "common/share.h"

#include <stdckdint.h>
#include <string.h>

/* ---- Months and amounts ---- */

uint32_t ledger_month_of(uint64_t unix_ms)
{
    struct date d;
    date_of_unix(unix_ms / 1000, &d);
    return (d.year - DATE_YEAR_MIN) * 12 + d.month - 1;
}

uint64_t ledger_month_begin_ms(uint32_t month)
{
    const uint32_t year = DATE_YEAR_MIN + month / 12;
    return year > DATE_YEAR_MAX ? UINT64_MAX : date_days(year, month % 12 + 1, 1) * 86400000;
}

bool ledger_month_is_kept(uint32_t month, uint64_t now_ms)
{
    const uint32_t current = ledger_month_of(now_ms);
    return month <= current && current - month < LEDGER_MONTHS;
}

static uint32_t first_kept_month(uint64_t now_ms)
{
    const uint32_t current = ledger_month_of(now_ms);
    return current < LEDGER_MONTHS ? 0 : current + 1 - LEDGER_MONTHS;
}

uint64_t ledger_month_overlap_ms(uint32_t month, uint64_t from_ms, uint64_t until_ms)
{
    const uint64_t begin_ms = ledger_month_begin_ms(month),
                   end_ms = ledger_month_begin_ms(month + 1);
    from_ms = from_ms > begin_ms ? from_ms : begin_ms;
    until_ms = until_ms < end_ms ? until_ms : end_ms;
    return until_ms > from_ms ? until_ms - from_ms : 0;
}

void ledger_amounts_add(struct ledger_amounts *sum, const struct ledger_amounts *more)
{
    for (unsigned v = 0; v < LEDGER_VALUES; v++) {
        if (ckd_add(&sum->values[v], sum->values[v], more->values[v])) {
            sum->values[v] = UINT64_MAX;
        }
    }
}

static struct ledger_amounts amounts_of(const struct usage_function *f)
{
    return (struct ledger_amounts){{f->calls, f->cpu_reserved_ms, f->cpu_used_ms,
                                    f->memory_reserved_mib_s, f->memory_used_mib_s,
                                    f->gpu_reserved_ms, f->gpu_used_ms}};
}

static struct usage_function record_of(const struct ledger_function *f)
{
    const uint64_t *v = f->amounts.values;
    return (struct usage_function){.name = f->name.text,
                                   .calls = v[LEDGER_CALLS],
                                   .cpu_reserved_ms = v[LEDGER_CPU_RESERVED],
                                   .cpu_used_ms = v[LEDGER_CPU_USED],
                                   .memory_reserved_mib_s = v[LEDGER_MEMORY_RESERVED],
                                   .memory_used_mib_s = v[LEDGER_MEMORY_USED],
                                   .gpu_reserved_ms = v[LEDGER_GPU_RESERVED],
                                   .gpu_used_ms = v[LEDGER_GPU_USED]};
}

/* ---- Removal ---- */

/* Removes a namespace's first function, and the namespace with its last. False: that was the
 * last. */
static bool first_remove(struct usage_ledger *l, struct ledger_month *m, struct ledger_namespace *n)
{
    struct ledger_function *f = n->functions;
    HASH_DEL(n->functions, f);
    m->named -= f->name.text[0] != '\0';
    l->functions--;
    mem_free(f);
    if (n->functions != nullptr) {
        return true;
    }
    HASH_DEL(m->namespaces, n);
    mem_free(n);
    return false;
}

static void month_clear(struct usage_ledger *l, struct ledger_month *m)
{
    while (m->namespaces != nullptr) {
        (void)first_remove(l, m, m->namespaces);
    }
}

void usage_ledger_free(struct usage_ledger **l)
{
    for (unsigned k = 0; *l != nullptr && k < LEDGER_MONTHS; k++) {
        month_clear(*l, &(*l)->months[k]);
    }
    if (*l != nullptr) {
        pool_ledger_close(&(*l)->pools);
    }
    mem_free(*l);
    *l = nullptr;
}

void usage_ledger_expire(struct usage_ledger *l, uint64_t now_ms)
{
    if (l == nullptr || now_ms < l->expiry_ms) {
        return;
    }
    l->expiry_ms = ledger_month_begin_ms(ledger_month_of(now_ms) + 1);
    pool_ledger_expire(&l->pools, first_kept_month(now_ms));
    for (struct ledger_month *m = l->months; m < l->months + LEDGER_MONTHS; m++) {
        if (!ledger_month_is_kept(m->number, now_ms)) {
            month_clear(l, m);
        }
    }
}

/* ---- Adding ---- */

/* Empty for an invalid name. The bytes after the name are zero, as a hash key needs. */
static struct name key_of(const char *text)
{
    struct name key;
    return status_is_ok(name_parse("name", text, strlen(text), &key, nullptr))
               ? key
               : (struct name){.text = ""};
}

static struct usage_ledger *ledger_get(struct usage_ledger **l)
{
    *l = *l != nullptr ? *l : mem_must(mem_zalloc(1, sizeof **l));
    return *l;
}

const struct ledger_month *usage_ledger_find(const struct usage_ledger *l, uint32_t month)
{
    const struct ledger_month *m = l == nullptr ? nullptr : &l->months[month % LEDGER_MONTHS];
    return m != nullptr && m->number == month && m->namespaces != nullptr ? m : nullptr;
}

static struct ledger_month *month_get(struct usage_ledger *l, uint32_t month)
{
    struct ledger_month *m = &l->months[month % LEDGER_MONTHS];
    if (m->number != month) {
        month_clear(l, m);
        m->number = month;
    }
    return m;
}

static struct ledger_namespace *namespace_find(const struct ledger_month *m,
                                               const struct ledger_owner *owner)
{
    struct ledger_namespace *n;
    HASH_FIND(hh, m->namespaces, owner, sizeof *owner, n);
    return n;
}

/* The caller adds a function to it. */
static struct ledger_namespace *namespace_get(struct ledger_month *m, struct ledger_owner owner)
{
    struct ledger_namespace *n = namespace_find(m, &owner);
    if (n == nullptr &&
        (owner.name.text[0] == '\0' || HASH_COUNT(m->namespaces) >= LEDGER_NAMESPACES_MAX)) {
        owner = (struct ledger_owner){.created_ms = 0};
        n = namespace_find(m, &owner);
    }
    if (n == nullptr) {
        n = mem_must(mem_zalloc(1, sizeof *n));
        n->owner = owner;
        HASH_ADD(hh, m->namespaces, owner, sizeof n->owner, n);
    }
    return n;
}

/* Where records are added. */
struct ledger_place {
    struct usage_ledger *ledger;
    struct ledger_month *month;
    struct ledger_owner owner;
    bool admitted; /* the records have passed the bounds before, in another order */
};

static bool may_name(const struct ledger_place *p, const struct ledger_namespace *n)
{
    const struct share_use use = {HASH_COUNT(n->functions) + 1, p->month->named + 1};
    return n->owner.name.text[0] != '\0' && use.total <= LEDGER_NAMED_MAX &&
           (p->admitted || use.own <= LEDGER_NAMED_ASSURED || share_fits(use, LEDGER_NAMED_SHARED));
}

static void function_add(const struct ledger_place *p, struct name name,
                         const struct ledger_amounts *amounts)
{
    struct ledger_namespace *n = namespace_get(p->month, p->owner);
    struct ledger_function *f;
    HASH_FIND_STR(n->functions, name.text, f);
    if (f == nullptr && !may_name(p, n)) {
        name = (struct name){.text = ""};
        HASH_FIND_STR(n->functions, name.text, f);
    }
    if (f == nullptr) {
        f = mem_must(mem_zalloc(1, sizeof *f));
        f->name = name;
        HASH_ADD_STR(n->functions, name.text, f);
        p->month->named += name.text[0] != '\0';
        p->ledger->functions++;
    }
    ledger_amounts_add(&f->amounts, amounts);
}

void usage_ledger_add(struct usage_ledger **l, uint32_t month, const char *function,
                      uint64_t created_ms, const struct ledger_amounts *amounts)
{
    const char *slash = strchr(function, '/'), *name = slash == nullptr ? function : slash + 1;
    struct name space;
    qname_namespace(function, &space);
    struct ledger_place p = {.ledger = ledger_get(l), .owner = {key_of(space.text), created_ms}};
    p.month = month_get(p.ledger, month);
    function_add(&p, key_of(name), amounts);
}

void usage_ledger_add_machine(struct usage_ledger **l, const char *pool, uint64_t from_ms,
                              uint64_t now_ms)
{
    for (uint32_t month = first_kept_month(now_ms); month <= ledger_month_of(now_ms); month++) {
        const uint64_t ms = ledger_month_overlap_ms(month, from_ms, now_ms);
        if (ms > 0) {
            pool_ledger_get(&ledger_get(l)->pools, month, pool)->machine_ms += ms;
        }
    }
}

/* A record that is there already has counted the same time. */
static void pool_merge(struct usage_ledger **l, const struct usage_pool *from, uint64_t now_ms)
{
    if (ledger_month_is_kept(from->month, now_ms)) {
        struct pool_record *to = pool_ledger_get(&ledger_get(l)->pools, from->month, from->name);
        to->machine_ms = from->machine_ms > to->machine_ms ? from->machine_ms : to->machine_ms;
    }
}

static void month_add(struct ledger_place p, const struct usage_month *month)
{
    p.month = month_get(p.ledger, month->month);
    for (size_t i = 0; i < month->namespaces_count; i++) {
        const struct usage_namespace *n = &month->namespaces[i];
        p.owner = (struct ledger_owner){key_of(n->name), n->created_ms};
        for (size_t k = 0; k < n->functions_count; k++) {
            const struct usage_function *f = &n->functions[k];
            const struct ledger_amounts amounts = amounts_of(f);
            function_add(&p, key_of(f->name), &amounts);
        }
    }
}

static void counted_raise(struct usage_ledger *l, uint64_t counted_ms, uint64_t now_ms)
{
    counted_ms = counted_ms < now_ms ? counted_ms : now_ms;
    l->counted_ms = counted_ms > l->counted_ms ? counted_ms : l->counted_ms;
}

static void months_add(struct ledger_place p, const struct command_usage *from, uint64_t now_ms)
{
    counted_raise(p.ledger, from->counted_ms, now_ms);
    for (size_t i = 0; i < from->months_count; i++) {
        if (ledger_month_is_kept(from->months[i].month, now_ms)) {
            month_add(p, &from->months[i]);
        }
    }
}

void usage_ledger_apply(struct usage_ledger **l, const struct command_usage *cmd, uint64_t now_ms)
{
    months_add((struct ledger_place){.ledger = ledger_get(l)}, cmd, now_ms);
}

/* ---- Exports ---- */

/* Exports the first *left functions, and subtracts their number. False: no memory. */
static bool month_export(const struct ledger_month *m, size_t *left, struct arena *a,
                         struct usage_month *out)
{
    const size_t namespaces = HASH_COUNT(m->namespaces);
    out->month = m->number;
    out->namespaces =
        arena_zalloc(a, namespaces < *left ? namespaces : *left, sizeof out->namespaces[0]);
    if (out->namespaces == nullptr) {
        return false;
    }
    for (const struct ledger_namespace *n = m->namespaces; n != nullptr && *left > 0;
         n = n->hh.next) {
        const size_t count = HASH_COUNT(n->functions) < *left ? HASH_COUNT(n->functions) : *left;
        struct usage_function *functions = arena_zalloc(a, count, sizeof *functions);
        if (functions == nullptr) {
            return false;
        }
        const struct ledger_function *f = n->functions;
        for (size_t k = 0; k < count; k++, f = f->hh.next) {
            functions[k] = record_of(f);
        }
        out->namespaces[out->namespaces_count++] =
            (struct usage_namespace){.name = n->owner.name.text,
                                     .created_ms = n->owner.created_ms,
                                     .functions = functions,
                                     .functions_count = count};
        *left -= count;
    }
    return true;
}

static bool months_export(const struct usage_ledger *l, size_t functions_max, struct arena *a,
                          struct command_usage *out)
{
    *out = (struct command_usage){.counted_ms = l->counted_ms,
                                  .months = arena_zalloc(a, LEDGER_MONTHS, sizeof out->months[0])};
    bool done = out->months != nullptr;
    for (unsigned k = 0; k < LEDGER_MONTHS && functions_max > 0 && done; k++) {
        done = l->months[k].namespaces == nullptr ||
               month_export(&l->months[k], &functions_max, a, &out->months[out->months_count++]);
    }
    return done;
}

static const char *text_keep(struct arena *a, const char *text)
{
    return mem_must(arena_text(a, text, strlen(text)));
}

void usage_ledger_take(struct usage_ledger *l, size_t functions_max, struct arena *a,
                       struct command_usage *out)
{
    (void)mem_must(months_export(l, functions_max, a, out) ? out : nullptr);
    for (size_t i = 0; i < out->months_count; i++) {
        struct ledger_month *m = &l->months[out->months[i].month % LEDGER_MONTHS];
        for (size_t k = 0; k < out->months[i].namespaces_count; k++) {
            struct usage_namespace *n = &out->months[i].namespaces[k];
            n->name = text_keep(a, n->name);
            for (size_t j = 0; j < n->functions_count; j++) {
                n->functions[j].name = text_keep(a, n->functions[j].name);
                (void)first_remove(l, m, m->namespaces);
            }
        }
    }
}

/* ---- Snapshots and backups ---- */

static struct usage_pool pool_export(const struct pool_record *r)
{
    return (struct usage_pool){
        .month = r->month, .name = r->name.text, .machine_ms = r->machine_ms};
}

static bool pools_export(const struct pool_ledger *l, struct arena *a, struct state *out)
{
    out->pool_usage = arena_zalloc(a, l->count + 1, sizeof *out->pool_usage);
    out->pool_usage_count = out->pool_usage != nullptr ? l->count : 0;
    for (size_t i = 0; i < out->pool_usage_count; i++) {
        out->pool_usage[i] = pool_export(&l->records[i]);
    }
    return out->pool_usage != nullptr;
}

struct status usage_ledger_export(const struct usage_ledger *l, struct arena *a, struct state *out)
{
    struct command_usage all = {.counted_ms = 0};
    if (l != nullptr &&
        (!months_export(l, SIZE_MAX, a, &all) || !pools_export(&l->pools, a, out))) {
        return status_of(STATUS_NOMEM);
    }
    out->usage = all.months;
    out->usage_count = all.months_count;
    out->usage_counted_ms = all.counted_ms;
    return status_ok();
}

void usage_ledger_import(struct usage_ledger **l, const struct state *s)
{
    const struct command_usage all = {
        .counted_ms = s->usage_counted_ms, .months = s->usage, .months_count = s->usage_count};
    if (all.counted_ms != 0 || all.months_count > 0) {
        months_add((struct ledger_place){.ledger = ledger_get(l), .admitted = true}, &all,
                   s->time_ms);
    }
    for (size_t i = 0; i < s->pool_usage_count; i++) {
        pool_merge(l, &s->pool_usage[i], s->time_ms);
    }
}

/* Grows with every addition to the record. */
static double weight_of(const struct ledger_namespace *n)
{
    double weight = 0;
    for (const struct ledger_function *f = n->functions; f != nullptr; f = f->hh.next) {
        for (unsigned v = 0; v < LEDGER_VALUES; v++) {
            weight += (double)f->amounts.values[v];
        }
    }
    return weight;
}

static void namespace_restore(struct ledger_place p, const struct ledger_namespace *own)
{
    struct ledger_namespace *saved = namespace_find(p.month, &own->owner);
    if (saved != nullptr && weight_of(saved) >= weight_of(own)) {
        return;
    }
    for (bool more = saved != nullptr; more;) {
        more = first_remove(p.ledger, p.month, saved);
    }
    p.owner = own->owner;
    for (const struct ledger_function *f = own->functions; f != nullptr; f = f->hh.next) {
        function_add(&p, f->name, &f->amounts);
    }
}

void usage_ledger_restore(struct usage_ledger **restored, const struct usage_ledger *own,
                          uint64_t now_ms)
{
    if (own == nullptr) {
        return;
    }
    struct ledger_place p = {.ledger = ledger_get(restored), .admitted = true};
    counted_raise(p.ledger, own->counted_ms, now_ms);
    for (size_t i = 0; i < own->pools.count; i++) {
        const struct usage_pool record = pool_export(&own->pools.records[i]);
        pool_merge(restored, &record, now_ms);
    }
    for (const struct ledger_month *m = own->months; m < own->months + LEDGER_MONTHS; m++) {
        if (m->namespaces != nullptr && ledger_month_is_kept(m->number, now_ms)) {
            p.month = month_get(p.ledger, m->number);
            for (const struct ledger_namespace *n = m->namespaces; n != nullptr; n = n->hh.next) {
                namespace_restore(p, n);
            }
        }
    }
}

uint64_t usage_ledger_bytes(const struct usage_ledger *l)
{
    uint64_t records = l == nullptr ? 0 : l->functions + l->pools.count;
    for (unsigned k = 0; l != nullptr && k < LEDGER_MONTHS; k++) {
        records += HASH_COUNT(l->months[k].namespaces);
    }
    return records * LEDGER_RECORD_BYTES_MAX;
}

uint64_t usage_ledger_digest(const struct usage_ledger *l, uint64_t h)
{
    if (l == nullptr) {
        return h;
    }
    h = l->counted_ms == 0 ? h : hash_fnv1a(h, &l->counted_ms, sizeof l->counted_ms);
    for (size_t i = 0; i < l->pools.count; i++) {
        const struct pool_record *r = &l->pools.records[i];
        const uint64_t numbers[] = {r->month, r->machine_ms};
        h = hash_fnv1a(h, numbers, sizeof numbers);
        h = hash_fnv1a(h, r->name.text, strlen(r->name.text) + 1);
    }
    for (const struct ledger_month *m = l->months; m < l->months + LEDGER_MONTHS; m++) {
        for (const struct ledger_namespace *n = m->namespaces; n != nullptr; n = n->hh.next) {
            const uint64_t numbers[] = {m->number, n->owner.created_ms, HASH_COUNT(n->functions)};
            h = hash_fnv1a(h, numbers, sizeof numbers);
            h = hash_fnv1a(h, n->owner.name.text, strlen(n->owner.name.text) + 1);
            for (const struct ledger_function *f = n->functions; f != nullptr; f = f->hh.next) {
                h = hash_fnv1a(h, f->name.text, strlen(f->name.text) + 1);
                h = hash_fnv1a(h, &f->amounts, sizeof f->amounts);
            }
        }
    }
    return h;
}
