/* skep volume check: which nodes have the shared filesystem, and whether it behaves as functions
 * expect between two of them. */
#include "cli/volume/volume_tool.h"

#include "cli/common/usable_nodes.h"
#include "common/mem.h"
#include "proto/volumes.h"

#include <stdcountof.h>
#include <string.h>

#define OWNERS                                                                                     \
    "upgrade all agents; if the namespace's directory is older than that, or than the export's "   \
    "options, give it to a user from 2147418112 on with chown -R"
#define SQUASHED                                                                                   \
    "git refuses such files unless safe.directory is set; export without all_squash, and give "    \
    "the namespace's directory to a user from 2147418112 on with chown -R"

/* A step that begins with 2 runs on the second node. */
static const struct test {
    const char *name, *remedy;
    const char *steps[5];
    const char *caveat; /* a step whose failure is only a warning, with the remedy SQUASHED */
} tests[] = {
    {"writing", "export the filesystem writable; " OWNERS, {"1begin"}, nullptr},
    {"ownership", OWNERS, {"2miss", "1create", "2append"}, "2own"},
    {"visibility",
     "turn off the client's caches: on NFS, mount with lookupcache=positive and without nocto",
     {"2see create", "1overwrite", "2see overwrite"},
     nullptr},
    {"rename",
     "use a filesystem with atomic renames; a mounted bucket has none",
     {"1rename", "2see rename"},
     nullptr},
    {"links", "use a filesystem with symbolic and hard links", {"1link", "2see link"}, nullptr},
    {"locks",
     "on NFS, mount without nolock and local_lock; on other filesystems, turn on flock",
     {"1lock", "2see lock"},
     nullptr},
};
enum { TESTS = countof(tests) };

struct volume_check {
    struct cli *cli;
    struct client *client;
    struct arena arena;
    struct records rows;
    const char *space; /* in which the tests run */
    const char *nodes[2];
    struct volume_tool tools[2];
    unsigned pauses;
    bool confined, failed, unavailable;
};

static const char *keep(struct volume_check *c, const char *text)
{
    return mem_must(arena_text(&c->arena, text, strlen(text)));
}

static void row_add(struct volume_check *c, const char *test, const char *where,
                    const char *problem, bool warns)
{
    const char *result = problem[0] == '\0' ? "ok" : warns ? "warning" : "failed";
    const struct pair fields[] = {{.key = "test", .value = test},
                                  {.key = "nodes", .value = keep(c, where)},
                                  {.key = "result", .value = result},
                                  {.key = "problem", .value = keep(c, problem)}};
    struct pair *copy = mem_must(arena_alloc(&c->arena, sizeof fields));
    memcpy(copy, fields, sizeof fields);
    c->rows.rows[c->rows.rows_count++] =
        (struct record){.fields = copy, .fields_count = countof(fields)};
    c->failed = c->failed || (problem[0] != '\0' && !warns);
}

/* A node reports a new setting, mount or marker only with one of its next heartbeats. */
static bool pause_once(struct volume_check *c)
{
    enum { PAUSE_MS = 100, PAUSES_MAX = 30 };
    if (c->pauses == PAUSES_MAX) {
        return false;
    }
    c->pauses++;
    client_pause(c->client, PAUSE_MS);
    return true;
}

static struct status node_check(struct volume_check *c, const struct record *node,
                                struct errmsg *msg)
{
    const char *name = record_value(node, "name");
    struct arena a = {};
    struct records shown = {.rows_count = 0};
    struct status s;
    const char *state;
    bool available;
    do {
        s = cli_records_ask(c->client, "node", name, &a, &shown, msg);
        state = status_is_ok(s) && shown.rows_count > 0 ? record_value(shown.rows, "shared_volumes")
                                                        : "";
        available = strcmp(state, "available") == 0;
    } while (status_is_ok(s) && !available && pause_once(c));
    if (status_is_ok(s)) {
        row_add(c, "mount", name,
                available          ? ""
                : state[0] != '\0' ? state
                                   : SHARED_SETTING " is not set",
                false);
    }
    if (available && c->nodes[1] == nullptr && node_is_usable_by(node, c->space, c->confined)) {
        c->nodes[c->nodes[0] != nullptr] = keep(c, name);
    }
    c->unavailable = c->unavailable || !available;
    arena_close(&a);
    return s;
}

static struct status nodes_check(struct volume_check *c, struct errmsg *msg)
{
    struct records nodes;
    TRY(cli_records_ask(c->client, "nodes", "", &c->arena, &nodes, msg));
    records_sort_first(&nodes);
    c->space = c->cli->options.in != nullptr ? c->cli->options.in : NAMESPACE_DEFAULT;
    c->confined = namespace_is_confined(c->client, c->space);
    c->rows.rows =
        mem_must(arena_zalloc(&c->arena, nodes.rows_count + TESTS, sizeof *c->rows.rows));
    for (size_t i = 0; i < nodes.rows_count; i++) {
        TRY(record_is(&nodes.rows[i], "state", "ready") ? node_check(c, &nodes.rows[i], msg)
                                                        : status_ok());
    }
    c->nodes[1] = c->nodes[1] != nullptr ? c->nodes[1] : c->nodes[0];
    if (c->rows.rows_count == 0) {
        return status_fail(msg, STATUS_FAILED, "no node is ready");
    }
    return c->nodes[0] != nullptr || c->unavailable
               ? status_ok()
               : status_fail(msg, STATUS_FAILED,
                             "reservations leave the namespace %s no ready node; choose another "
                             "namespace with --in",
                             c->space);
}

static struct status step_run(struct volume_check *c, const char *step, struct errmsg *msg)
{
    char path[32];
    (void)snprintf(path, sizeof path, ".check-%s", c->tools[0].id);
    const struct volume_request request = {.op = "check",
                                           .cleans_up = strcmp(step + 1, "end") == 0,
                                           .path = path,
                                           .more = json_pack("{ss}", "step", step + 1)};
    return volume_tool_ask(&c->tools[step[0] == '2'], request, nullptr, msg);
}

/* The other tests need the first two. */
static struct status tests_run(struct volume_check *c, struct errmsg *msg)
{
    char where[2 * NAME_BYTES_MAX + 3], problem[sizeof msg->text + 256];
    struct status s = status_ok();
    (void)snprintf(where, sizeof where, "%s, %s", c->nodes[0], c->nodes[1]);
    for (const struct test *t = tests; t < tests + TESTS && (status_is_ok(s) || t > tests + 2);
         t++) {
        s = status_ok();
        for (const char *const *step = t->steps; *step != nullptr && status_is_ok(s); step++) {
            s = step_run(c, *step, msg);
            TRY(c->tools[(*step)[0] == '2'].answered && s.code != STATUS_CANCELED ? status_ok()
                                                                                  : s);
        }
        const bool passed = status_is_ok(s);
        const struct status caveat =
            passed && t->caveat != nullptr ? step_run(c, t->caveat, msg) : s;
        TRY(caveat.code != STATUS_CANCELED ? status_ok() : caveat);
        (void)snprintf(problem, sizeof problem, "%s; %s", msg->text, passed ? SQUASHED : t->remedy);
        row_add(c, t->name, where, status_is_ok(caveat) ? "" : problem, passed);
    }

    return status_ok();
}

static void marker_advise(struct volume_check *c)
{
    struct arena a = {};
    struct records r = {.rows_count = 0};
    struct errmsg ignored;
    const char *root = volume_root_ask(c->client, &c->arena);
    if (root == nullptr || root[0] == '\0') {
        (void)fputs(VOLUME_ROOT_ADVICE "\n", stderr);
    } else if (status_is_ok(cli_records_ask(c->client, "cluster", "", &a, &r, &ignored)) &&
               r.rows_count > 0) {
        (void)fprintf(stderr,
                      "mount the filesystem on each node, and run once where it is mounted: echo "
                      "%s > %s/" SHARED_MARKER "\n",
                      record_value(r.rows, "cluster_id"), root);
    }
    arena_close(&a);
}

static struct volume_access access_on(const char *node)
{
    return (struct volume_access){.command = "check", .write = true, .node = node};
}

int verb_volume_check(struct cli *cli)
{
    static const char *const columns[] = {"test", "nodes", "result", "?problem", nullptr};
    struct errmsg msg = {.text = ""};
    int code = CLI_DONE;
    struct volume_check c = {.cli = cli, .client = cli_connect(cli, &code)};
    if (c.client == nullptr) {
        return code;
    }
    struct status s = nodes_check(&c, &msg);
    if (status_is_ok(s) && c.nodes[0] != nullptr &&
        volume_tool_open(&c.tools[0], cli, c.client, access_on(c.nodes[0]), &code) &&
        volume_tool_open(&c.tools[1], cli, c.client, access_on(c.nodes[1]), &code)) {
        struct errmsg ignored;
        s = tests_run(&c, &msg);
        (void)(c.tools[1].answered && status_is_ok(step_run(&c, "2end", &ignored)));
        (void)(c.tools[0].answered && status_is_ok(step_run(&c, "1end", &ignored)));
    }
    if (c.rows.rows_count > 0) {
        (void)output_list(cli->json, &c.rows, columns, "");
        (void)fflush(stdout);
    }
    if (c.unavailable && status_is_ok(s)) {
        marker_advise(&c);
    }
    code = !status_is_ok(s)               ? cli_fail(s, msg.text)
           : code == CLI_DONE && c.failed ? CLI_FAILED
                                          : code;
    volume_tool_close(&c.tools[0]);
    volume_tool_close(&c.tools[1]);
    client_close(c.client);
    arena_close(&c.arena);
    return code;
}
