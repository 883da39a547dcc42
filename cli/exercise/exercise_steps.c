/* The steps of an exercise file: faults, their arguments and their selectors. */
#include "cli/exercise/exercise_value.h"

#include "common/mem.h"
#include "proto/drill.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

enum {
    PAUSE_MS_MAX = 30000,
    DELAY_MS_MAX = 10000,
    WAIT_MS_DEFAULT = 60000,
    WAIT_MS_MAX = 3600000,
    SHARE_STEP = SHARE_WHOLE / 1000, /* the cluster takes thousandths */
    FROM_TEXT_BYTES = 1024,
};

enum trait {
    ON_SCHEDULERS = 1 << 0,
    ON_NODES = 1 << 1,
    ON_FUNCTION = 1 << 2,
    ON_GATEWAYS = 1 << 7,
    ON_HOSTS = 1 << 8,
    ON_DAEMONS = ON_SCHEDULERS | ON_NODES | ON_GATEWAYS | ON_HOSTS,
    HAS_DELAY = 1 << 3,
    HAS_SHARE = 1 << 4,
    HAS_FROM = 1 << 5,
    REMOVES = 1 << 6,
    LOSES = 1 << 9,
};

static const struct {
    const char *name;
    unsigned traits;
    uint64_t hold_ms_max; /* 0: the fault has no duration */
} faults[STEP_FAULTS_COUNT] = {
    [STEP_WAIT] = {"wait", 0, 0},
    [STEP_PROCESS_KILL] = {"process.kill", ON_DAEMONS | REMOVES, 0},
    [STEP_PROCESS_PAUSE] = {"process.pause", ON_DAEMONS | REMOVES, PAUSE_MS_MAX},
    [STEP_NET_CUT] = {"net.cut", ON_DAEMONS | HAS_FROM | REMOVES, DRILL_HOLD_MS_MAX},
    [STEP_NET_SLOW] = {"net.slow", ON_SCHEDULERS | ON_NODES | HAS_FROM | HAS_DELAY,
                       DRILL_HOLD_MS_MAX},
    [STEP_NODE_LOST] = {"node.lost", ON_NODES | REMOVES | LOSES, DRILL_HOLD_MS_MAX},
    [STEP_ZONE_LOST] = {"zone.lost", ON_DAEMONS | REMOVES | LOSES, DRILL_HOLD_MS_MAX},
    [STEP_GATEWAY_LOST] = {"gateway.lost", ON_GATEWAYS | REMOVES | LOSES, DRILL_HOLD_MS_MAX},
    [STEP_HOST_LOST] = {"host.lost", ON_HOSTS | REMOVES | LOSES, DRILL_HOLD_MS_MAX},
    [STEP_NODE_DRAIN] = {FAULT_NODE_DRAIN, ON_NODES | REMOVES, DRILL_HOLD_MS_MAX},
    [STEP_DISK_FULL] = {"disk.full", ON_SCHEDULERS, DRILL_HOLD_MS_MAX},
    [STEP_DISK_SLOW] = {"disk.slow", ON_SCHEDULERS | HAS_DELAY, DRILL_HOLD_MS_MAX},
    [STEP_CALLS_FAIL] = {FAULT_CALLS_FAIL, ON_FUNCTION | HAS_SHARE, DRILL_HOLD_MS_MAX},
    [STEP_CALLS_SLOW] = {FAULT_CALLS_SLOW, ON_FUNCTION | HAS_SHARE | HAS_DELAY, DRILL_HOLD_MS_MAX},
};

const char *step_fault_name(enum step_fault fault)
{
    return faults[fault].name;
}

bool step_removes(const struct exercise_step *s)
{
    return (faults[s->fault].traits & REMOVES) != 0;
}

bool step_loses(const struct exercise_step *s)
{
    return (faults[s->fault].traits & LOSES) != 0;
}

bool exercise_selects_hosts(const struct exercise *e)
{
    for (const struct exercise_step *s = e->steps; s < e->steps + e->steps_count; s++) {
        if (s->on.any_gateway || s->on.any_host || s->on.gateways_count + s->on.hosts_count > 0) {
            return true;
        }
    }
    return false;
}

bool step_hits_function(const struct exercise_step *s)
{
    return (faults[s->fault].traits & ON_FUNCTION) != 0;
}

/* ---- Selectors ---- */

/* Finds the selector's list of names for a kind of target. */
static const char **names_of(struct selector *on, const char *kind, size_t **count)
{
    if (strcmp(kind, "node") == 0) {
        *count = &on->nodes_count;
        return on->nodes;
    }
    if (strcmp(kind, "gateway") == 0) {
        *count = &on->gateways_count;
        return on->gateways;
    }
    if (strcmp(kind, "host") == 0) {
        *count = &on->hosts_count;
        return on->hosts;
    }
    *count = &on->schedulers_count;
    return on->schedulers;
}

/* kind: a word of `named`. */
static struct status name_add(const struct exercise_reader *r, const struct yamlnode *n,
                              const char *kind, const char *text, struct selector *on)
{
    const bool function = strcmp(kind, "function") == 0;
    struct name name;
    text = function ? qname_strip_default(text) : text;
    struct status s =
        (function ? qname_parse : name_parse)(kind, text, strlen(text), &name, r->msg);
    if (!status_is_ok(s)) {
        return yamldoc_blame_node(r->doc, n, s, r->msg);
    }
    if (function && on->function != nullptr) {
        return VALUE_FAIL(r, n, "a step takes only one function");
    }
    size_t *count;
    const char **names = names_of(on, kind, &count);
    if (function) {
        on->function = text;
    } else if (*count < EXERCISE_NAMES_MAX) {
        names[(*count)++] = text;
    } else {
        return VALUE_FAIL(r, n, "more than %d names; use a label", EXERCISE_NAMES_MAX);
    }
    return status_ok();
}

static const char *const named[] = {"scheduler", "node", "function", "gateway", "host"};

static struct status selector_word(const struct exercise_reader *r, const struct yamlnode *n,
                                   struct selector *on, bool *probe)
{
    static const char *const words[] = {
        "leader",         "follower",  "schedulers",    "probe",        "gateway",   "host",
        "scheduler:NAME", "node:NAME", "function:NAME", "gateway:NAME", "host:NAME", nullptr};
    const char *text = "";
    TRY(value_text(r, n, &text));
    for (size_t i = 0; i < countof(named); i++) {
        const size_t size = strlen(named[i]);
        if (strncmp(text, named[i], size) == 0 && text[size] == ':') {
            return name_add(r, n, named[i], text + size + 1, on);
        }
    }
    bool *const flags[] = {&on->leader, &on->follower,    &on->all_schedulers,
                           probe,       &on->any_gateway, &on->any_host};
    size_t at = 0;
    TRY(value_word(r, n, words, &at));
    *flags[at] = true;
    return status_ok();
}

static struct status selector_amount(const struct exercise_reader *r, const struct yamlnode *n,
                                     struct selector *on)
{
    const char *text = "";
    TRY(value_text(r, n, &text));
    if (strchr(text, '%') == nullptr) {
        return value_number(r, n, UNIT_COUNT, 1, EXERCISE_TARGETS_MAX, &on->any_nodes);
    }
    struct bound share = {.set = false};
    TRY(value_bound(r, n, AMOUNT_SHARE, &share));
    on->share_nodes = share.value;
    return share.value > 0 ? status_ok() : VALUE_FAIL(r, n, "0%% selects no node");
}

static struct status selector_mapping(const struct exercise_reader *r, const struct yamlnode *n,
                                      struct selector *on)
{
    static const char *const keys[] = {"scheduler", "node",    "nodes", "label",
                                       "function",  "gateway", "host",  nullptr};
    TRY(value_mapping(r, n, keys));
    for (size_t i = 0; i < countof(named); i++) {
        const struct yamlnode *list = value_child(n, named[i]);
        for (const struct yamlnode *c = value_first(list); c != nullptr; c = value_next(list, c)) {
            const char *text = "";
            TRY(value_text(r, c, &text));
            TRY(name_add(r, c, named[i], text, on));
        }
    }
    const struct yamlnode *nodes = value_child(n, "nodes"), *label = value_child(n, "label");
    const int choices = (nodes != nullptr) + (label != nullptr) + (on->label_key != nullptr) +
                        (on->any_nodes + on->share_nodes > 0);
    if (choices > 1) {
        return VALUE_FAIL(r, n, "give either nodes or label, once");
    }
    if (label == nullptr) {
        return nodes == nullptr ? status_ok() : selector_amount(r, nodes, on);
    }
    if (label->kind != YAMLNODE_MAP || label->count != 1) {
        return VALUE_FAIL(r, label, "expected one label, such as {zone: a}");
    }
    on->label_key = mem_must(arena_text(r->arena, label->first->key, strlen(label->first->key)));
    return value_text(r, label->first, &on->label_value);
}

static const char *kinds_text(unsigned takes)
{
    switch (takes) {
    case ON_FUNCTION:
        return "probe or function:NAME";
    case ON_NODES:
        return "nodes";
    case ON_SCHEDULERS:
        return "schedulers";
    case ON_GATEWAYS:
        return "gateways";
    case ON_HOSTS:
        return "hosts";
    case ON_SCHEDULERS | ON_NODES:
        return "schedulers and nodes";
    default:
        return "schedulers, nodes, gateways and hosts";
    }
}

static struct status selector_read(const struct exercise_reader *r, const struct yamlnode *n,
                                   struct exercise_step *s)
{
    struct selector *on = &s->on;
    bool probe = false;
    for (const struct yamlnode *c = value_first(n); c != nullptr; c = value_next(n, c)) {
        TRY(c->kind == YAMLNODE_MAP ? selector_mapping(r, c, on) : selector_word(r, c, on, &probe));
    }
    /* For a fault of daemons, a function stands for one of its nodes, or as many as `nodes`. */
    const unsigned traits = faults[s->fault].traits;
    const bool aims = on->function != nullptr && (traits & (ON_NODES | ON_HOSTS)) != 0;
    if (aims && s->fault == STEP_HOST_LOST) {
        on->any_host = true;
    } else if (aims && !on->any_host && on->any_nodes + on->share_nodes == 0) {
        on->any_nodes = 1;
    }
    const bool gateways = on->any_gateway || on->gateways_count > 0;
    const bool hosts = on->any_host || on->hosts_count > 0;
    const bool schedulers =
        on->leader || on->follower || on->all_schedulers || on->schedulers_count > 0;
    const bool nodes =
        on->nodes_count + on->any_nodes + on->share_nodes > 0 || on->label_key != nullptr;
    const unsigned given = (schedulers ? ON_SCHEDULERS : 0U) | (nodes ? ON_NODES : 0U) |
                           (gateways ? ON_GATEWAYS : 0U) | (hosts ? ON_HOSTS : 0U) |
                           (probe || (on->function != nullptr && !aims) ? ON_FUNCTION : 0U);
    const unsigned takes = traits & (ON_DAEMONS | ON_FUNCTION);
    if (given == 0) {
        return VALUE_FAIL(r, n, "an empty selector selects nothing");
    }
    if (probe && on->function != nullptr) {
        return VALUE_FAIL(r, n, "a step takes only one function");
    }
    if ((given & ~takes) != 0) {
        return VALUE_FAIL(r, n, "%s applies only to %s", faults[s->fault].name, kinds_text(takes));
    }
    return status_ok();
}

/* ---- Steps ---- */

/* Translates the peers into the daemons' spelling. */
static struct status from_read(const struct exercise_reader *r, const struct yamlnode *n,
                               struct exercise_step *s)
{
    static const char *const groups[] = {"schedulers",     "agents",    "web",
                                         "scheduler:NAME", "node:NAME", nullptr};
    char list[FROM_TEXT_BYTES];
    size_t used = 0, at;
    for (const struct yamlnode *c = value_first(n); c != nullptr; c = value_next(n, c)) {
        const char *text = "", *role = "";
        TRY(value_text(r, c, &text));
        const bool node = strncmp(text, "node:", strlen("node:")) == 0;
        if (node || strncmp(text, "scheduler:", strlen("scheduler:")) == 0) {
            struct selector checked = {.leader = false};
            role = node ? "agent/" : "scheduler/";
            text = strchr(text, ':') + 1;
            TRY(name_add(r, c, node ? "node" : "scheduler", text, &checked));
        } else {
            TRY(value_word(r, c, groups, &at));
        }
        used += (size_t)snprintf(list + used, sizeof list - used, "%s%s%s", used == 0 ? "" : ",",
                                 role, text);
        if (used >= sizeof list) {
            return VALUE_FAIL(r, n, "too many names");
        }
    }
    if (used == 0) {
        return VALUE_FAIL(r, n, "an empty list selects nothing");
    }
    s->from = mem_must(arena_text(r->arena, list, used));
    return status_ok();
}

static struct status keys_check(const struct exercise_reader *r, const struct yamlnode *n,
                                enum step_fault fault)
{
    const unsigned traits = faults[fault].traits;
    const struct {
        const char *key;
        bool allowed, needed;
    } keys[] = {{"on", true, true},
                {"for", true, faults[fault].hold_ms_max > 0},
                {"delay", (traits & HAS_DELAY) != 0, true},
                {"share", (traits & HAS_SHARE) != 0, true},
                {"from", (traits & HAS_FROM) != 0, false}};
    for (size_t i = 0; i < countof(keys); i++) {
        const struct yamlnode *given = value_child(n, keys[i].key);
        if (given != nullptr && !keys[i].allowed) {
            return VALUE_FAIL(r, given, "%s does not take this key", faults[fault].name);
        }
        if (given == nullptr && keys[i].allowed && keys[i].needed) {
            return VALUE_FAIL(r, n, "%s needs the key \"%s\"", faults[fault].name, keys[i].key);
        }
    }
    return status_ok();
}

static struct status fault_read(const struct exercise_reader *r, const struct yamlnode *n,
                                struct exercise_step *s)
{
    static const char *const keys[] = {"fault", "on",   "for",  "delay",
                                       "share", "from", "wait", nullptr};
    const char *names[STEP_FAULTS_COUNT] = {nullptr};
    for (size_t i = STEP_WAIT + 1; i < STEP_FAULTS_COUNT; i++) {
        names[i - 1] = faults[i].name;
    }
    size_t at = 0;
    TRY(value_mapping(r, n, keys));
    if (value_child(n, "fault") == nullptr) {
        return VALUE_FAIL(r, n, "a step needs the key \"fault\" or \"wait\"");
    }
    TRY(value_word(r, value_child(n, "fault"), names, &at));
    s->fault = (enum step_fault)(at + 1);
    TRY(keys_check(r, n, s->fault));
    TRY(selector_read(r, value_child(n, "on"), s));
    const uint64_t hold_ms_max = faults[s->fault].hold_ms_max;
    TRY(value_number(r, value_child(n, "for"), UNIT_DURATION, hold_ms_max > 0, hold_ms_max,
                     &s->hold_ms));
    TRY(value_number(r, value_child(n, "delay"), UNIT_DURATION, 1, DELAY_MS_MAX, &s->delay_ms));
    struct bound share = {.set = false};
    TRY(value_bound(r, value_child(n, "share"), AMOUNT_SHARE, &share));
    if (share.set && share.value < SHARE_STEP) {
        return VALUE_FAIL(r, value_child(n, "share"), "must be at least 0.1%%");
    }
    s->share = share.value;
    const struct yamlnode *from = value_child(n, "from");
    return from == nullptr ? status_ok() : from_read(r, from, s);
}

static struct status wait_read(const struct exercise_reader *r, const struct yamlnode *n,
                               struct exercise_step *s)
{
    static const char *const keys[] = {"wait", "at_most", nullptr};
    static const char *const conditions[] = {"healthy", nullptr};
    size_t at;
    s->hold_ms = WAIT_MS_DEFAULT;
    TRY(value_mapping(r, n, keys));
    TRY(value_word(r, value_child(n, "wait"), conditions, &at));
    return value_number(r, value_child(n, "at_most"), UNIT_DURATION, 1, WAIT_MS_MAX, &s->hold_ms);
}

static bool is_same_text(const char *a, const char *b)
{
    return a == nullptr || b == nullptr ? a == b : strcmp(a, b) == 0;
}

/* The rules between a step and the steps before it. */
static struct status order_check(const struct exercise_reader *r, const struct yamlnode *n,
                                 const struct exercise_step *first, const struct exercise_step *s)
{
    for (const struct exercise_step *b = first; b < s; b++) {
        if ((s->on.leader || s->on.follower) && b->on.leader && step_removes(b) &&
            b->from == nullptr) {
            return VALUE_FAIL(r, value_child(n, "on"),
                              "targets are chosen before the run, and the step on line %u replaces "
                              "the leader; use scheduler:NAME",
                              b->line);
        }
        if (step_hits_function(s) && step_hits_function(b) &&
            !is_same_text(s->on.function, b->on.function)) {
            return VALUE_FAIL(r, value_child(n, "on"),
                              "an exercise takes only one function, and line %u names another",
                              b->line);
        }
    }
    return status_ok();
}

struct status exercise_steps_read(const struct exercise_reader *r, const struct yamlnode *list,
                                  struct exercise *e)
{
    bool any_fault = false;
    if (list->kind != YAMLNODE_LIST) {
        return VALUE_FAIL(r, list, "expected a list");
    }
    for (const struct yamlnode *n = list->first; n != nullptr; n = n->next) {
        if (e->steps_count == EXERCISE_STEPS_MAX) {
            return VALUE_FAIL(r, n, "more than %d steps", EXERCISE_STEPS_MAX);
        }
        struct exercise_step *s = &e->steps[e->steps_count++];
        s->line = n->line;
        TRY(value_child(n, "wait") != nullptr ? wait_read(r, n, s) : fault_read(r, n, s));
        TRY(order_check(r, n, e->steps, s));
        any_fault = any_fault || s->fault != STEP_WAIT;
    }
    return any_fault ? status_ok() : VALUE_FAIL(r, list, "no step has a fault");
}
