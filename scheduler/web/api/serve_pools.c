/* The changes of a node pool. The fields of the JSON body become the arguments of pool.set, whose
 * values the leader checks. */
#include "scheduler/web/api/serve.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

enum { NUMBER_BYTES = 24 };

/* A body's fields are named like those of the pool that GET returns. */
static const struct pool_field {
    const char *name;
    enum json_in_kind kind; /* a list has strings */
    const char *argument;
    const char *unit; /* of a number */
} fields[] = {
    {"kind", JSON_IN_STRING, "external", ""},
    {"min", JSON_IN_WHOLE, "min", ""},
    {"max", JSON_IN_WHOLE, "max", ""},
    {"spare", JSON_IN_STRING, "spare", ""},
    {"idle_ms", JSON_IN_WHOLE, "idle", "ms"},
    {"boot_max_ms", JSON_IN_WHOLE, "boot_max", "ms"},
    {"max_age_ms", JSON_IN_WHOLE, "max_age", "ms"},
    {"labels", JSON_IN_LIST, "label", ""},
    {"options", JSON_IN_LIST, "option", ""},
    {"cpu_millis", JSON_IN_WHOLE, "cpu", "m"},
    {"memory_bytes", JSON_IN_WHOLE, "memory", "B"},
    {"gpus", JSON_IN_WHOLE, "gpus", ""},
    {"gpu_model", JSON_IN_STRING, "gpu_model", ""},
    {"gpu_memory_bytes", JSON_IN_WHOLE, "gpu_memory", "B"},
    {"gvisor", JSON_IN_BOOL, "gvisor", ""},
    {"images", JSON_IN_BOOL, "images", ""},
    {"egress", JSON_IN_BOOL, "egress", ""},
};
enum { FIELDS = countof(fields) };

struct pool_arguments {
    struct pair items[EXCHANGE_ITEMS_MAX];
    size_t count;
    char numbers[FIELDS][NUMBER_BYTES];
    bool given[FIELDS];
    bool has_max, has_kind;
};

static struct status argument_add(struct pool_arguments *a, const struct pool_field *f,
                                  const char *value, struct errmsg *msg)
{
    if (a->count == EXCHANGE_ITEMS_MAX) {
        return status_fail(msg, STATUS_INVALID, "the body has more than %d values",
                           EXCHANGE_ITEMS_MAX);
    }
    a->items[a->count++] = (struct pair){.key = f->argument, .value = value};
    return status_ok();
}

/* The leader would take an empty value for one that is not given. */
static struct status text_add(struct pool_arguments *a, const struct pool_field *f,
                              const struct json_in *v, struct errmsg *msg)
{
    const char *text = (const char *)v->text.data;
    if (v->kind != JSON_IN_STRING || v->text.size == 0 || strlen(text) != v->text.size) {
        return status_fail(msg, STATUS_INVALID, "a string that is not empty is expected");
    }
    if (strcmp(f->name, "kind") != 0) {
        return argument_add(a, f, text, msg);
    }
    return strcmp(text, "external") == 0
               ? argument_add(a, f, "true", msg)
               : status_fail(msg, STATUS_INVALID,
                             "only \"external\" can be set; max makes a pool managed");
}

static struct status field_add(struct pool_arguments *a, const struct pool_field *f,
                               const struct json_in *v, struct errmsg *msg)
{
    if (f->kind == JSON_IN_STRING) {
        return text_add(a, f, v, msg);
    }
    if (v->kind != f->kind) {
        return status_fail(msg, STATUS_INVALID, "%s is expected",
                           f->kind == JSON_IN_WHOLE  ? "a whole number from 0"
                           : f->kind == JSON_IN_BOOL ? "true or false"
                                                     : "a list of \"KEY=VALUE\"");
    }
    if (f->kind == JSON_IN_BOOL) {
        return argument_add(a, f, v->number != 0 ? "true" : "false", msg);
    }
    if (f->kind == JSON_IN_WHOLE) {
        char *number = a->numbers[f - fields];
        (void)snprintf(number, NUMBER_BYTES, "%" PRIu64 "%s", v->number, f->unit);
        return argument_add(a, f, number, msg);
    }
    for (const struct json_in *item = v->first; item != nullptr; item = item->next) {
        TRY(text_add(a, f, item, msg));
    }
    return status_ok();
}

static struct status member_refuse(const struct json_in *member, struct errmsg *msg)
{
    char known[ERRMSG_BYTES_MAX / 2];
    for (size_t i = 0, used = 0; i < FIELDS && used < sizeof known; i++) {
        used += (size_t)snprintf(known + used, sizeof known - used, "%s%s", i == 0 ? "" : ", ",
                                 fields[i].name);
    }
    return exchange_member_refuse(member, known, msg);
}

static struct status body_read(struct exchange *x, struct pool_arguments *a, struct errmsg *msg)
{
    const struct json_in *body = nullptr;
    TRY(exchange_body(x, &body, msg));
    for (const struct json_in *member = body->first; member != nullptr; member = member->next) {
        size_t at = 0;
        while (at < FIELDS && !json_in_is(member, fields[at].name)) {
            at++;
        }
        if (at == FIELDS || a->given[at]) {
            return member_refuse(member, msg);
        }
        a->given[at] = true;
        a->has_max = a->has_max || json_in_is(member, "max");
        a->has_kind = a->has_kind || json_in_is(member, "kind");
        TRY(status_prefix(msg, field_add(a, &fields[at], member, msg), "%s", fields[at].name));
    }
    return a->has_kind && !a->has_max
               ? argument_add(a, &(struct pool_field){.argument = "max"}, "none", msg)
               : status_ok();
}

void serve_pool_set(struct exchange *x)
{
    struct pool_arguments a = {.count = 0};
    struct errmsg msg = {.text = ""};
    const struct status s = body_read(x, &a, &msg);
    if (status_is_ok(s)) {
        serve_action_with(x, a.items, a.count);
    } else {
        exchange_fail(x, s, msg.text);
    }
}
