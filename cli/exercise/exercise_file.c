#include "cli/exercise/exercise_file.h"

#include "cli/exercise/exercise_value.h"
#include "common/mem.h"
#include "proto/drill.h"
#include "proto/probe.h"

#include <stdcountof.h>
#include <string.h>

enum {
    RATE_PER_MILLI = 1000000, /* UNIT_RATE counts billionths */
    RATE_MAX = 5000,
    WEB_RATE_MAX = 100,
    PAYLOAD_BYTES_MAX = 64 << 10,
    PHASE_MS_DEFAULT = 10000,
    PHASE_MS_MAX = 600000,
    EVERY_MS_MIN = 1000,
    EVERY_DAYS_MAX = 3660,
};

static const char *const criterion_names[] = {
#define NAME_ROW(name, key, amount) key,
    CRITERIA(NAME_ROW)
#undef NAME_ROW
        nullptr};

const char *criterion_name(enum criterion c)
{
    return criterion_names[c];
}

enum amount criterion_amount(enum criterion c)
{
    static const enum amount amounts[] = {
#define AMOUNT_ROW(name, key, amount) amount,
        CRITERIA(AMOUNT_ROW)
#undef AMOUNT_ROW
    };
    return amounts[c];
}

bool criterion_needs_load(enum criterion c)
{
    return c == CRITERION_RTO || c == CRITERION_LOST || c == CRITERION_TWICE ||
           c == CRITERION_ERRORS || c == CRITERION_CALL_ERRORS || c == CRITERION_P99 ||
           c == CRITERION_CUT || c == CRITERION_LEAKED;
}

bool exercise_has_load(const struct exercise *e)
{
    return e->load.spawns_milli + e->load.calls_milli > 0;
}

/* An outage may begin, and be seen, this long after its fault. */
enum { NOTICE_MS = 5000 };

const char *exercise_function(const struct exercise *e)
{
    for (const struct exercise_step *s = e->steps; s < e->steps + e->steps_count; s++) {
        if (step_hits_function(s)) {
            return s->on.function != nullptr ? s->on.function : PROBE_FUNCTION;
        }
    }
    return nullptr;
}

bool exercise_names_function(const struct exercise *e, const char *function)
{
    for (const struct exercise_step *s = e->steps; s < e->steps + e->steps_count; s++) {
        if (s->on.function != nullptr && strcmp(s->on.function, function) == 0) {
            return true;
        }
    }
    return false;
}

uint64_t exercise_recovery_ms(const struct exercise *e)
{
    const struct bound rto = e->criteria[CRITERION_RTO];
    uint64_t ms = rto.set ? rto.value : 0;
    for (const struct exercise_check *k = e->checks; k < e->checks + e->checks_count; k++) {
        const struct bound limit = k->rto.set ? k->rto : rto;
        ms = limit.set && limit.value + k->every_ms > ms ? limit.value + k->every_ms : ms;
    }
    return ms == 0 ? 0 : ms + NOTICE_MS < DRILL_HELD_MS_MAX ? ms + NOTICE_MS : DRILL_HELD_MS_MAX;
}

uint64_t exercise_length_ms(const struct exercise *e)
{
    uint64_t ms = e->load.before_ms + e->load.after_ms + e->criteria[CRITERION_HEALTHY].value;
    for (size_t i = 0; i < e->steps_count; i++) {
        ms += e->steps[i].hold_ms + exercise_recovery_ms(e);
    }
    return ms;
}

bool exercise_excepts(const struct exercise *e, const char *function)
{
    size_t at = 0;
    while (at < e->excepted_count && strcmp(e->excepted[at], function) != 0) {
        at++;
    }
    return at < e->excepted_count;
}

static struct status rate_read(const struct exercise_reader *r, const struct yamlnode *n,
                               uint64_t *milli)
{
    uint64_t rate = 0;
    TRY(value_number(r, n, UNIT_RATE, 0, (uint64_t)RATE_MAX * 1000 * RATE_PER_MILLI, &rate));
    *milli = (rate + RATE_PER_MILLI - 1) / RATE_PER_MILLI;
    return status_ok();
}

static struct status load_read(const struct exercise_reader *r, const struct yamlnode *n,
                               struct exercise_load *load)
{
    static const char *const keys[] = {"spawns", "calls", "web",  "payload",
                                       "before", "after", nullptr};
    load->before_ms = load->after_ms = PHASE_MS_DEFAULT;
    TRY(value_mapping(r, n, keys));
    TRY(rate_read(r, value_child(n, "spawns"), &load->spawns_milli));
    TRY(rate_read(r, value_child(n, "calls"), &load->calls_milli));
    TRY(rate_read(r, value_child(n, "web"), &load->web_milli));
    if (load->web_milli > 0 && (load->spawns_milli + load->calls_milli == 0 ||
                                load->web_milli < 1000 || load->web_milli > WEB_RATE_MAX * 1000)) {
        return VALUE_FAIL(r, value_child(n, "web"), "takes 1/s to %d/s, beside spawns or calls",
                          WEB_RATE_MAX);
    }
    TRY(value_number(r, value_child(n, "payload"), UNIT_BYTES, 0, PAYLOAD_BYTES_MAX,
                     &load->payload_bytes));
    TRY(value_number(r, value_child(n, "before"), UNIT_DURATION, 0, PHASE_MS_MAX,
                     &load->before_ms));
    return value_number(r, value_child(n, "after"), UNIT_DURATION, 0, PHASE_MS_MAX,
                        &load->after_ms);
}

static struct status guards_read(const struct exercise_reader *r, const struct yamlnode *n,
                                 struct exercise *e)
{
    static const char *const keys[] = {"healthy",         "backup",      "spare",
                                       "schedulers_left", "user_errors", nullptr};
    static const char *const left[] = {"majority", "any", nullptr};
    const char *healthy = "true";
    size_t at = 0;
    TRY(value_mapping(r, n, keys));
    TRY(value_text(r, value_child(n, "healthy"), &healthy));
    if (!yamldoc_bool(healthy, &e->guards.healthy)) {
        return VALUE_FAIL(r, value_child(n, "healthy"), "expected true or false");
    }
    TRY(value_word(r, value_child(n, "schedulers_left"), left, &at));
    e->guards.majority = at == 0;
    TRY(value_bound(r, value_child(n, "backup"), AMOUNT_MS, &e->guards.backup_ms));
    TRY(value_bound(r, value_child(n, "spare"), AMOUNT_SHARE, &e->guards.spare));
    return value_bound(r, value_child(n, "user_errors"), AMOUNT_SHARE, &e->guards.user_errors);
}

static struct status abort_read(const struct exercise_reader *r, const struct yamlnode *n,
                                struct exercise *e)
{
    static const char *const keys[] = {"user_errors", "silent", "leaders", "nodes_lost", nullptr};
    TRY(value_mapping(r, n, keys));
    TRY(value_bound(r, value_child(n, "user_errors"), AMOUNT_SHARE, &e->abort.user_errors));
    TRY(value_bound(r, value_child(n, "silent"), AMOUNT_MS, &e->abort.silent_ms));
    if (e->abort.silent_ms.set && !exercise_has_load(e)) {
        return VALUE_FAIL(r, value_child(n, "silent"), "needs load.spawns or load.calls");
    }
    TRY(value_bound(r, value_child(n, "leaders"), AMOUNT_COUNT, &e->abort.leaders));
    return value_bound(r, value_child(n, "nodes_lost"), AMOUNT_COUNT, &e->abort.nodes_lost);
}

/* What the exercise lacks to measure the criterion; NULL: nothing. */
static const char *criterion_lacks(const struct exercise *e, enum criterion c)
{
    if (c == CRITERION_REVOKED || e->procedure == PROCEDURE_NODE_STOLEN) {
        return c != CRITERION_REVOKED                  ? "another procedure"
               : e->procedure != PROCEDURE_NODE_STOLEN ? "the procedure node-stolen"
                                                       : nullptr;
    }
    if (e->procedure != PROCEDURE_STEPS) {
        return c == CRITERION_RTO || c == CRITERION_RPO || c == CRITERION_LOST ? nullptr : "steps";
    }
    if (c == CRITERION_RPO) {
        return "the procedure restore-backup or majority-lost";
    }
    if (c == CRITERION_LOST || c == CRITERION_TWICE) {
        return e->load.spawns_milli > 0 ? nullptr : "load.spawns";
    }
    if (c == CRITERION_CUT || c == CRITERION_LEAKED) {
        return e->load.web_milli > 0 ? nullptr : "load.web";
    }
    if (c == CRITERION_RTO && (e->checks_count > 0 || exercise_selects_hosts(e))) {
        return nullptr;
    }
    if (c == CRITERION_CALL_ERRORS) {
        return e->load.calls_milli > 0 ? nullptr : "load.calls";
    }
    return criterion_needs_load(c) && !exercise_has_load(e) ? "load.spawns or load.calls" : nullptr;
}

static struct status criteria_read(const struct exercise_reader *r, const struct yamlnode *root,
                                   struct exercise *e)
{
    const struct yamlnode *n = value_child(root, "criteria");
    TRY(value_mapping(r, n, criterion_names));
    if (n == nullptr || n->count == 0) {
        return VALUE_FAIL(r, n == nullptr ? root : n,
                          "a verdict needs criteria, such as {lost: 0}");
    }
    for (enum criterion c = 0; c < CRITERIA_COUNT; c++) {
        const struct yamlnode *given = value_child(n, criterion_name(c));
        TRY(value_bound(r, given, criterion_amount(c), &e->criteria[c]));
        if (given != nullptr && criterion_lacks(e, c) != nullptr) {
            return VALUE_FAIL(r, given, "cannot be measured without %s", criterion_lacks(e, c));
        }
    }
    return status_ok();
}

static struct status procedure_read(const struct exercise_reader *r, const struct yamlnode *root,
                                    struct exercise *e)
{
    static const char *const procedures[] = {"restore-backup", "majority-lost", "node-stolen",
                                             nullptr};
    static const char *const of_steps[] = {"steps", "load", "abort"};
    size_t at = 0;
    TRY(value_word(r, value_child(root, "procedure"), procedures, &at));
    e->procedure = (enum procedure)(PROCEDURE_RESTORE_BACKUP + at);
    for (size_t i = 0; i < countof(of_steps); i++) {
        if (value_child(root, of_steps[i]) != nullptr) {
            return VALUE_FAIL(r, value_child(root, of_steps[i]),
                              "a procedure does not take this key");
        }
    }
    return status_ok();
}

static struct status steps_read(const struct exercise_reader *r, const struct yamlnode *root,
                                struct exercise *e)
{
    const struct yamlnode *steps = value_child(root, "steps");
    if (steps == nullptr) {
        return VALUE_FAIL(r, root, "the key \"steps\" or \"procedure\" is missing");
    }
    TRY(load_read(r, value_child(root, "load"), &e->load));
    TRY(exercise_steps_read(r, steps, e));
    for (const struct yamlnode *n = steps->first; n != nullptr; n = n->next) {
        const struct exercise_step *s = &e->steps[n->index];
        if (step_hits_function(s) && s->on.function == nullptr && !exercise_has_load(e)) {
            return VALUE_FAIL(r, value_child(n, "on"), "the probe needs load.spawns or load.calls");
        }
    }
    return abort_read(r, value_child(root, "abort"), e);
}

static struct status root_read(const struct exercise_reader *r, const struct yamlnode *root,
                               struct exercise *e)
{
    static const char *const keys[] = {"exercise", "why",    "every", "procedure",
                                       "load",     "guards", "steps", "criteria",
                                       "abort",    "checks", nullptr};
    TRY(value_mapping(r, root, keys));
    const struct yamlnode *name = value_child(root, "exercise");
    if (name == nullptr) {
        return VALUE_FAIL(r, root, "the key \"exercise\", with the exercise's name, is missing");
    }
    TRY(value_text(r, name, &e->name));
    struct name checked;
    struct status s = name_parse("name", e->name, strlen(e->name), &checked, r->msg);
    if (!status_is_ok(s)) {
        return yamldoc_blame_node(r->doc, name, s, r->msg);
    }
    TRY(value_text(r, value_child(root, "why"), &e->why));
    TRY(value_number(r, value_child(root, "every"), UNIT_DURATION, EVERY_MS_MIN,
                     (uint64_t)EVERY_DAYS_MAX * 24 * 3600 * 1000, &e->every_ms));
    TRY(guards_read(r, value_child(root, "guards"), e));
    TRY(value_child(root, "procedure") != nullptr ? procedure_read(r, root, e)
                                                  : steps_read(r, root, e));
    TRY(exercise_checks_read(r, value_child(root, "checks"), e));
    return criteria_read(r, root, e);
}

struct status exercise_parse(struct exercise *e, const char *path, struct bytes text,
                             struct errmsg *msg)
{
    struct yamldoc *doc;
    TRY(yamldoc_parse(&doc, path, text, msg));
    const struct exercise_reader r = {.doc = doc, .arena = &e->arena, .msg = msg};
    e->name = e->why = "";
    e->path = mem_must(arena_text(&e->arena, path, strlen(path)));
    struct status s = doc->root == nullptr
                          ? status_fail(msg, STATUS_INVALID, "%s:1: the file is empty", path)
                          : root_read(&r, doc->root, e);
    if (status_is_ok(s)) {
        e->text = bytes_of(mem_must(arena_text(&e->arena, (const char *)text.data, text.size)),
                           text.size);
    }
    yamldoc_close(doc);
    return s;
}

void exercise_close(struct exercise *e)
{
    arena_close(&e->arena);
}
