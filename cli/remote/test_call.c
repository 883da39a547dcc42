#include "cli/remote/test_call.h"

#include "cli/common/usable_nodes.h"
#include "common/pki/pki.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* The name of the function, and the key of the label. */
#define TEST_NAME "skep-test-call"
#define TEST_INPUT "ping"

static struct status label_set(struct cluster_view *v, const char *node, const char *value)
{
    struct pair label = {.key = TEST_NAME, .value = value};
    const struct admin action = {
        .action = "node.label", .name = node, .args = &label, .args_count = 1};
    return cluster_view_act(v, &action, nullptr, nullptr);
}

static struct status command(struct cluster_view *v, struct child *c, const char *const *args,
                             struct errmsg *msg)
{
    struct status s = cluster_view_command(v->cli, c, args, -1, msg);
    return c->code == CLI_DENIED ? status_of(STATUS_DENIED) : s;
}

static struct status deploy_and_call(struct cluster_view *v, const char *directory,
                                     struct errmsg *msg)
{
    struct child c = {.pid = 0};
    struct status s =
        command(v, &c, (const char *[]){"deploy", "--at-once", directory, nullptr}, msg);
    if (status_is_ok(s)) {
        s = command(v, &c, (const char *[]){"call", TEST_NAME, "--data", TEST_INPUT, nullptr}, msg);
    }
    if (status_is_ok(s) &&
        strncmp((const char *)c.text.data, TEST_INPUT, strlen(TEST_INPUT)) != 0) {
        s = status_fail(msg, STATUS_FAILED, "the function returned \"%.40s\"", c.text.data);
    }
    child_close(&c);
    return s;
}

/* Also of what an interrupted run has left. */
static void function_delete(struct cluster_view *v)
{
    const struct admin action = {.action = "function.delete", .name = TEST_NAME};
    status_ignore(cluster_view_act(v, &action, nullptr, nullptr));
}

/* node NULL: anywhere. */
static struct status run_with(struct cluster_view *v, const char *directory, const char *node,
                              const char *runs, struct errmsg *msg)
{
    char path[PATH_MAX + 16], manifest[512];
    (void)snprintf(path, sizeof path, "%s/skep.yaml", directory);
    (void)snprintf(manifest, sizeof manifest, "name: " TEST_NAME "\ntimeout: 2m\n%s%s%s%s", runs,
                   node != nullptr ? "placement: {require: {" TEST_NAME ": \"" : "",
                   node != nullptr ? node : "", node != nullptr ? "\"}}\n" : "");
    struct status s = pki_write(path, false, manifest, msg);
    if (status_is_ok(s)) {
        function_delete(v);
        s = deploy_and_call(v, directory, msg);
        function_delete(v);
    }
    (void)unlink(path);
    return s;
}

static struct status run_in(struct cluster_view *v, const char *directory, const char *node,
                            bool python, struct errmsg *msg)
{
    char code[PATH_MAX + 16];
    const char *pinned = node != nullptr && status_is_ok(label_set(v, node, node)) ? node : nullptr;
    struct status s = run_with(v, directory, pinned,
                               "command: [/bin/cat]\nresources: {cpu: 100m, memory: 32Mi}\n", msg);
    if (status_is_ok(s) && python) {
        (void)snprintf(code, sizeof code, "%s/main.py", directory);
        s = pki_write(code, false, "def handle(payload: bytes):\n    return payload\n", msg);
        s = status_is_ok(s) ? run_with(v, directory, pinned,
                                       "runtime: python\nhandler: main.py:handle\nstartup_timeout: "
                                       "1m\nresources: {cpu: 100m, memory: 64Mi}\n",
                                       msg)
                            : s;
        s = status_prefix(msg, s, "Python");
        (void)unlink(code);
    }
    if (pinned != nullptr) {
        status_ignore(label_set(v, node, ""));
    }
    return s;
}

/* Whether reservations keep the function, which is in the namespace default, off the node. node
 * NULL: off all ready nodes. */
static bool is_kept_off(struct cluster_view *v, const char *node)
{
    struct errmsg ignored;
    struct records r;
    const bool confined =
        status_is_ok(cluster_view_ask(v, "namespace", NAMESPACE_DEFAULT, &r, &ignored)) &&
        r.rows_count > 0 && record_is(r.rows, "confined", "true");
    if (!status_is_ok(cluster_view_ask(v, "nodes", "", &r, &ignored))) {
        return false;
    }
    size_t candidates = 0, usable = 0;
    for (size_t i = 0; i < r.rows_count; i++) {
        const struct record *n = &r.rows[i];
        if (node != nullptr ? record_is(n, "name", node) : record_is(n, "state", "ready")) {
            candidates++;
            usable += node_is_usable_by(n, NAMESPACE_DEFAULT, confined);
        }
    }
    return candidates > 0 && usable == 0;
}

struct status test_call_run(struct cluster_view *v, const char *node, bool python,
                            struct errmsg *msg)
{
    if (is_kept_off(v, node)) {
        rolling_say(node != nullptr ? node : client_cluster(v->link.client),
                    "test call skipped: a reservation keeps the namespace default out");
        return status_ok();
    }
    char directory[PATH_MAX];
    const char *parent = getenv("TMPDIR");
    (void)snprintf(directory, sizeof directory, "%s/" TEST_NAME ".XXXXXX",
                   parent != nullptr && parent[0] == '/' ? parent : "/tmp");
    if (mkdtemp(directory) == nullptr) {
        return status_fail(msg, status_from_errno(errno), "%.200s: %s", directory, strerror(errno));
    }
    struct status s = run_in(v, directory, node, python, msg);
    (void)rmdir(directory);
    if (!status_is_ok(s) && s.code != STATUS_DENIED) {
        return status_prefix(msg, s, "test call");
    }
    rolling_say(node != nullptr ? node : client_cluster(v->link.client), "test call %s%s",
                status_is_ok(s) ? "succeeded" : "skipped: ", status_is_ok(s) ? "" : msg->text);
    return status_ok();
}
