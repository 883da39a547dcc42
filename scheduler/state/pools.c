/* Pools: what an operator may set, and the commands that change a pool. */
#include "scheduler/state/pools_internal.h"

#include "common/function/labels.h"
#include "common/mem.h"
#include "common/units.h"
#include "proto/stored_versions.h"
#include "scheduler/state/pool_joins.h"

#include <stdio.h>
#include <string.h>

enum { BOOT_MAX_MS_MIN = 1000, BOOT_MAX_TIMES = 3, SPARE_MILLI_MIN = 500, SPARE_MILLI_MAX = 999 };

struct catalog_pool *catalog_pool_find(const struct catalog *c, const char *name)
{
    struct catalog_pool *p;
    HASH_FIND_STR(c->pools, name, p);
    return p;
}

struct status pool_or_fail(const struct catalog *c, const char *name, struct catalog_pool **out,
                           struct errmsg *msg)
{
    char quoted[QUOTE_STRING_BYTES];
    *out = catalog_pool_find(c, name);
    if (*out != nullptr) {
        return status_ok();
    }
    text_quote(name, strlen(name), quoted);
    return status_fail(msg, STATUS_NOT_FOUND, "no pool is named %s; see skep pool list", quoted);
}

const struct machine_size *pool_size(const struct catalog_pool *p)
{
    return p->learned != nullptr ? p->learned : p->spec.size;
}

uint64_t pool_boot_max_ms(const struct catalog_pool *p)
{
    const uint64_t measured_ms = BOOT_MAX_TIMES * p->boot_ms;
    return p->spec.boot_max_ms != 0                  ? p->spec.boot_max_ms
           : measured_ms < POOL_BOOT_MAX_MS_AUTO_MIN ? POOL_BOOT_MAX_MS_AUTO_MIN
           : measured_ms > POOL_BOOT_MAX_MS_MAX      ? POOL_BOOT_MAX_MS_MAX
                                                     : measured_ms;
}

uint32_t pool_surge_max(const struct catalog *c, const struct catalog_pool *p)
{
    return p->spec.max + (catalog_cluster_version(c) >= VERSION_19 && p->spec.max > 0 &&
                          p->spec.max < POOL_MACHINES_MAX);
}

/* ---- Checks ---- */

static const char *or_empty(const char *text)
{
    return text == nullptr ? "" : text;
}

static struct status option_check(const char *key, const char *value, struct errmsg *msg)
{
    struct name name;
    TRY(name_parse("option", key, strlen(key), &name, msg));
    return strlen(value) <= POOL_OPTION_BYTES_MAX
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT, "option %s: at most %d bytes are allowed", key,
                             POOL_OPTION_BYTES_MAX);
}

static struct status
pairs_check(const struct pair *pairs, size_t count, const char *what,
            struct status (*check)(const char *, const char *, struct errmsg *), struct errmsg *msg)
{
    if (count > POOL_PAIRS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "a pool has at most %d %s", POOL_PAIRS_MAX, what);
    }
    for (size_t i = 0; i < count; i++) {
        TRY(check(pairs[i].key, pairs[i].value, msg));
    }
    return status_ok();
}

struct status machine_size_check(const struct machine_size *size, struct errmsg *msg)
{
    if (size->gpu_count > POOL_GPUS_MAX) {
        return status_fail(msg, STATUS_INVALID, "gpus: at most %d", POOL_GPUS_MAX);
    }
    if (strlen(or_empty(size->gpu_model)) >= MACHINE_TEXT_BYTES) {
        return status_fail(msg, STATUS_LIMIT, "gpu_model: at most %d bytes are allowed",
                           MACHINE_TEXT_BYTES - 1);
    }
    if (size->registration.size > POOL_REGISTRATION_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "registration: at most %d bytes are allowed",
                           POOL_REGISTRATION_BYTES_MAX);
    }
    return pairs_check(size->labels, size->labels_count, "labels", label_check, msg);
}

static struct status bounds_check(const struct pool_spec *spec, struct errmsg *msg)
{
    if (!spec->managed && (spec->min != 0 || spec->max_age_ms != 0)) {
        return status_fail(msg, STATUS_INVALID,
                           "--min and --max-age need --max: Skep adds and replaces no machines in "
                           "an external pool");
    }
    if (spec->max > POOL_MACHINES_MAX) {
        return status_fail(msg, STATUS_INVALID, "max: at most %d", POOL_MACHINES_MAX);
    }
    return spec->min <= spec->max
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "min %u is above max %u", spec->min, spec->max);
}

struct status pool_spec_check(const struct pool_spec *spec, struct errmsg *msg)
{
    struct name name;
    TRY(name_parse("pool name", spec->name, strlen(spec->name), &name, msg));
    if (strlen(spec->name) > POOL_NAME_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "pool name: at most %d bytes are allowed",
                           POOL_NAME_BYTES_MAX);
    }
    TRY(bounds_check(spec, msg));
    if (spec->spare_milli != 0 &&
        (spec->spare_milli < SPARE_MILLI_MIN || spec->spare_milli > SPARE_MILLI_MAX)) {
        return status_fail(msg, STATUS_INVALID, "spare: not between 50%% and 99.9%%");
    }
    if (spec->boot_max_ms != 0 &&
        (spec->boot_max_ms < BOOT_MAX_MS_MIN || spec->boot_max_ms > POOL_BOOT_MAX_MS_MAX)) {
        return status_fail(msg, STATUS_INVALID, "boot_max: not between 1s and 24h");
    }
    if (spec->idle_ms > POOL_IDLE_MS_MAX) {
        return status_fail(msg, STATUS_INVALID, "idle: at most 24h");
    }
    if (spec->max_age_ms != 0 && spec->max_age_ms < POOL_MAX_AGE_MS_MIN) {
        return status_fail(msg, STATUS_INVALID, "max_age: at least 1m");
    }
    TRY(machine_size_check(spec->size, msg));
    TRY(pairs_check(spec->labels, spec->labels_count, "labels", label_check, msg));
    return pairs_check(spec->options, spec->options_count, "options", option_check, msg);
}

/* ---- Copies ---- */

static const char *text_copy(struct arena *a, const char *text)
{
    return mem_must(arena_text(a, or_empty(text), strlen(or_empty(text))));
}

static struct pair *pairs_copy(struct arena *a, const struct pair *from, size_t count)
{
    struct pair *to = mem_must(arena_zalloc(a, count, sizeof *to));
    for (size_t i = 0; i < count; i++) {
        to[i] =
            (struct pair){.key = text_copy(a, from[i].key), .value = text_copy(a, from[i].value)};
    }
    return to;
}

struct machine_size *machine_size_copy(struct arena *a, const struct machine_size *from)
{
    struct machine_size *to = mem_must(arena_alloc(a, sizeof *to));
    *to = *from;
    to->gpu_model = text_copy(a, from->gpu_model);
    to->labels = pairs_copy(a, from->labels, from->labels_count);
    if (from->registration.size > 0) {
        to->registration.data = memcpy(mem_must(arena_alloc(a, from->registration.size)),
                                       from->registration.data, from->registration.size);
    } else {
        to->registration.data = nullptr;
    }
    return to;
}

/* The spec may borrow from the pool. */
static void spec_put(struct catalog_pool *p, const struct pool_spec *spec)
{
    struct arena a = {};
    struct pool_spec copy = *spec;
    copy.name = p->name;
    copy.size = machine_size_copy(&a, spec->size);
    copy.labels = pairs_copy(&a, spec->labels, spec->labels_count);
    copy.options = pairs_copy(&a, spec->options, spec->options_count);
    arena_close(&p->arena);
    p->arena = a;
    p->spec = copy;
}

void pool_learn(struct catalog_pool *p, const struct machine_size *size)
{
    arena_close(&p->learned_arena);
    p->learned = size == nullptr ? nullptr : machine_size_copy(&p->learned_arena, size);
}

struct catalog_pool *pool_add(struct catalog *c, const struct pool_spec *spec)
{
    struct catalog_pool *p = mem_must(mem_zalloc(1, sizeof *p));
    (void)snprintf(p->name, sizeof p->name, "%s", spec->name);
    spec_put(p, spec);
    HASH_ADD_STR(c->pools, name, p);
    return p;
}

static void pool_free(struct catalog *c, struct catalog_pool *p)
{
    while (p->machines != nullptr) {
        machine_free(c, p->machines);
    }
    pool_tokens_end(c, p->name);
    HASH_DEL(c->pools, p);
    arena_close(&p->arena);
    arena_close(&p->learned_arena);
    mem_free(p);
}

void pools_close(struct catalog *c)
{
    struct catalog_pool *p, *next;
    HASH_ITER(hh, c->pools, p, next) {
        pool_free(c, p);
    }
}

/* ---- Commands ---- */

static bool pairs_equal(const struct pair *a, size_t a_count, const struct pair *b, size_t b_count)
{
    bool same = a_count == b_count;
    for (size_t i = 0; same && i < a_count; i++) {
        same = strcmp(a[i].key, b[i].key) == 0 && strcmp(a[i].value, b[i].value) == 0;
    }
    return same;
}

bool machine_sizes_equal(const struct machine_size *a, const struct machine_size *b)
{
    return a->cpu_millis == b->cpu_millis && a->memory_bytes == b->memory_bytes &&
           a->gpu_count == b->gpu_count && a->gpu_memory_bytes == b->gpu_memory_bytes &&
           strcmp(or_empty(a->gpu_model), or_empty(b->gpu_model)) == 0 && a->gvisor == b->gvisor &&
           a->no_images == b->no_images && a->egress == b->egress &&
           pairs_equal(a->labels, a->labels_count, b->labels, b->labels_count);
}

static struct status change_check(const struct catalog_pool *p, const struct pool_spec *spec,
                                  struct errmsg *msg)
{
    if (p->deleting) {
        return status_fail(msg, STATUS_CONFLICT, "pool %s is being deleted", p->name);
    }
    if (spec->managed == p->spec.managed || p->machines == nullptr) {
        return status_ok();
    }
    return status_fail(msg, STATUS_CONFLICT,
                       spec->managed ? "pool %s has nodes that joined with a token, which Skep "
                                       "cannot replace; give --max to another pool"
                                     : "pool %s still has machines; first set --min 0 --max 0",
                       p->name);
}

struct status pools_apply_put(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct pool_spec *spec = cmd->command_pool_put.spec;
    TRY(pool_spec_check(spec, msg));
    struct catalog_pool *p = catalog_pool_find(c, spec->name);
    if (cmd->command_pool_put.check_index != (p == nullptr ? 0 : p->index)) {
        return status_fail(msg, STATUS_CONFLICT, "pool %s was changed meanwhile; try again",
                           spec->name);
    }
    if (p == nullptr && HASH_COUNT(c->pools) >= POOLS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "the cluster has %d pools, which is the limit",
                           POOLS_MAX);
    }
    if (p == nullptr) {
        pool_add(c, spec)->index = c->index;
        return status_ok();
    }
    TRY(change_check(p, spec, msg));
    const bool same_options =
        pairs_equal(p->spec.options, p->spec.options_count, spec->options, spec->options_count);
    if (!same_options || !machine_sizes_equal(p->spec.size, spec->size)) {
        pool_learn(p, nullptr);
    }
    p->generation += !same_options;
    p->failures = 0;
    p->index = c->index;
    spec_put(p, spec);
    return status_ok();
}

struct status pools_apply_change(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    struct catalog_pool *p;
    TRY(pool_or_fail(c, cmd->command_pool_change.name, &p, msg));
    switch (cmd->command_pool_change.change) {
    case POOL_PAUSE:
        p->paused = true;
        break;
    case POOL_RESUME:
        p->paused = false;
        p->failures = 0;
        break;
    case POOL_DELETE:
        if (p->paused && p->spec.managed) {
            return status_fail(msg, STATUS_CONFLICT,
                               "pool %s is paused: resume it first to remove its machines, or "
                               "leave them running with --force",
                               p->name);
        }
        p->paused = false;
        p->deleting = true;
        break;
    case POOL_END:
        if (!p->deleting || p->machines != nullptr) {
            return status_fail(msg, STATUS_CONFLICT, "pool %s is still in use", p->name);
        }
        pool_free(c, p);
        return status_ok();
    case POOL_FORGET:
        for (const struct catalog_machine *m = p->machines; m != nullptr; m = m->next) {
            machine_hours_add(c, m);
        }
        pool_free(c, p);
        return status_ok();
    default:
        return status_fail(msg, STATUS_INVALID, "pool change %u is not known",
                           cmd->command_pool_change.change);
    }
    p->index = c->index;
    return status_ok();
}

struct status pools_apply_learn(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_pool_learn *learn = &cmd->command_pool_learn;
    struct catalog_pool *p;
    TRY(pool_or_fail(c, learn->name, &p, msg));
    TRY(machine_size_check(learn->size, msg));
    if (learn->generation != p->generation) {
        return status_fail(msg, STATUS_CONFLICT, "the options of pool %s have changed", p->name);
    }
    pool_learn(p, learn->size);
    return status_ok();
}
