#include "simulations/replay/workload.h"

#include "simulations/replay/directives.h"
#include "simulations/replay/traces.h"
#include "simulations/replay/workload_callees.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { SECONDS_DEFAULT = 600 };

/* Large enough that the functions of a trace do not compete. */
static const struct node_keys trace_cluster = {
    .count = 8, .cpu = 512000, .memory = 4 << 20, .gpus = WORKLOAD_GPUS_MAX};

struct status workload_blame(struct workload_place place, struct status s, struct errmsg *msg)
{
    if (status_is_ok(s)) {
        return s;
    }
    return place.line == 0 ? status_prefix(msg, s, "%s", place.file)
                           : status_prefix(msg, s, "%s:%u", place.file, place.line);
}

struct workload_function *workload_function_find(const struct workload *w, const char *name)
{
    struct workload_function *f;
    HASH_FIND_STR(w->by_name, name, f);
    return f;
}

struct status workload_function_add(struct workload *w, const char *name,
                                    struct workload_place place, struct workload_function **out,
                                    struct errmsg *msg)
{
    struct name parsed;
    name = qname_strip_default(name);
    TRY(qname_parse("function", name, strlen(name), &parsed, msg));
    const struct workload_function *before = workload_function_find(w, parsed.text);
    if (before != nullptr) {
        return status_fail(msg, STATUS_INVALID, "function %s is already defined at %s:%u", name,
                           before->place.file, before->place.line);
    }
    if (w->functions_count == WORKLOAD_FUNCTIONS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "more than %d functions", WORKLOAD_FUNCTIONS_MAX);
    }
    struct workload_function *f = mem_must(mem_zalloc(1, sizeof *f));
    *f = (struct workload_function){.name = parsed,
                                    .place = place,
                                    .index = w->functions_count,
                                    .keys = directives_function_defaults};
    w->functions = mem_must(mem_grow(w->functions, w->functions_count, &w->functions_capacity,
                                     sizeof(struct workload_function *)));
    w->functions[w->functions_count++] = f;
    HASH_ADD_STR(w->by_name, name.text, f);
    *out = f;
    return status_ok();
}

struct status workload_nodes_add(struct workload *w, const struct node_keys *keys,
                                 struct errmsg *msg)
{
    if (w->nodes_count + (size_t)keys->count > WORKLOAD_NODES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "more than %d nodes", WORKLOAD_NODES_MAX);
    }
    w->groups =
        mem_must(mem_grow(w->groups, w->groups_count, &w->groups_capacity, sizeof *w->groups));
    w->groups[w->groups_count++] = *keys;
    w->nodes_count += (size_t)keys->count;
    return status_ok();
}

struct status workload_pool_add(struct workload *w, const struct workload_pool *pool,
                                struct errmsg *msg)
{
    for (size_t i = 0; i < w->pools_count; i++) {
        const struct workload_pool *p = &w->pools[i];
        if (strcmp(p->name.text, pool->name.text) == 0) {
            return status_fail(msg, STATUS_INVALID, "pool %s is already defined at %s:%u",
                               p->name.text, p->place.file, p->place.line);
        }
    }
    if (w->pools_count == WORKLOAD_POOLS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "more than %d pools", WORKLOAD_POOLS_MAX);
    }
    w->pools[w->pools_count++] = *pool;
    w->machines_max += (size_t)pool->keys.max;
    return status_ok();
}

struct status workload_action_add(struct workload *w, const struct workload_action *a,
                                  struct errmsg *msg)
{
    if (w->actions_count == WORKLOAD_ACTIONS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "more than %d settings and actions",
                           WORKLOAD_ACTIONS_MAX);
    }
    w->actions =
        mem_must(mem_grow(w->actions, w->actions_count, &w->actions_capacity, sizeof *w->actions));
    w->actions[w->actions_count++] = *a;
    return status_ok();
}

struct status workload_read(struct workload *w, const char *file, struct bytes content,
                            struct errmsg *msg)
{
    struct workload_lines lines;
    struct status s = workload_lines_init(&lines, file, content, msg);
    s = status_is_ok(s) ? workload_lines_next(&lines, msg) : s;
    if (status_is_ok(s) && lines.text != nullptr) {
        s = traces_is_header(lines.text) ? traces_read(w, &lines, msg)
                                         : directives_read(w, &lines, msg);
    }
    s = workload_blame(lines.place, s, msg);
    workload_lines_close(&lines);
    return s;
}

static int by_time(const void *left, const void *right)
{
    const struct traced_call *a = left, *b = right;
    if (a->at_s != b->at_s) {
        return a->at_s < b->at_s ? -1 : 1;
    }
    return (a->length_s > b->length_s) - (a->length_s < b->length_s);
}

static struct status action_check(const struct workload *w, const struct workload_action *a,
                                  struct errmsg *msg)
{
    char quoted[QUOTE_STRING_BYTES];
    text_quote(a->name, strlen(a->name), quoted);
    if ((a->verb == WORKLOAD_DEPLOY || a->verb == WORKLOAD_BREAK) &&
        workload_function_find(w, qname_strip_default(a->name)) == nullptr) {
        return status_fail(msg, STATUS_INVALID, "no fn line defines the function '%s'", quoted);
    }
    return status_ok();
}

struct status workload_complete(struct workload *w, const char *file, struct errmsg *msg)
{
    if (w->functions_count == 0) {
        return status_fail(msg, STATUS_INVALID, "%s: no function: add a line such as `%s`", file,
                           "fn api calls=2 ms=100");
    }
    if (w->nodes_count + w->pools_count == 0 && w->traced_seconds == 0) {
        return status_fail(msg, STATUS_INVALID, "%s: no node: add a line such as `%s`", file,
                           "node count=2 cpu=16000");
    }
    if (w->nodes_count + w->pools_count == 0) {
        TRY(workload_nodes_add(w, &trace_cluster, msg));
    }
    TRY(workload_callees_resolve(w, msg));
    for (size_t i = 0; i < w->actions_count; i++) {
        TRY(workload_blame(w->actions[i].place, action_check(w, &w->actions[i], msg), msg));
    }
    for (size_t i = 0; i < w->functions_count; i++) {
        struct workload_function *f = w->functions[i];
        if (f->traced_count > 0) {
            qsort(f->traced, f->traced_count, sizeof *f->traced, by_time);
        }
    }
    if (w->seconds == 0) {
        w->seconds = w->traced_seconds > 0 ? fmin(ceil(w->traced_seconds), WORKLOAD_SECONDS_MAX)
                                           : SECONDS_DEFAULT;
    }
    return status_ok();
}

void workload_close(struct workload *w)
{
    HASH_CLEAR(hh, w->by_name);
    for (size_t i = 0; i < w->functions_count; i++) {
        mem_free(w->functions[i]->traced);
        mem_free(w->functions[i]->minutes);
        mem_free(w->functions[i]);
    }
    mem_free(w->functions);
    mem_free(w->groups);
    mem_free(w->actions);
    *w = (struct workload){};
}
