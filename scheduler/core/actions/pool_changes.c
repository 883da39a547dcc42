/* Handlers of the actions by which operators change a pool. pool.set changes only what it names. */
#include "scheduler/core/actions/pool_changes.h"

#include "common/mem.h"
#include "common/units.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/state/pools.h"

#include <stdcountof.h>
#include <stddef.h>
#include <string.h>

/* Borrows from the pool's record and from the request. */
struct pool_draft {
    struct pool_spec spec;
    struct machine_size size;
    bool images, external;
    struct pair labels[POOL_PAIRS_MAX], options[POOL_PAIRS_MAX];
    struct arena *arena;
};

static struct status number_parse(enum unit unit, const char *text, uint64_t max, uint64_t *out,
                                  struct errmsg *msg)
{
    if (strcmp(text, "none") == 0 || strcmp(text, "auto") == 0) {
        *out = 0;
        return status_ok();
    }
    TRY(unit_parse(unit, text, strlen(text), out, msg));
    return *out <= max ? status_ok() : status_fail(msg, STATUS_INVALID, "%s is too large", text);
}

static struct status spare_take(struct pool_draft *d, const char *text, struct errmsg *msg)
{
    const size_t size = strlen(text);
    uint64_t milli_percent = 0;
    if (strcmp(text, "auto") != 0 &&
        (text[size - 1] != '%' ||
         !status_is_ok(unit_parse(UNIT_FACTOR, text, size - 1, &milli_percent, nullptr)) ||
         milli_percent < 100 || milli_percent > 100000)) {
        return status_fail(msg, STATUS_INVALID, "expected a percentage, such as 95%%");
    }
    d->spec.spare_milli = (uint32_t)(milli_percent / 100);
    return status_ok();
}

static struct status flag_parse(const char *text, bool *out, struct errmsg *msg)
{
    const bool yes = strcmp(text, "true") == 0 || strcmp(text, "yes") == 0;
    if (!yes && strcmp(text, "false") != 0 && strcmp(text, "no") != 0) {
        return status_fail(msg, STATUS_INVALID, "expected yes or no");
    }
    *out = yes;
    return status_ok();
}

/* KEY=VALUE sets, and KEY= removes. The pairs stay sorted by key, so equal sets compare equal. */
static struct status pair_take(struct pool_draft *d, const char *text, struct pair *pairs,
                               size_t *count, struct errmsg *msg)
{
    const char *equals = strchr(text, '=');
    if (equals == nullptr) {
        return status_fail(msg, STATUS_INVALID, "expected KEY=VALUE, or KEY= to remove it");
    }
    const struct pair given = {.key = mem_must(arena_text(d->arena, text, (size_t)(equals - text))),
                               .value = equals + 1};
    size_t at = 0;
    while (at < *count && strcmp(pairs[at].key, given.key) < 0) {
        at++;
    }
    if (at < *count && strcmp(pairs[at].key, given.key) == 0) {
        memmove(&pairs[at], &pairs[at + 1], (--*count - at) * sizeof *pairs);
    }
    if (given.value[0] == '\0') {
        return status_ok();
    }
    if (*count == POOL_PAIRS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "a pool has at most %d", POOL_PAIRS_MAX);
    }
    memmove(&pairs[at + 1], &pairs[at], ((*count)++ - at) * sizeof *pairs);
    pairs[at] = given;
    return status_ok();
}

#define AT(field) offsetof(struct pool_draft, field), sizeof((struct pool_draft *)nullptr)->field
static const struct {
    const char *key;
    enum unit unit;
    size_t offset, size;
} numbers[] = {
    {"min", UNIT_COUNT, AT(spec.min)},
    {"max", UNIT_COUNT, AT(spec.max)},
    {"boot_max", UNIT_DURATION, AT(spec.boot_max_ms)},
    {"idle", UNIT_DURATION, AT(spec.idle_ms)},
    {"max_age", UNIT_DURATION, AT(spec.max_age_ms)},
    {"cpu", UNIT_CPU, AT(size.cpu_millis)},
    {"memory", UNIT_BYTES, AT(size.memory_bytes)},
    {"gpus", UNIT_COUNT, AT(size.gpu_count)},
    {"gpu_memory", UNIT_BYTES, AT(size.gpu_memory_bytes)},
};

static struct status number_take(struct pool_draft *d, const struct pair *arg, struct errmsg *msg)
{
    for (size_t i = 0; i < countof(numbers); i++) {
        if (strcmp(arg->key, numbers[i].key) == 0) {
            const bool wide = numbers[i].size == sizeof(uint64_t);
            uint64_t value;
            TRY(number_parse(numbers[i].unit, arg->value, wide ? INT64_MAX : UINT32_MAX, &value,
                             msg));
            const uint32_t narrow = (uint32_t)value;
            memcpy((char *)d + numbers[i].offset, wide ? (const void *)&value : &narrow,
                   numbers[i].size);
            return status_ok();
        }
    }
    return status_fail(msg, STATUS_INVALID, "a pool has no such setting");
}

static struct status arg_take(struct pool_draft *d, const struct pair *arg, struct errmsg *msg)
{
    const char *key = arg->key, *text = arg->value;
    bool *flag = strcmp(key, "gvisor") == 0     ? &d->size.gvisor
                 : strcmp(key, "egress") == 0   ? &d->size.egress
                 : strcmp(key, "images") == 0   ? &d->images
                 : strcmp(key, "external") == 0 ? &d->external
                                                : nullptr;
    if (flag != nullptr) {
        return flag_parse(text, flag, msg);
    }
    if (strcmp(key, "spare") == 0) {
        return spare_take(d, text, msg);
    }
    if (strcmp(key, "label") == 0) {
        return pair_take(d, text, d->labels, &d->spec.labels_count, msg);
    }
    if (strcmp(key, "option") == 0) {
        return pair_take(d, text, d->options, &d->spec.options_count, msg);
    }
    if (strcmp(key, "gpu_model") == 0) {
        d->size.gpu_model = strcmp(text, "none") == 0 ? "" : text;
        return status_ok();
    }
    if (strcmp(key, "max") == 0) {
        if (strcmp(text, "auto") == 0) {
            return status_fail(msg, STATUS_INVALID, "expected a number of machines, or none");
        }
        d->spec.managed = strcmp(text, "none") != 0;
    }
    return number_take(d, arg, msg);
}

static struct pool_draft *draft_new(const struct action *a, const struct catalog_pool *p)
{
    struct pool_draft *d = mem_must(arena_zalloc(a->arena, 1, sizeof *d));
    d->arena = a->arena;
    d->size.gpu_model = "";
    if (p != nullptr) {
        d->spec = p->spec;
        d->size = *p->spec.size;
        d->external = !p->spec.managed && p->spec.max != 0; /* Its max can change. */
        memcpy(d->labels, p->spec.labels, p->spec.labels_count * sizeof d->labels[0]);
        memcpy(d->options, p->spec.options, p->spec.options_count * sizeof d->options[0]);
    }
    d->images = !d->size.no_images;
    d->spec.name = a->admin->name;
    d->spec.size = &d->size;
    d->spec.labels = d->labels;
    d->spec.options = d->options;
    return d;
}

static struct status draft_fill(struct pool_draft *d, const struct action *a)
{
    for (size_t i = 0; i < a->admin->args_count; i++) {
        const struct pair *arg = &a->admin->args[i];
        char key[QUOTE_STRING_BYTES];
        text_quote(arg->key, strlen(arg->key), key);
        TRY(arg->value[0] == '\0' ? status_ok()
                                  : status_prefix(a->msg, arg_take(d, arg, a->msg), "%s", key));
    }
    d->size.no_images = !d->images;
    if (d->external && d->spec.managed && d->spec.max == 0) {
        return status_fail(a->msg, STATUS_INVALID, "max: at least 1 for an external pool, or none");
    }
    d->spec.managed = d->spec.managed && !d->external;
    return pool_spec_check(&d->spec, a->msg);
}

struct status pool_changes_parse(const struct admin *request, struct arena *arena,
                                 struct pool_spec *out, struct errmsg *msg)
{
    const struct action a = {.admin = request, .arena = arena, .msg = msg};
    struct pool_draft *d = draft_new(&a, nullptr);
    TRY(draft_fill(d, &a));
    *out = d->spec;
    return status_ok();
}

struct status make_pool_set(const struct action *a, struct command *out)
{
    const struct catalog_pool *p = catalog_pool_find(&a->core->catalog, a->admin->name);
    struct pool_draft *d = draft_new(a, p);
    TRY(draft_fill(d, a));
    out->type = COMMAND_POOL_PUT;
    out->command_pool_put =
        (struct command_pool_put){.spec = &d->spec, .check_index = p == nullptr ? 0 : p->index};
    return status_ok();
}

static struct status change(const struct action *a, enum pool_change what, struct command *out)
{
    struct catalog_pool *p;
    TRY(pool_or_fail(&a->core->catalog, a->admin->name, &p, a->msg));
    out->type = COMMAND_POOL_CHANGE;
    out->command_pool_change = (struct command_pool_change){.name = a->admin->name, .change = what};
    return status_ok();
}

struct status make_pool_delete(const struct action *a, struct command *out)
{
    const char *text = arg_find(a->admin, "force");
    bool force = false;
    TRY(text[0] == '\0' ? status_ok()
                        : status_prefix(a->msg, flag_parse(text, &force, a->msg), "force"));
    return change(a, force ? POOL_FORGET : POOL_DELETE, out);
}

struct status make_pool_pause(const struct action *a, struct command *out)
{
    return change(a, POOL_PAUSE, out);
}

struct status make_pool_resume(const struct action *a, struct command *out)
{
    return change(a, POOL_RESUME, out);
}
