#include "cli/remote/cluster_view.h"

#include "cli/remote/host_facts.h"
#include "common/check.h"
#include "common/mem.h"

#include <string.h>

enum {
    ACT_MS = 2 * 60 * 1000,
    SETTLE_MS = 5000,
    AGAIN_MS = 250,
};

bool node_is_connected(const struct record *node)
{
    return record_is(node, "state", "ready") || record_is(node, "state", "cordoned") ||
           record_is(node, "state", "draining") || !record_is(node, "cells_why", "");
}

bool cluster_view_open(struct cluster_view *v, struct cli *cli, int *code)
{
    *v = (struct cluster_view){.cli = cli, .link.client = cli_connect(cli, code)};
    return v->link.client != nullptr;
}

void cluster_view_close(struct cluster_view *v)
{
    leader_link_close(&v->link);
}

enum step_result step_of_request(struct status s)
{
    return leader_link_may_pass(s) ? STEP_WAIT : step_of(s);
}

/* With within_ms 0, the request is sent once. */
static struct status exchange(struct cluster_view *v, const struct message *m, uint64_t within_ms,
                              struct message *answer, struct errmsg *msg)
{
    const struct leader_retry retry = {within_ms, CLIENT_REQUEST_MS, CLIENT_REQUEST_MS, AGAIN_MS};
    TRY(leader_link_retry(&v->link, m, retry, answer, msg));
    return answer->type == MESSAGE_REPLY
               ? status_ok()
               : status_fail(msg, STATUS_INTERNAL, "unexpected response type");
}

struct status cluster_view_ask(struct cluster_view *v, const char *what, const char *name,
                               struct records *out, struct errmsg *msg)
{
    return cli_records_ask(v->link.client, what, name, &v->link.arena, out, msg);
}

struct status cluster_view_act(struct cluster_view *v, const struct admin *action,
                               struct bytes *detail, struct errmsg *msg)
{
    struct message answer;
    const struct message m = {.type = MESSAGE_ADMIN, .admin = *action};
    struct status s = exchange(v, &m, ACT_MS, &answer, msg);
    if (status_is_ok(s) && detail != nullptr) {
        *detail = answer.reply.detail;
    }
    return s;
}

struct status cluster_view_command(const struct cli *cli, struct child *c, const char *const *args,
                                   int input, struct errmsg *msg)
{
    size_t words = 0;
    while (args[words] != nullptr) {
        words++;
    }
    const char **argv = mem_must(mem_zalloc(words + 4, sizeof *argv));
    argv[0] = "/proc/self/exe";
    size_t count = 1;
    if (cli->options.context != nullptr) {
        argv[count++] = "--context";
        argv[count++] = cli->options.context;
    }
    memcpy(argv + count, args, words * sizeof *argv);
    const struct status s = child_run(c, argv, input, msg);
    mem_free(argv);
    return s;
}

bool cluster_view_nodes(struct cluster_view *v, struct arena *a, struct records *out, int *code)
{
    if (!cli_leader_find(v->link.client, CLIENT_REQUEST_MS, code)) {
        return false;
    }
    for (uint64_t until_ms = rolling_now_ms() + SETTLE_MS;;
         client_pause(v->link.client, AGAIN_MS)) {
        arena_reset(a);
        if (!cli_records(v->cli, v->link.client, "nodes", "", a, out, code)) {
            return false;
        }
        size_t absent = 0;
        for (size_t i = 0; i < out->rows_count; i++) {
            absent += !node_is_connected(&out->rows[i]);
        }
        if (absent <= v->absent || rolling_now_ms() >= until_ms) {
            v->absent = absent;
            records_sort_first(out);
            return true;
        }
    }
}

struct status cluster_view_ca(struct cli *cli, uint64_t *ca, struct errmsg *msg)
{
    char *pem = nullptr;
    TRY(signer_ca_read(cli, &pem, msg));
    *ca = host_facts_ca(pem, strlen(pem));
    mem_free(pem);
    return status_ok();
}

enum step_result cluster_view_node(struct cluster_view *v, struct rolling_item *item,
                                   const char *node, const struct record **out)
{
    struct records r;
    struct status s = cluster_view_ask(v, "node", node, &r, &item->why);
    if (!status_is_ok(s)) {
        return step_of_request(s);
    }
    if (r.rows_count == 0 || !node_is_connected(&r.rows[0])) {
        return step_because(item, STEP_WAIT, "node %s is %s", node,
                            r.rows_count == 0 ? "unknown" : record_value(&r.rows[0], "state"));
    }
    *out = &r.rows[0];
    return STEP_DONE;
}

enum step_result cluster_view_isolation(struct cluster_view *v, struct rolling_item *item,
                                        const char *node)
{
    struct records r;
    struct status s = cluster_view_ask(v, "isolation", node, &r, &item->why);
    if (!status_is_ok(s) || r.rows_count == 0) {
        return s.code == STATUS_NOT_FOUND || status_is_ok(s) ? STEP_WAIT : step_of_request(s);
    }
    const struct record *round = &r.rows[0];
    /* lint: allow words: a value of the JSON field checks */
    if (record_is(round, "checks", "no canary") || record_is(round, "node_state", "draining")) {
        return STEP_DONE; /* The leader runs no checks there. */
    }
    if (record_is(round, "checks", "running")) {
        return step_because(item, STEP_WAIT, "the isolation checks are running");
    }
    /* Round 0: the leader has changed, and shows at most what an earlier leader asked for. */
    if (!item->started || record_is(round, "round", "0")) {
        struct message answer;
        const struct message m = {.type = MESSAGE_ADMIN,
                                  .admin = {.action = "isolation.run", .name = node}};
        s = exchange(v, &m, 0, &answer, &item->why);
        item->started = status_is_ok(s);
        return item->started ? step_because(item, STEP_WAIT, "the isolation checks are running")
                             : step_of_request(s);
    }
    if (record_is(round, "checks", "breached")) {
        return step_because(item, STEP_FAILED, "isolation check %s failed",
                            record_value(round, "failed"));
    }
    return record_is(round, "checks", "held")
               ? STEP_DONE
               : step_because(item, STEP_FAILED, "the isolation checks did not run: %s",
                              record_value(round, "why"));
}
