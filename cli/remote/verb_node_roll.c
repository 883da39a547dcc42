/* skep node roll: takes nodes out of service a few at a time, runs the user's command for each, and
 * brings them back. */
#include "cli/common/usable_nodes.h"
#include "cli/remote/cluster_view.h"
#include "cli/remote/node_proof.h"
#include "cli/remote/roll_mark.h"
#include "common/function/labels.h"
#include "common/hash.h"
#include "common/mem.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { TIMEOUT_MS_DEFAULT = 15 * 60 * 1000, LOST_MS = 10000, ADMIT_AGAIN_MS = 1000 };

struct roll_node {
    struct rolling_item item;
    struct roll_mark mark; /* hold and, with a hold, text: what the node gets back */
    bool marked;           /* its reason is a roll's */
    bool resumes;          /* an equal roll has stopped here */
    bool away;             /* cordoned, draining or lost at the last count */
    bool changed;          /* this roll has begun to work on it */
    char boot[24], term[24];
    struct node_proof proof;
    uint64_t drain_ms, connected_ms; /* when its drain began; when it was last seen connected */
};

struct roll {
    struct cluster_view view;
    const struct options *options;
    uint32_t hash;
    uint64_t timeout_ms, deadline_ms;
    size_t away_max;
    struct arena arena; /* of the nodes */
    struct rolling_item **items;
    size_t count, first; /* first: the nodes before it were done by an earlier run */
};

static struct roll_node *node_of(struct rolling_item *item)
{
    return (struct roll_node *)(void *)item;
}

/* Notes what operators have done to the node, also while the roll works on it. */
static void hold_note(const struct roll *r, struct roll_node *n, const struct record *row)
{
    const char *reason = record_value(row, "reason");
    bool drained = record_is(row, "state", "draining");
    n->marked = roll_mark_parse(reason, &n->mark);
    n->resumes = n->marked && n->mark.roll == r->hash;
    if (!n->marked && node_is_connected(row)) {
        n->mark.hold = drained                               ? ROLL_HOLD_DRAINED
                       : record_is(row, "state", "cordoned") ? ROLL_HOLD_CORDONED
                                                             : ROLL_HOLD_NONE;
        (void)snprintf(n->mark.text, sizeof n->mark.text, "%s", reason);
    }
    n->mark.roll = r->hash;
}

static enum step_result node_look(struct roll *r, struct rolling_item *item,
                                  const struct record **row)
{
    enum step_result result = cluster_view_node(&r->view, item, item->name, row);
    if (result == STEP_DONE) {
        hold_note(r, node_of(item), *row);
        node_of(item)->connected_ms = rolling_now_ms();
    }
    return result;
}

/* Cordons or drains the node, with the roll's mark as the reason. */
static struct status mode_set(struct roll *r, struct roll_node *n, bool drain, const char *text,
                              struct errmsg *msg)
{
    char reason[ROLL_REASON_BYTES], left[24];
    struct roll_mark mark = n->mark;
    mark.gpus = n->proof;
    if (mark.hold == ROLL_HOLD_NONE) {
        (void)snprintf(mark.text, sizeof mark.text, "%.255s", text);
    }
    roll_mark_format(&mark, reason);
    uint64_t used_ms = rolling_now_ms() - n->drain_ms;
    (void)snprintf(left, sizeof left, "%" PRIu64,
                   r->deadline_ms > used_ms ? r->deadline_ms - used_ms : 0);
    struct pair args[] = {{.key = "reason", .value = reason},
                          {.key = "deadline_ms", .value = left}};
    const struct admin action = {.action = drain ? "node.drain" : "node.cordon",
                                 .name = n->item.name,
                                 .args = args,
                                 .args_count = drain && r->options->deadline != nullptr ? 2 : 1};
    return cluster_view_act(&r->view, &action, nullptr, msg);
}

/* ---- Steps ---- */

/* Whether the leader answers, and has not heard from the node for a while. */
static bool is_lost(struct roll *r, struct roll_node *n)
{
    struct records rows;
    if (!status_is_ok(cluster_view_ask(&r->view, "node", n->item.name, &rows, nullptr))) {
        n->connected_ms = rolling_now_ms();
        return false;
    }
    return rolling_now_ms() - n->connected_ms >= LOST_MS;
}

static enum step_result step_begin(void *data, struct rolling_item *item)
{
    struct roll *r = data;
    struct roll_node *n = node_of(item);
    const struct record *row = nullptr;
    n->connected_ms = item->started ? n->connected_ms : rolling_now_ms();
    item->started = true;
    enum step_result result = node_look(r, item, &row);
    if (result == STEP_WAIT && is_lost(r, n)) {
        /* The command may be what brings back a node that an earlier roll has lost. */
        n->changed = n->marked;
        return n->marked ? STEP_DONE : step_because(item, STEP_SKIP_REST, "the node is lost");
    }
    if (result != STEP_DONE) {
        return result;
    }
    (void)snprintf(n->boot, sizeof n->boot, "%s", record_value(row, "boot"));
    n->changed = true;
    if (r->options->no_drain != 0) {
        return STEP_DONE;
    }
    rolling_say(item->name, "draining");
    n->drain_ms = rolling_now_ms();
    return step_of(mode_set(r, n, true, "in progress", &item->why));
}

/* A drain's deadline is not replicated, so each new leader is told what is left of it. */
static enum step_result deadline_renew(struct roll *r, struct roll_node *n)
{
    struct records members;
    struct status s = cluster_view_ask(&r->view, "cluster", "", &members, &n->item.why);
    if (!status_is_ok(s) || members.rows_count == 0 ||
        record_is(&members.rows[0], "term", n->term)) {
        return step_of_request(s);
    }
    (void)snprintf(n->term, sizeof n->term, "%s", record_value(&members.rows[0], "term"));
    return step_of(mode_set(r, n, true, "in progress", &n->item.why));
}

static enum step_result step_drained(void *data, struct rolling_item *item)
{
    struct roll *r = data;
    struct roll_node *n = node_of(item);
    const struct record *row = nullptr;
    if (n->drain_ms == 0) {
        return STEP_DONE;
    }
    enum step_result result = node_look(r, item, &row);
    if (result != STEP_DONE) {
        return result == STEP_WAIT && is_lost(r, n)
                   ? step_because(item, STEP_FAILED, "the node was lost while it drained")
                   : result;
    }
    if (!record_is(row, "state", "draining")) {
        n->changed = false;
        return step_because(item, STEP_FAILED, "somebody has canceled the drain");
    }
    if (record_is(row, "drained", "true")) {
        (void)snprintf(n->boot, sizeof n->boot, "%s", record_value(row, "boot"));
        if (!record_is(row, "instances_forced", "0")) {
            rolling_say(item->name, "instances killed before their work finished: %s",
                        record_value(row, "instances_forced"));
        }
        return STEP_DONE;
    }
    (void)step_because(item, STEP_WAIT, "instances left: %s; see skep why %s",
                       record_value(row, "instances_left"), item->name);
    return r->options->deadline != nullptr && deadline_renew(r, n) == STEP_FAILED ? STEP_FAILED
                                                                                  : STEP_WAIT;
}

static enum step_result step_command(void *data, struct rolling_item *item)
{
    const struct cli *cli = ((struct roll *)data)->view.cli;
    if (!item->started) {
        item->started = true;
        rolling_say(item->name, "running %s", cli->args[0]);
        if (!status_is_ok(child_start_visible(&item->child, cli->args,
                                              cli->json ? STDERR_FILENO : STDOUT_FILENO,
                                              "SKEP_NODE", item->name, &item->why))) {
            return STEP_FAILED;
        }
    }
    if (!child_has_ended(&item->child)) {
        return step_because(item, STEP_WAIT, "the command is running");
    }
    return item->child.code == 0
               ? STEP_DONE
               : step_because(item, STEP_FAILED, "the command failed: %s", item->child.said.text);
}

static enum step_result step_back(void *data, struct rolling_item *item)
{
    struct roll *r = data;
    struct roll_node *n = node_of(item);
    const struct record *row = nullptr;
    enum step_result result = node_look(r, item, &row);
    if (result != STEP_DONE) {
        return result;
    }
    if (r->options->no_restart == 0 && record_is(row, "boot", n->boot)) {
        return step_because(item, STEP_WAIT,
                            "the agent has not restarted; if the command does not restart it, "
                            "give --no-restart");
    }
    /* A draining node gets no isolation checks. */
    return n->marked ? step_of(mode_set(r, n, false, "checking", &item->why)) : STEP_DONE;
}

static enum step_result step_note_gpus(void *data, struct rolling_item *item)
{
    struct node_proof *before = &node_of(item)->proof;
    return before->known ? STEP_DONE
                         : node_proof_begin(before, &((struct roll *)data)->view, item, item->name);
}

static enum step_result step_works(void *data, struct rolling_item *item)
{
    return node_proof_await(&node_of(item)->proof, &((struct roll *)data)->view, item, item->name);
}

static enum step_result step_isolation(void *data, struct rolling_item *item)
{
    return cluster_view_isolation(&((struct roll *)data)->view, item, item->name);
}

static enum step_result step_return(void *data, struct rolling_item *item)
{
    static const struct {
        const char *action, *said;
    } returns[] = {[ROLL_HOLD_NONE] = {"node.uncordon", "done"},
                   [ROLL_HOLD_CORDONED] = {"node.cordon", "done; stays cordoned"},
                   [ROLL_HOLD_DRAINED] = {"node.drain", "done; stays drained"}};
    struct roll *r = data;
    struct roll_node *n = node_of(item);
    const struct record *row = nullptr;
    enum step_result result = node_look(r, item, &row);
    struct pair reason = {.key = "reason", .value = n->mark.text};
    const struct admin action = {.action = returns[n->mark.hold].action,
                                 .name = item->name,
                                 .args = &reason,
                                 .args_count = n->mark.hold == ROLL_HOLD_NONE ? 0 : 1};
    if (result == STEP_DONE && n->marked) {
        result = step_of(cluster_view_act(&r->view, &action, nullptr, &item->why));
    }
    if (result == STEP_DONE) {
        rolling_say(item->name, "%s", returns[n->mark.hold].said);
    }
    return result;
}

static const struct rolling_step steps[] = {
    {step_begin, STEP_TIMEOUT},     {step_drained, STEP_NO_LIMIT}, {step_note_gpus, STEP_TIMEOUT},
    {step_command, STEP_NO_LIMIT},  {step_back, STEP_TIMEOUT},     {step_works, STEP_TIMEOUT},
    {step_isolation, STEP_TIMEOUT}, {step_return, STEP_TIMEOUT},   {nullptr, 0}};

/* ---- How many may go ---- */

/* Both lists are sorted by name. Returns how many of the roll's nodes are out of service. */
static size_t away_count(struct roll *r, const struct records *nodes)
{
    size_t away = 0, at = 0;
    for (size_t i = 0; i < r->count; i++) {
        struct roll_node *n = node_of(r->items[i]);
        while (at < nodes->rows_count &&
               strcmp(record_value(&nodes->rows[at], "name"), n->item.name) < 0) {
            at++;
        }
        n->away = at < nodes->rows_count && record_is(&nodes->rows[at], "name", n->item.name) &&
                  !record_is(&nodes->rows[at], "state", "ready");
        away += n->away;
    }
    return away;
}

/* At the limit, a node that is away already may still go. */
static size_t batch_size(const struct roll *r, size_t away, const struct roll_node *next)
{
    return away < r->away_max ? r->away_max - away : next->away;
}

static size_t admit(void *data, struct rolling_item *const *next, size_t)
{
    struct roll *r = data;
    uint64_t until_ms = rolling_now_ms() + r->timeout_ms;
    for (bool told = false;; told = true) {
        struct arena a = {};
        struct records nodes;
        int code = CLI_DONE;
        bool listed = cluster_view_nodes(&r->view, &a, &nodes, &code);
        size_t away = listed ? away_count(r, &nodes) : 0;
        size_t size = listed ? batch_size(r, away, node_of(next[0])) : 0;
        arena_close(&a);
        if (size > 0 || code == CLI_DENIED || rolling_now_ms() >= until_ms) {
            return size;
        }
        if (listed && !told) {
            rolling_say(next[0]->name,
                        "waiting: %zu of the nodes are cordoned, draining or lost, and %zu may be",
                        away, r->away_max);
        }
        client_pause(r->view.link.client, ADMIT_AGAIN_MS);
    }
}

/* ---- Which nodes ---- */

static struct status selector_check(const char *labels, struct errmsg *msg)
{
    char *copy = mem_must(mem_strdup(labels));
    struct status s = status_ok();
    for (char *rest = copy; rest != nullptr && status_is_ok(s);) {
        char *value = strsep(&rest, ","), *key = strsep(&value, "=");
        s = value == nullptr ? status_fail(msg, STATUS_INVALID, "\"%.80s\" is not KEY=VALUE", key)
                             : label_check(key, value, msg);
    }
    mem_free(copy);
    return status_is_ok(s) ? s : status_prefix(msg, status_of(STATUS_INVALID), "--label");
}

/* Both are KEY=VALUE, separated by commas. */
static bool labels_have(const char *labels, const char *wanted)
{
    for (; *wanted != '\0'; wanted += strspn(wanted, ",")) {
        size_t size = strcspn(wanted, ",");
        const char *at = labels;
        while (*at != '\0' && (strcspn(at, ",") != size || strncmp(at, wanted, size) != 0)) {
            at += strcspn(at, ",");
            at += strspn(at, ",");
        }
        if (*at == '\0') {
            return false;
        }
        wanted += size;
    }
    return true;
}

static struct status node_offer(struct roll *r, const struct record *row, struct errmsg *msg)
{
    struct roll_node n = {.item = {.name = record_value(row, "name")}};
    struct records shown;
    hold_note(r, &n, row);
    if (n.resumes) {
        n.proof = n.mark.gpus; /* The earlier run may have broken GPUs. */
    }
    if (r->options->label != nullptr && !n.resumes) {
        TRY(cluster_view_ask(&r->view, "node", n.item.name, &shown, msg));
        if (shown.rows_count == 0 ||
            !labels_have(node_labels_of(&shown.rows[0], &r->arena), r->options->label)) {
            return status_ok();
        }
    }
    n.item.name = mem_must(arena_text(&r->arena, n.item.name, strlen(n.item.name)));
    r->items[r->count++] = memcpy(mem_must(arena_alloc(&r->arena, sizeof n)), &n, sizeof n);
    return status_ok();
}

/* Sets away_max and first. Without --away, one more node may go than are away by other causes. */
static struct status limits_set(struct roll *r, const struct records *nodes, struct errmsg *msg)
{
    size_t others = away_count(r, nodes);
    for (size_t i = 0; i < r->count; i++) {
        const struct roll_node *n = node_of(r->items[i]);
        if (n->resumes) {
            r->first = i;
            others -= n->away && n->mark.hold == ROLL_HOLD_NONE;
            break;
        }
    }
    r->away_max = others + 1;
    if (r->options->away != nullptr) {
        TRY(rolling_share_parse("--away", r->options->away, r->count, &r->away_max, msg));
    }
    if (others >= r->away_max && others < r->count) {
        return status_fail(msg, STATUS_CONFLICT,
                           "%zu of the %zu nodes are cordoned, draining or lost already, and "
                           "--away allows %zu; raise it, or bring them back",
                           others, r->count, r->away_max);
    }
    return status_ok();
}

static int nodes_select(struct roll *r)
{
    struct arena nodes_arena = {}, machines_arena = {};
    struct records nodes, machines = {.rows_count = 0};
    struct errmsg msg = {.text = ""};
    const char *pool = r->options->pool;
    int code = CLI_DONE;
    if (cluster_view_nodes(&r->view, &nodes_arena, &nodes, &code) &&
        (pool == nullptr || cli_records(r->view.cli, r->view.link.client, "machines", pool,
                                        &machines_arena, &machines, &code))) {
        struct status s = status_ok();
        r->items =
            mem_must(arena_zalloc(&r->arena, nodes.rows_count + 1, sizeof(struct rolling_item *)));
        for (size_t i = 0; i < nodes.rows_count && status_is_ok(s); i++) {
            const char *name = record_value(&nodes.rows[i], "name");
            if (pool == nullptr || records_find(&machines, "name", name) != nullptr) {
                s = node_offer(r, &nodes.rows[i], &msg);
            }
        }
        if (status_is_ok(s)) {
            s = r->count > 0
                    ? limits_set(r, &nodes, &msg)
                    : status_fail(&msg, STATUS_NOT_FOUND, "no node matches; see skep node list");
        }
        code = status_is_ok(s) ? CLI_DONE : cli_fail(s, msg.text);
    }
    arena_close(&nodes_arena);
    arena_close(&machines_arena);
    return code;
}

/* ---- The command ---- */

static const char *action_of(const struct roll *r, size_t at)
{
    static const char *const results[] = {[ROLLING_NOT_BEGUN] = "not begun",
                                          [ROLLING_ACTIVE] = "",
                                          [ROLLING_DONE] = "done",
                                          [ROLLING_FAILED] = "failed",
                                          [ROLLING_SKIPPED] = "skipped: lost"};
    return at < r->first               ? "done before"
           : r->options->plan == 0     ? results[r->items[at]->state]
           : r->options->no_drain != 0 ? "run"
                                       : "drain, run";
}

static int table_print(struct roll *r)
{
    static const char *const holds[] = {
        [ROLL_HOLD_NONE] = "", [ROLL_HOLD_CORDONED] = "cordoned", [ROLL_HOLD_DRAINED] = "drained"};
    struct records table = {.rows = mem_must(arena_zalloc(&r->arena, r->count, sizeof *table.rows)),
                            .rows_count = r->count};
    for (size_t i = 0; i < r->count; i++) {
        const struct pair fields[] = {{"node", r->items[i]->name, 0},
                                      {"action", action_of(r, i), 0},
                                      {"stays", holds[node_of(r->items[i])->mark.hold], 0}};
        table.rows[i].fields =
            memcpy(mem_must(arena_alloc(&r->arena, sizeof fields)), fields, sizeof fields);
        table.rows[i].fields_count = countof(fields);
    }
    return output_list(r->view.cli->json, &table,
                       (const char *[]){"node", "action", "?stays", nullptr}, "");
}

/* Leaves each failed node cordoned, with the failure as the reason. */
static int outcome_settle(struct roll *r, bool good)
{
    size_t lost = 0, cordoned = 0;
    for (size_t i = 0; i < r->count; i++) {
        struct roll_node *n = node_of(r->items[i]);
        struct errmsg msg = {.text = ""};
        lost += n->item.state == ROLLING_SKIPPED;
        if (n->item.state != ROLLING_FAILED || !n->changed) {
            continue;
        }
        if (status_is_ok(
                mode_set(r, n, n->mark.hold == ROLL_HOLD_DRAINED, n->item.why.text, &msg))) {
            cordoned++;
        } else {
            rolling_say(n->item.name, "cannot be cordoned: %s", msg.text);
        }
    }
    (void)table_print(r);
    if (!good) {
        return cli_fail(status_of(STATUS_FAILED),
                        cordoned > 0 ? "the roll has stopped, and the failed node stays cordoned; "
                                       "fix the cause and repeat the same command to continue there"
                                     : "the roll has stopped");
    }
    return lost == 0
               ? CLI_DONE
               : cli_fail(status_of(STATUS_FAILED),
                          "lost nodes were skipped; bring them back, or see skep node remove");
}

static struct status options_read(struct roll *r, const struct cli *cli, struct errmsg *msg)
{
    const struct options *o = r->options;
    if (o->deadline != nullptr && o->no_drain != 0) {
        return status_fail(msg, STATUS_INVALID, "--deadline or --no-drain, not both");
    }
    if (o->pool != nullptr && o->pool[0] == '\0') {
        return status_fail(msg, STATUS_INVALID, "--pool: the name is empty");
    }
    TRY(o->label == nullptr ? status_ok() : selector_check(o->label, msg));
    TRY(duration_of("--timeout", o->timeout, TIMEOUT_MS_DEFAULT, &r->timeout_ms, msg));
    TRY(duration_of("--deadline", o->deadline, 0, &r->deadline_ms, msg));
    uint64_t hash = HASH_FNV1A;
    for (int i = -2; i < cli->argc; i++) {
        const char *word = i == -2 ? o->label : i == -1 ? o->pool : cli->args[i];
        word = word == nullptr ? "" : word;
        hash = hash_fnv1a(hash, word, strlen(word) + 1);
    }
    r->hash = (uint32_t)(hash ^ hash >> 32);
    return status_ok();
}

static int roll_run(struct roll *r)
{
    if (r->first > 0) {
        rolling_say(r->items[r->first]->name, "the same roll has stopped here; continuing");
    }
    if (r->options->plan != 0) {
        return table_print(r);
    }
    const struct rolling loop = {.steps = steps,
                                 .data = r,
                                 .timeout_ms = r->timeout_ms,
                                 .client = r->view.link.client,
                                 .admit = admit};
    return outcome_settle(r, rolling_run(&loop, r->items + r->first, r->count - r->first));
}

int verb_node_roll(struct cli *cli)
{
    struct roll r = {.options = &cli->options};
    struct errmsg msg = {.text = ""};
    int code = CLI_DONE;
    struct status s = options_read(&r, cli, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    if (cluster_view_open(&r.view, cli, &code)) {
        code = nodes_select(&r);
        code = code == CLI_DONE ? roll_run(&r) : code;
    }
    cluster_view_close(&r.view);
    arena_close(&r.arena);
    return code;
}
