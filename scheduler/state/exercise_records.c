#include "scheduler/state/exercise_records.h"

#include "common/utf8.h"
#include "proto/stored_versions.h"

#include <string.h>

#define AGENT_TARGET "agent/"
#define SCHEDULER_TARGET "scheduler/"

/* ---- Lookup ---- */

struct catalog_exercise *exercise_record_find(const struct catalog *c, const char *name,
                                              const char *function)
{
    struct catalog_exercise *e = c->exercises;
    while (e != nullptr &&
           (strcmp(e->record.name, name) != 0 || strcmp(e->record.function, function) != 0)) {
        e = e->next;
    }
    return e;
}

struct catalog_exercise *exercise_record_find_run(const struct catalog *c, struct id128 run)
{
    struct catalog_exercise *e = id_is_zero(run) ? nullptr : c->exercises;
    while (e != nullptr && id_compare(e->record.run, run) != 0) {
        e = e->next;
    }
    return e;
}

const struct state_exercise *exercise_named(const struct catalog *c, const char *name,
                                            const char *function)
{
    const struct catalog_exercise *e = exercise_record_find(c, name, function);
    return e == nullptr ? nullptr : &e->record;
}

const struct state_exercise *exercise_of_run(const struct catalog *c, struct id128 run)
{
    const struct catalog_exercise *e = exercise_record_find_run(c, run);
    return e == nullptr ? nullptr : &e->record;
}

bool exercises_allowed(const struct catalog *c)
{
    return strcmp(catalog_setting_find(c, EXERCISES_SETTING, ""), "no") != 0;
}

bool exercise_is_of_cluster(const struct state_exercise *e)
{
    return e->function[0] == '\0' || e->targets_count > 0;
}

static bool texts_have(const struct text *texts, size_t count, const char *text)
{
    for (size_t i = 0; i < count; i++) {
        if (strcmp(text_of(texts[i].text), text) == 0) {
            return true;
        }
    }
    return false;
}

bool exercise_has_target(const struct state_exercise *e, const char *target)
{
    return texts_have(e->targets, e->targets_count, target);
}

bool exercise_is_failing(const struct state_exercise *e, const char *subject)
{
    return texts_have(e->failing, e->failing_count, subject);
}

uint64_t exercise_period_ms(const struct state_exercise *e)
{
    return e->scheduled && (e->every_ms == 0 || e->every_ms > EXERCISE_TIMER_MS) ? EXERCISE_TIMER_MS
                                                                                 : e->every_ms;
}

uint64_t exercise_overdue_ms(const struct state_exercise *e)
{
    const uint64_t period_ms = exercise_period_ms(e);
    return period_ms == 0 ? 0 : e->counted_ms + period_ms + period_ms / 10;
}

const char *exercise_verdict_name(uint32_t verdict)
{
    static const char *const names[EXERCISE_VERDICTS] = {"running",      "passed",  "failed",
                                                         "not measured", "aborted", "stopped",
                                                         "abandoned",    "refused", "never run"};
    return verdict < EXERCISE_VERDICTS ? names[verdict] : "unknown";
}

uint32_t exercise_standing(const struct state_exercise *e)
{
    return e->failing_count > 0 && e->verdict != EXERCISE_RUNNING ? EXERCISE_FAILED : e->verdict;
}

const char *exercise_standing_name(const struct state_exercise *e)
{
    const uint32_t verdict = exercise_standing(e);
    return verdict == EXERCISE_PASSED && e->platform_only ? EXERCISE_PLATFORM_ONLY
                                                          : exercise_verdict_name(verdict);
}

bool fault_is_of_calls(const char *fault)
{
    return strcmp(fault, FAULT_CALLS_FAIL) == 0 || strcmp(fault, FAULT_CALLS_SLOW) == 0;
}

static const char *after(const char *prefix, const char *text)
{
    return strncmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : nullptr;
}

struct catalog_node *exercise_target_node(const struct catalog *c, const char *target)
{
    const char *name = after(AGENT_TARGET, target);
    return name == nullptr ? nullptr : catalog_node_find(c, name);
}

static struct status target_form_check(const char *target, struct errmsg *msg)
{
    return after(SCHEDULER_TARGET, target) != nullptr || after(AGENT_TARGET, target) != nullptr ||
                   after(TARGET_GATEWAY, target) != nullptr
               ? status_ok()
               : status_fail(msg, STATUS_INVALID,
                             "target %.80s: write scheduler/NAME, agent/NAME or gateway/NAME",
                             target);
}

static struct status gateway_check(const struct catalog *c, const char *name, struct errmsg *msg)
{
    if (catalog_cluster_version(c) < VERSION_21) {
        return status_fail(msg, STATUS_CONFLICT,
                           "a fault of a gateway needs cluster version %d; finalize the upgrade",
                           VERSION_21);
    }
    return catalog_has_gateway(c, name)
               ? status_ok()
               : status_fail(msg, STATUS_NOT_FOUND, "no gateway is named %.80s", name);
}

struct status exercise_target_check(const struct catalog *c, const char *target, struct errmsg *msg)
{
    TRY(target_form_check(target, msg));
    const char *gateway = after(TARGET_GATEWAY, target);
    if (gateway != nullptr) {
        return gateway_check(c, gateway, msg);
    }
    const char *node = after(AGENT_TARGET, target);
    if (node != nullptr) {
        return catalog_node_find(c, node) != nullptr
                   ? status_ok()
                   : status_fail(msg, STATUS_NOT_FOUND, "no node is named %.80s", node);
    }
    const char *scheduler = target + strlen(SCHEDULER_TARGET);
    const struct catalog_setting *known;
    HASH_FIND_STR(c->schedulers, scheduler, known);
    return known != nullptr
               ? status_ok()
               : status_fail(msg, STATUS_NOT_FOUND, "no scheduler is named %.80s", scheduler);
}

/* ---- Records ---- */

void exercise_line_copy(char *out, size_t size, const char *text)
{
    size_t used = 0;
    for (size_t n; text[used] != '\0' && (n = utf8_size(text + used)) > 0 && used + n < size;) {
        memcpy(out + used, text + used, n);
        if ((unsigned char)text[used] < ' ' || text[used] == 0x7F) {
            out[used] = ' ';
        }
        used += n;
    }
    out[used] = '\0';
}

static const char *keep(struct arena *a, const char *text)
{
    return mem_must(arena_text(a, text, strlen(text)));
}

void exercise_failing_update(struct catalog_exercise *e, const struct command_exercise *m)
{
    struct state_exercise *r = &e->record;
    struct arena arena = {};
    const size_t all = r->failing_count + m->failed_count;
    struct text *failing = mem_must(arena_zalloc(
        &arena, all < EXERCISE_FAILING_MAX ? all : EXERCISE_FAILING_MAX, sizeof *failing));
    size_t count = 0;
    for (size_t i = 0; i < all && count < EXERCISE_FAILING_MAX; i++) {
        const bool is_old = i < r->failing_count;
        char subject[EXERCISE_WHY_BYTES];
        exercise_line_copy(
            subject, sizeof subject,
            text_of((is_old ? r->failing[i] : m->failed[i - r->failing_count]).text));
        if (!texts_have(failing, count, subject) &&
            !(is_old && texts_have(m->passed, m->passed_count, subject))) {
            failing[count++].text = keep(&arena, subject);
        }
    }
    arena_close(&e->failing_arena);
    e->failing_arena = arena;
    r->failing = failing;
    r->failing_count = count;
    r->failed_ms = count > 0 ? r->failed_ms : 0;
}

static struct catalog_exercise *record_add(struct catalog *c, const struct state_exercise *from)
{
    struct catalog_exercise *e = mem_must(mem_zalloc(1, sizeof *e));
    struct state_exercise *r = &e->record;
    *r = *from;
    r->name = keep(&e->arena, from->name);
    r->function = keep(&e->arena, from->function);
    r->by = keep(&e->arena, from->by);
    r->targets = mem_must(arena_zalloc(&e->arena, from->targets_count, sizeof r->targets[0]));
    for (size_t i = 0; i < from->targets_count; i++) {
        r->targets[i].text = keep(&e->arena, from->targets[i].text);
    }
    exercise_line_copy(e->fault, sizeof e->fault, text_of(from->fault));
    exercise_line_copy(e->why, sizeof e->why, text_of(from->why));
    r->fault = e->fault;
    r->why = e->why;
    exercise_failing_update(e, &(struct command_exercise){.change = 0});
    DL_APPEND(c->exercises, e);
    return e;
}

void exercise_record_free(struct catalog *c, struct catalog_exercise *e)
{
    DL_DELETE(c->exercises, e);
    arena_close(&e->arena);
    arena_close(&e->failing_arena);
    mem_free(e);
}

bool exercise_same_namespace(const char *function, const char *other)
{
    struct name one, two;
    qname_namespace(function, &one);
    qname_namespace(other, &two);
    return strcmp(one.text, two.text) == 0;
}

/* The records that count against one limit. */
struct exercise_record_group {
    size_t count;
    struct catalog_exercise *expendable;
};

static void group_add(struct exercise_record_group *g, struct catalog_exercise *e)
{
    g->count++;
    if (e->record.verdict != EXERCISE_RUNNING &&
        (g->expendable == nullptr || (exercise_period_ms(&g->expendable->record) != 0 &&
                                      exercise_period_ms(&e->record) == 0))) {
        g->expendable = e;
    }
}

/* Finds the record that must go before `fresh` fits beside all but `replaced`; NULL: none. */
static struct status record_displaced(const struct catalog *c, const struct state_exercise *fresh,
                                      const struct catalog_exercise *replaced,
                                      struct catalog_exercise **out, struct errmsg *msg)
{
    const bool of_cluster = exercise_is_of_cluster(fresh);
    struct exercise_record_group kind = {}, space = {};
    for (struct catalog_exercise *e = c->exercises; e != nullptr; e = e->next) {
        if (e != replaced && exercise_is_of_cluster(&e->record) == of_cluster) {
            group_add(&kind, e);
            if (!of_cluster && exercise_same_namespace(e->record.function, fresh->function)) {
                group_add(&space, e);
            }
        }
    }
    const size_t max = of_cluster ? EXERCISES_OF_CLUSTER_MAX : EXERCISES_OF_FUNCTIONS_MAX;
    if (space.count < EXERCISES_OF_NAMESPACE_MAX && kind.count < max) {
        *out = nullptr;
        return status_ok();
    }
    *out = space.expendable != nullptr ? space.expendable : kind.expendable;
    return *out != nullptr
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT, "%zu exercises are running, which is the limit",
                             kind.count);
}

struct status exercise_record_replace(struct catalog *c, struct state_exercise fresh,
                                      struct catalog_exercise *old, struct errmsg *msg)
{
    struct text platform = {EXERCISE_PLATFORM};
    struct catalog_exercise *displaced;
    TRY(record_displaced(c, &fresh, old, &displaced, msg));
    fresh.counted_ms = c->time_ms;
    if (old != nullptr) {
        const struct state_exercise *r = &old->record;
        const bool keeps = catalog_cluster_version(c) >= VERSION_20;
        /* An older command does not say what has failed. */
        const bool unnamed = keeps && r->verdict == EXERCISE_FAILED && r->failing_count == 0;
        fresh.counted_ms = r->counted_ms;
        fresh.failing = unnamed ? &platform : r->failing;
        fresh.failing_count = unnamed ? 1 : r->failing_count;
        fresh.failed_ms = unnamed ? r->ended_ms : r->failed_ms;
        fresh.missed = fresh.missed || r->missed || (keeps && r->verdict == EXERCISE_ABANDONED);
        fresh.scheduled = r->scheduled;
    }
    (void)record_add(c, &fresh);
    if (old != nullptr) {
        exercise_record_free(c, old);
    }
    if (displaced != nullptr) {
        exercise_record_free(c, displaced);
    }
    return status_ok();
}

struct status exercise_record_check(const struct state_exercise *r, struct errmsg *msg)
{
    struct name name;
    TRY(name_parse("exercise name", r->name, strlen(r->name), &name, msg));
    if (r->function[0] != '\0') {
        TRY(qname_parse("function name", r->function, strlen(r->function), &name, msg));
    }
    if (r->targets_count > EXERCISE_TARGETS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "an exercise has at most %d targets, not %zu",
                           EXERCISE_TARGETS_MAX, r->targets_count);
    }
    for (size_t i = 0; i < r->targets_count; i++) {
        TRY(target_form_check(r->targets[i].text, msg));
    }
    if (r->every_ms > EXERCISE_EVERY_MS_MAX) {
        return status_fail(msg, STATUS_INVALID, "every: ten years at most");
    }
    return id_is_zero(r->run) == (r->verdict == EXERCISE_NEVER_RUN) &&
                   r->verdict < EXERCISE_VERDICTS
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "exercise %s has no valid run", r->name);
}

/* The subject is "function NAME", or "check ... of NAME". */
static bool subject_is_about(const char *subject, const char *function)
{
    const char *name = strrchr(subject, ' ');
    return name != nullptr && strcmp(name + 1, function) == 0 &&
           (after(EXERCISE_FUNCTION, subject) != nullptr || strstr(subject, " of ") != nullptr);
}

void exercise_failing_forget(struct catalog_exercise *e, const char *function)
{
    struct text gone[EXERCISE_FAILING_MAX];
    struct command_exercise m = {.passed = gone};
    for (size_t i = 0; i < e->record.failing_count; i++) {
        if (subject_is_about(e->record.failing[i].text, function)) {
            gone[m.passed_count++] = e->record.failing[i];
        }
    }
    if (m.passed_count > 0) {
        exercise_failing_update(e, &m);
    }
}

/* ---- Snapshots and backups ---- */

void exercises_close(struct catalog *c)
{
    while (c->exercises != nullptr) {
        exercise_record_free(c, c->exercises);
    }
}

struct status exercises_export(const struct catalog *c, struct arena *a, struct state *out)
{
    const struct catalog_exercise *e;
    size_t count;
    DL_COUNT(c->exercises, e, count);
    out->exercises = arena_zalloc(a, count, sizeof out->exercises[0]);
    if (out->exercises == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    DL_FOREACH(c->exercises, e) {
        out->exercises[out->exercises_count++] = e->record;
    }
    return status_ok();
}

struct status exercises_import(struct catalog *c, const struct state *s, struct errmsg *msg)
{
    for (size_t i = 0; i < s->exercises_count; i++) {
        TRY(exercise_record_check(&s->exercises[i], msg));
        (void)record_add(c, &s->exercises[i]);
    }
    return status_ok();
}

void exercises_put_if_free(struct catalog *c, const struct state_exercise *r)
{
    struct catalog_exercise *displaced;
    if (exercise_record_find(c, r->name, r->function) == nullptr &&
        exercise_record_find_run(c, r->run) == nullptr &&
        status_is_ok(record_displaced(c, r, nullptr, &displaced, nullptr)) &&
        displaced == nullptr) {
        (void)record_add(c, r);
    }
}
