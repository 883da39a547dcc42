#include "cli/exercise/probe.h"

#include "cli/common/leader_link.h"
#include "cli/common/target_architecture.h"
#include "cli/common/usable_nodes.h"
#include "cli/deploy/deployment.h"
#include "cli/dev/function_url.h"

#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

enum {
    ASK_MS = 10000,
    FIRST_CALL_MS = 60000,
    PAUSE_MS = 100,
    REMOVE_TRIES = 30,
    NODES_MAX = 32, /* that the probe is sized for */
    REQUESTS_PER_MILLICORE = 4,
    CPU_MILLIS_MAX = 500,
    HOLD_MS_MAX = 200,
    RUNNING_MAX = 64, /* held invocations at a time; a higher rate shortens them */
};

static struct status tell(struct client *c, const struct message *m, struct errmsg *msg)
{
    return client_tell(c, m, m->type == MESSAGE_CALL ? FIRST_CALL_MS : ASK_MS, msg);
}

static struct status act(struct client *c, struct admin admin, struct errmsg *msg)
{
    return tell(c, &(struct message){.type = MESSAGE_ADMIN, .admin = admin}, msg);
}

/* Counts the ready nodes that the probe may use. Fails if reservations exclude all of them. */
static struct status nodes_count(struct client *c, uint32_t *usable, struct errmsg *msg)
{
    struct arena a = {};
    const bool confined = namespace_is_confined(c, PROBE_NAMESPACE);
    const struct records r = cli_rows(c, "nodes", "", ASK_MS, &a);
    uint32_t ready = 0;
    *usable = 0;
    for (size_t i = 0; i < r.rows_count; i++) {
        if (record_is(&r.rows[i], "state", "ready")) {
            ready++;
            *usable += node_is_usable_by(&r.rows[i], PROBE_NAMESPACE, confined);
        }
    }
    arena_close(&a);
    return ready == 0 || *usable > 0
               ? status_ok()
               : status_fail(msg, STATUS_FAILED,
                             "reservations leave the probe function no ready node; add one to the "
                             "setting namespace." PROBE_NAMESPACE ".nodes");
}

/* Whether a later run uses the probe: this run may have been stopped or abandoned. */
static bool is_in_use(struct client *c, const char *run)
{
    struct arena a = {};
    const struct records r = cli_rows(c, "exercises", "", ASK_MS, &a);
    bool used = false;
    for (size_t i = 0; i < r.rows_count; i++) {
        const char *function = record_value(&r.rows[i], "function");
        used = used || (strcmp(record_value(&r.rows[i], "state"), "running") == 0 &&
                        strcmp(record_value(&r.rows[i], "run"), run) != 0 &&
                        (function[0] == '\0' || strcmp(function, PROBE_FUNCTION) == 0));
    }
    arena_close(&a);
    return used;
}

static struct status denied(struct errmsg *msg)
{
    return status_fail(msg, STATUS_DENIED,
                       "the load needs the role developer in the namespace " PROBE_NAMESPACE
                       "; ask an administrator to run skep namespace create " PROBE_NAMESPACE
                       " and skep access grant USER developer --in " PROBE_NAMESPACE);
}

static struct status namespace_ensure(struct client *c, struct errmsg *msg)
{
    struct arena a = {};
    bool exists = cli_rows(c, "namespace", PROBE_NAMESPACE, ASK_MS, &a).rows_count > 0;
    arena_close(&a);
    if (exists) {
        return status_ok();
    }
    struct status s =
        act(c, (struct admin){.action = "namespace.create", .name = PROBE_NAMESPACE}, msg);
    return s.code == STATUS_DENIED ? denied(msg) : s.code == STATUS_EXISTS ? status_ok() : s;
}

/* The held invocations fill about one instance per node, so each node has some of the work. There
 * is no buffer: work goes to the most recently used instances, so a node could have only idle ones.
 * There is no minimum: the instances of an abandoned run stop when they are idle. */
static void spec_fit(struct function_spec *spec, struct exercise_trial *t, uint32_t nodes)
{
    const struct exercise_load *load = &t->exercise->load;
    uint64_t hold_ms = (uint64_t)RUNNING_MAX * 1000000 / (load->spawns_milli + 1);
    hold_ms = hold_ms < HOLD_MS_MAX ? hold_ms : HOLD_MS_MAX;
    uint64_t running = load->spawns_milli * hold_ms / 1000000 + load->calls_milli / 200000;
    spec->env[0].value = trial_text(t, "%" PRIu64, hold_ms);
    spec->concurrency = (uint32_t)(running / nodes > 1 ? running / nodes : 1);
    /* A throttled probe would add its own delays. */
    uint64_t cpu =
        spec->cpu_millis + (load->spawns_milli + load->calls_milli) / 1000 / REQUESTS_PER_MILLICORE;
    spec->cpu_millis = (uint32_t)(cpu < CPU_MILLIS_MAX ? cpu : CPU_MILLIS_MAX);
    spec->scale_max = 3 * nodes + 8;
}

/* nodes: that the probe of spawns and calls is fitted to; 0 for the web function. */
static struct status deploy(struct cli *cli, struct exercise_trial *t, uint32_t nodes,
                            struct errmsg *msg)
{
    char program[PATH_MAX] = "";
    if (readlink("/proc/self/exe", program, sizeof program - 1) <= 0) {
        return status_fail(msg, STATUS_IO, "cannot read /proc/self/exe");
    }
    const char *folder =
        trial_text(t, "%s/share/skep/probe%s", dirname(dirname(program)), nodes > 0 ? "" : "-web");
    struct deployment d;
    int code = CLI_DONE;
    if (!deployment_open(&d, cli, folder, (struct deployment_choice){}, &code)) {
        return status_fail(msg, STATUS_IO, "cannot read the probe function in %s", folder);
    }
    bool intact = nodes > 0 ? d.spec.env_count == 1 && strcmp(d.spec.name, PROBE_FUNCTION) == 0
                            : strcmp(d.spec.name, PROBE_WEB) == 0;
    if (intact && nodes > 0) {
        spec_fit(&d.spec, t, nodes);
    }
    const bool connected = intact && deployment_find_leader(&d, &code);
    const struct architecture *cluster =
        connected ? target_architecture_ask(d.client) : architecture_own();
    if (cluster != architecture_own()) {
        deployment_close(&d);
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "this machine's probe function is for %s, but the cluster is %s; run "
                           "the exercise on an %s machine, such as a node",
                           architecture_own()->name, cluster->name, cluster->name);
    }
    bool sent = connected && deployment_connect(&d, &code) && deployment_send(&d, 0, &code);
    deployment_close(&d);
    return sent ? status_ok()
           : code == CLI_DENIED
               ? denied(msg)
               : status_fail(msg, code == CLI_UNREACHABLE ? STATUS_UNAVAILABLE : STATUS_FAILED,
                             "cannot deploy the probe function in %s", folder);
}

struct status probe_web_deploy(struct cli *cli, struct client *c, struct exercise_trial *t,
                               const char **url, struct errmsg *msg)
{
    char found[FUNCTION_URL_BYTES];
    TRY(deploy(cli, t, 0, msg));
    function_url_ask(cli, c, PROBE_WEB, found);
    *url = trial_text(t, "%s", found);
    return strstr(*url, "://") != nullptr
               ? status_ok()
               : status_fail(msg, STATUS_NOT_FOUND,
                             "functions have no URL, which needs a "
                             "skep-web with ports or a functions.domain");
}

bool probe_web_slots(struct client *c, uint32_t within_ms, uint64_t *slots)
{
    bool known = false;
    for (uint32_t ms = 0; ms <= within_ms && (!known || *slots > 0); ms += PAUSE_MS) {
        struct arena a = {};
        client_pause(c, PAUSE_MS);
        const struct records r = cli_rows(c, "instances", PROBE_WEB, ASK_MS, &a);
        known = r.code == STATUS_OK;
        *slots = 0;
        for (size_t i = 0; i < r.rows_count; i++) {
            *slots +=
                record_number(&r.rows[i], "running") + record_number(&r.rows[i], "connections");
        }
        arena_close(&a);
        if (!known) {
            break;
        }
    }
    return known;
}

struct status probe_deploy(struct cli *cli, struct client *c, struct exercise_trial *t,
                           struct errmsg *msg)
{
    uint32_t nodes;
    TRY(namespace_ensure(c, msg));
    TRY(nodes_count(c, &nodes, msg));
    nodes = nodes == 0 ? 1 : nodes > NODES_MAX ? NODES_MAX : nodes;
    TRY(deploy(cli, t, nodes, msg));
    const struct message call = {.type = MESSAGE_CALL, .call = {.function = PROBE_FUNCTION}};
    struct status s =
        status_prefix(msg, tell(c, &call, msg), "cannot call the probe function " PROBE_FUNCTION);
    if (!status_is_ok(s)) {
        probe_remove(c, t->id);
    }
    return s;
}

void probe_remove(struct client *c, const char *run)
{
    if (is_in_use(c, run)) {
        return;
    }
    struct errmsg msg = {.text = ""};
    struct pair args[] = {{.key = "function", .value = PROBE_FUNCTION},
                          {.key = "reason", .value = "the exercise is over"},
                          {.key = "all", .value = "yes"}};
    const struct admin cancel = {
        .action = "invocation.cancel", .name = "", .args = args, .args_count = 3};
    const struct admin delete = {.action = "function.delete", .name = PROBE_FUNCTION};
    status_ignore(act(c, (struct admin){.action = "function.delete", .name = PROBE_WEB}, &msg));
    struct status s = act(c, delete, &msg);
    for (int i = 0; i < REMOVE_TRIES && s.code == STATUS_CONFLICT; i++) {
        s = act(c, cancel, &msg);
        client_pause(c, PAUSE_MS);
        s = status_is_ok(s) ? act(c, delete, &msg) : s;
    }
    if (!status_is_ok(s) && s.code != STATUS_NOT_FOUND) {
        (void)fputs("warning: " PROBE_FUNCTION " stays deployed until the next run: ", stderr);
        output_text(stderr, msg.text);
        (void)fputc('\n', stderr);
    }
}
