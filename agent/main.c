/* skep-agent: one on each node.
 *
 *     skep-agent --config FILE                 runs; SIGTERM and SIGINT end it, its instances go on
 *     skep-agent join --token-file F [--name NAME] --data DIR --config-out FILE
 *     skep-agent stop-instances --data DIR     ends what a stopped agent left running
 *     skep-agent walls [--config FILE]         shows which walls of cells this machine can build
 *     skep-agent check [--config FILE]         runs the checks of `skep host check`; prints JSON
 *     skep-agent firewall                      fails if the host's firewall drops cells' packets
 *
 * Exit codes: 0 done, 1 failed, 2 usage. */
#include "agent/agent.h"
#include "agent/artifact/disk_probe.h"
#include "agent/artifact/image_file.h"
#include "agent/artifact/vault.h"
#include "agent/cell/common/id_range.h"
#include "agent/cell/shared_disk.h"
#include "agent/check/check_cell.h"
#include "agent/check/host_check.h"
#include "agent/egress/firewall.h"
#include "agent/instance/instance_table.h"
#include "agent/isolation/bait.h"
#include "agent/isolation/walls_check.h"
#include "agent/volume/volume_store.h"
#include "common/allocator.h"
#include "common/build_version.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/descriptors.h"
#include "common/folders.h"
#include "common/join/join_config.h"
#include "common/join/join_data.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/service_ready.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/crypto.h>
#include <popt.h>
#include <signal.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <unistd.h>

enum {
    EXIT_DONE = 0,
    EXIT_FAILED = 1,
    EXIT_USAGE = 2,
    PATH_BYTES_MAX = 4096,
    LOCK_WAIT_MS = 10 * 1000
};

#define INSTALLED_DATA "/var/lib/skep/agent"

struct agent_options {
    char *config;
    char *cell;
    char *runners;
    char *token_file;
    char *name;
    char *data;
    char *config_out;
    int version, quick, timeout_ms;
};

static int fail(const struct errmsg *msg)
{
    (void)fprintf(stderr, "skep-agent: %s\n", msg->text);
    return EXIT_FAILED;
}

static int usage(const char *what)
{
    (void)fprintf(
        stderr,
        "skep-agent: %s\n"
        "usage: skep-agent --config FILE [--cell FILE] [--runners DIR]\n"
        "       skep-agent join --token-file FILE [--name NAME] --data DIR --config-out FILE\n"
        "       skep-agent stop-instances --data DIR | --config FILE\n"
        "       skep-agent walls [--config FILE]\n"
        "       skep-agent firewall\n"
        "       skep-agent check [--config FILE] [--quick] [--timeout-ms N]\n",
        what);
    return EXIT_USAGE;
}

/* ---- Running ---- */

struct agent_daemon {
    uv_loop_t loop;
    struct agent *agent;
    uv_signal_t terminate;
    uv_signal_t interrupt;
    uv_timer_t exit_step;
    unsigned signals;
};

static void on_stopped(void *data)
{
    struct agent_daemon *d = data;
    uv_close((uv_handle_t *)&d->terminate, nullptr);
    uv_close((uv_handle_t *)&d->interrupt, nullptr);
}

/* A second signal ends the wait. */
static void on_exit_step(uv_timer_t *timer)
{
    struct agent_daemon *d = timer->data;
    if (agent_may_stop(d->agent, d->signals > 1)) {
        uv_close((uv_handle_t *)timer, nullptr);
        agent_stop(d->agent, on_stopped, d);
    }
}

static void on_signal(uv_signal_t *handle, int number)
{
    struct agent_daemon *d = handle->data;
    if (d->signals++ > 0) {
        return;
    }
    LOG_INFO("stopping; instances keep running", LOG_INT("signal", number));
    CHECK(uv_timer_init(&d->loop, &d->exit_step) == 0);
    d->exit_step.data = d;
    CHECK(uv_timer_start(&d->exit_step, on_exit_step, 0, AGENT_EXIT_STEP_MS) == 0);
}

static void signals_open(struct agent_daemon *d)
{
    CHECK(uv_signal_init(&d->loop, &d->terminate) == 0);
    CHECK(uv_signal_init(&d->loop, &d->interrupt) == 0);
    d->terminate.data = d;
    d->interrupt.data = d;
    CHECK(uv_signal_start(&d->terminate, on_signal, SIGTERM) == 0);
    CHECK(uv_signal_start(&d->interrupt, on_signal, SIGINT) == 0);
}

/* The folder of our own executable. */
static struct status own_folder(char out[PATH_BYTES_MAX], struct errmsg *msg)
{
    ssize_t n = readlink("/proc/self/exe", out, PATH_BYTES_MAX - 1);
    if (n <= 0) {
        return status_fail(msg, STATUS_IO, "read /proc/self/exe: %s", strerror(errno));
    }
    out[n] = '\0';
    *strrchr(out, '/') = '\0';
    return status_ok();
}

/* The first of the places, relative to our folder, that is there. */
static struct status find_beside(const char *given, const char *const *places, size_t count,
                                 char out[PATH_BYTES_MAX], struct errmsg *msg)
{
    char folder[PATH_BYTES_MAX];
    TRY(own_folder(folder, msg));
    for (size_t i = 0; i < count; i++) {
        char path[PATH_BYTES_MAX + 64];
        (void)snprintf(path, sizeof path, "%s/%s", folder, places[i]);
        if (realpath(given != nullptr ? given : path, out) != nullptr) {
            return status_ok();
        }
    }
    return status_fail(msg, STATUS_NOT_FOUND, "%s: not found",
                       given != nullptr ? given : places[0]);
}

/* "": there is none. One that the configuration names must be there. */
static struct status probe_find(const struct agent_config *config, char out[PATH_BYTES_MAX],
                                struct errmsg *msg)
{
    static const char *const places[] = {"../lib/skep/canary/skep-canary", "../canary/skep-canary"};
    struct status s = find_beside(config->cells_probe, places, 2, out, msg);
    if (!status_is_ok(s) && config->cells_probe == nullptr) {
        out[0] = '\0';
        return status_ok();
    }
    return s;
}

/* What the agent_paths point to. */
struct places {
    char cell[PATH_BYTES_MAX];
    char gvisor[PATH_BYTES_MAX];
    char runners[PATH_BYTES_MAX];
    char checkpoint[PATH_BYTES_MAX];
    char gpu[PATH_BYTES_MAX];
    char probe[PATH_BYTES_MAX];
};

/* NULL: a node without it. */
static const char *find_optional(const char *const places[2], char out[PATH_BYTES_MAX])
{
    return status_is_ok(find_beside(nullptr, places, 2, out, nullptr)) ? out : nullptr;
}

static struct status paths_find(const struct agent_options *o, const struct agent_config *config,
                                struct places *p, struct agent_paths *out, struct errmsg *msg)
{
    static const char *const checkpoints[] = {"skep-checkpoint", "../libexec/skep/skep-checkpoint"};
    static const char *const gpus[] = {"skep-gpu", "../libexec/skep/skep-gpu"};
    static const char *const gvisors[] = {"skep-gvisor", "../libexec/skep/skep-gvisor"};
    static const char *const cells[] = {"skep-cell", "../libexec/skep/skep-cell"};
    static const char *const folders[] = {"../lib/skep/runners", "../runners"};
    TRY(find_beside(o->cell, cells, 2, p->cell, msg));
    TRY(find_beside(o->runners, folders, 2, p->runners, msg));
    TRY(probe_find(config, p->probe, msg));
    *out = (struct agent_paths){
        .cell = p->cell,
        .gvisor = find_optional(gvisors, p->gvisor),
        .runners = p->runners,
        .checkpoint = find_optional(checkpoints, p->checkpoint),
        .gpu = find_optional(gpus, p->gpu),
        .probe = p->probe[0] != '\0' ? p->probe : nullptr,
    };
    return status_ok();
}

static struct status users_check(const struct agent_config *config, struct errmsg *msg)
{
    const uint32_t first = config->cells_uid_first, count = config->cells_uid_count;
    if (geteuid() != 0) {
        return status_ok();
    }
    if (first - ID_NAMESPACES_FIRST < ID_NAMESPACES_COUNT || ID_NAMESPACES_FIRST - first < count) {
        return status_fail(msg, STATUS_CONFLICT,
                           "cells.uids overlaps the %d IDs from %u, which shared volumes use; "
                           "choose other IDs",
                           ID_NAMESPACES_COUNT, ID_NAMESPACES_FIRST);
    }
    return cell_users_check("uids", first, count, &host_user_files, msg);
}

/* What must be known of the machine before anything else runs, and before there are threads. */
static struct status machine_check(const struct agent_config *config, struct errmsg *msg)
{
    TRY(users_check(config, msg));
    return cell_walls_check(config, msg);
}

/* Only a first start, or a changed configuration, needs disk space. */
static struct status open_with_space(struct agent_daemon *d, const struct agent_config *config,
                                     const struct agent_paths *paths, struct errmsg *msg)
{
    for (;;) {
        const struct status s = agent_open(&d->agent, &d->loop, config, paths, msg);
        if (s.code != STATUS_LIMIT || !disk_probe_is_full(config->data)) {
            return s;
        }
        LOG_ERROR("the disk is full; the agent starts when space is free",
                  LOG_STR("why", msg->text));
        (void)uv_run(&d->loop, UV_RUN_DEFAULT);
        do {
            (void)sleep(1);
        } while (disk_probe_is_full(config->data));
        uv_update_time(&d->loop);
    }
}

static int run_daemon(const struct agent_options *o, const struct agent_config *config)
{
    struct errmsg msg = {};
    struct places places;
    struct agent_paths paths;
    if (!status_is_ok(paths_find(o, config, &places, &paths, &msg))) {
        return fail(&msg);
    }
    log_open("skep-agent", config->log.level, config->log.format, STDERR_FILENO);
    descriptors_raise();
    (void)signal(SIGPIPE, SIG_IGN);
    if (!status_is_ok(machine_check(config, &msg))) {
        return fail(&msg);
    }
    struct agent_daemon d = {};
    int rc = uv_loop_init(&d.loop);
    CHECK(rc == 0);
    struct status s = open_with_space(&d, config, &paths, &msg);
    if (status_is_ok(s)) {
        LOG_INFO("agent runs", LOG_STR("node", config->name.text),
                 LOG_STR("cluster", config->cluster.text), LOG_STR("build", build_version));
        signals_open(&d);
        service_ready();
    }
    (void)uv_run(&d.loop, UV_RUN_DEFAULT);
    rc = uv_loop_close(&d.loop);
    CHECK(rc == 0);
    return status_is_ok(s) ? EXIT_DONE : fail(&msg);
}

static int main_run(const struct agent_options *o)
{
    if (o->config == nullptr) {
        return usage("--config is missing");
    }
    struct errmsg msg = {};
    struct agent_config *config;
    if (!status_is_ok(agent_config_load(o->config, &config, &msg))) {
        return fail(&msg);
    }
    int code = run_daemon(o, config);
    agent_config_close(config);
    return code;
}

/* ---- Joining ---- */

/* The edit was opened before the token is used up: a file that cannot be changed is no place for
 * what it gives. */
static struct status join_into(struct config_edit *e, const struct join_request *request,
                               const char *data, struct errmsg *msg)
{
    struct join_result result;
    TRY(join_run(request, &result, msg));
    char folder[PATH_BYTES_MAX + 8];
    (void)snprintf(folder, sizeof folder, "%s/pki", data);
    struct status s = join_result_write(&result, folder, msg);
    if (status_is_ok(s)) {
        s = join_config_agent(e, data, &result, msg);
    }
    if (status_is_ok(s)) {
        s = config_edit_write(e, msg);
    }
    if (status_is_ok(s)) {
        s = join_data_finish(data, request->token, msg);
    }
    if (status_is_ok(s)) {
        (void)unlink(request->pending);
        (void)printf("joined %s as agent %s", result.identity.cluster.text,
                     result.identity.name.text);
    }
    join_result_close(&result);
    return s;
}

static struct status join_and_write(const struct agent_options *o, const struct pki_token *token,
                                    struct errmsg *msg)
{
    char data[PATH_BYTES_MAX];
    TRY(folders_make(o->data, msg));
    TRY(folders_make_above(o->config_out, msg));
    if (realpath(o->data, data) == nullptr) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", o->data, strerror(errno));
    }
    char pending[PATH_BYTES_MAX + 16];
    (void)snprintf(pending, sizeof pending, "%s/join.pending", data);
    const struct join_request request = {.token = token,
                                         .role = ROLE_AGENT,
                                         .name = o->name == nullptr ? "" : o->name,
                                         .address = "",
                                         .pending = pending};
    if (join_data_repeats(data, o->config_out, token, o->name)) {
        return status_ok();
    }
    struct config_edit *edit = nullptr;
    bool running = false;
    TRY(config_edit_open(&edit, o->config_out, msg));
    struct status s =
        join_data_check_agent(data, config_edit_get(edit, "ca"), token, &running, msg);
    s = status_is_ok(s) ? join_into(edit, &request, data, msg) : s;
    if (status_is_ok(s)) {
        (void)printf("; configuration in %s\n", o->config_out);
        config_edit_tell(edit);
    }
    if (status_is_ok(s) && running) {
        (void)fputs("skep-agent: restart the running agent, so that it uses the new certificate\n",
                    stderr);
    }
    config_edit_close(edit);
    return s;
}

static int main_join(const struct agent_options *o)
{
    if (o->token_file == nullptr || o->data == nullptr || o->config_out == nullptr) {
        return usage("join needs --token-file, --data and --config-out");
    }
    struct errmsg msg = {};
    struct name name;
    if (o->name != nullptr &&
        !status_is_ok(name_parse("name", o->name, strlen(o->name), &name, &msg))) {
        return fail(&msg);
    }
    log_open("skep-agent", LOG_LEVEL_WARN, LOG_FORMAT_KV, STDERR_FILENO);
    struct pki_token token;
    if (!status_is_ok(join_token_read(o->token_file, &token, &msg))) {
        return fail(&msg);
    }
    struct status s = join_and_write(o, &token, &msg);
    pki_token_close(&token);
    return status_is_ok(s) ? EXIT_DONE : fail(&msg);
}

/* ---- Ending what was left ---- */

/* An agent that was told to stop a moment ago may still be at it. */
static struct status lock_wait(const char *data, int *fd, struct errmsg *msg)
{
    char path[PATH_BYTES_MAX];
    (void)snprintf(path, sizeof path, "%s/agent.lock", data);
    *fd = open(path, O_RDWR | O_CLOEXEC);
    if (*fd < 0) {
        return errno == ENOENT ? status_ok()
                               : status_fail(msg, status_from_errno(errno), "open %s: %s", path,
                                             strerror(errno));
    }
    for (int waited_ms = 0; flock(*fd, LOCK_EX | LOCK_NB) != 0; waited_ms += 20) {
        if (waited_ms >= LOCK_WAIT_MS) {
            return status_fail(msg, STATUS_CONFLICT,
                               "%s: its agent is running; stop the agent first", data);
        }
        (void)usleep(20 * 1000);
    }
    return status_ok();
}

static int stop_instances(const char *folder)
{
    struct errmsg msg = {};
    AUTO_CLOSE int fd = -1;
    if (!status_is_ok(lock_wait(folder, &fd, &msg))) {
        return fail(&msg);
    }
    size_t count;
    struct status s = instance_table_kill_all(folder, &count, &msg);
    char data[PATH_BYTES_MAX];
    bait_sweep(realpath(folder, data) != nullptr ? data : folder);
    (void)printf("%zu instances stopped\n", count);
    if (status_is_ok(s)) {
        s = image_files_unmount_all(folder, &count, &msg);
    }
    if (status_is_ok(s)) {
        s = vault_discard(folder, &msg);
    }
    if (status_is_ok(s)) {
        s = volumes_discard(folder, &msg);
    }
    /* The agents of skep dev share one mount, which skep dev stop ends. */
    if (status_is_ok(s) && strcmp(folder, INSTALLED_DATA) == 0) {
        s = shared_disk_unmount(LOCAL_VOLUMES, &msg);
    }
    id_range_locks_remove();
    return status_is_ok(s) ? EXIT_DONE : fail(&msg);
}

static int main_stop_instances(const struct agent_options *o)
{
    if (o->data != nullptr) {
        return stop_instances(o->data);
    }
    if (o->config == nullptr) {
        return usage("stop-instances needs --data or --config");
    }
    struct errmsg msg = {};
    struct agent_config *config;
    if (!status_is_ok(agent_config_load(o->config, &config, &msg))) {
        return fail(&msg);
    }
    int code = stop_instances(config->data);
    agent_config_close(config);
    return code;
}

/* ---- Looking at the machine ---- */

static int main_walls(const struct agent_options *o)
{
    struct errmsg msg = {};
    struct agent_config *config = nullptr;
    if (o->config != nullptr && !status_is_ok(agent_config_load(o->config, &config, &msg))) {
        return fail(&msg);
    }
    bool all = cell_walls_print(config, stdout);
    agent_config_close(config);
    return all ? EXIT_DONE : EXIT_FAILED;
}

static int main_firewall(const struct agent_options *)
{
    struct firewall_block block;
    firewall_look(&block);
    if (block.what[0] == '\0') {
        return EXIT_DONE;
    }
    (void)printf("%s, so functions cannot use egress. Run on this host: %s\n", block.what,
                 block.fix);
    return EXIT_FAILED;
}

/* Exits with 0 whenever it prints a report. */
static int run_check(const struct agent_options *o, const struct agent_config *config)
{
    struct errmsg msg = {};
    struct places places;
    struct agent_paths paths;
    if (!status_is_ok(paths_find(o, config, &places, &paths, &msg)) ||
        !status_is_ok(users_check(config, &msg))) {
        return fail(&msg);
    }
    log_open("skep-agent", LOG_LEVEL_ERROR, LOG_FORMAT_KV, STDERR_FILENO);
    descriptors_raise();
    (void)signal(SIGPIPE, SIG_IGN);
    (void)prctl(PR_SET_PDEATHSIG, SIGTERM); /* Ctrl-C reaches only skep, which has started us. */
    json_t *report = host_check_run(&(struct host_check_options){
        .config = config,
        .cell = paths.cell,
        .runners = paths.runners,
        .checkpoint = paths.checkpoint,
        .gpu = paths.gpu,
        .timeout_ms = o->timeout_ms > 0 ? (uint32_t)o->timeout_ms : CHECK_CELL_MS_DEFAULT,
        .quick = o->quick != 0,
    });
    if (report == nullptr) {
        return fail(&(struct errmsg){"interrupted"});
    }
    const bool printed = json_dumpf(report, stdout, 0) == 0 && puts("") >= 0 && fflush(stdout) == 0;
    json_decref(report);
    return printed ? EXIT_DONE : EXIT_FAILED;
}

static int main_check(const struct agent_options *o)
{
    struct errmsg msg = {};
    struct agent_config *config;
    if (!status_is_ok(agent_config_load_unjoined(o->config, &config, &msg))) {
        return fail(&msg);
    }
    int code = run_check(o, config);
    agent_config_close(config);
    return code;
}

static const struct {
    const char *verb;
    int (*main)(const struct agent_options *o);
} verbs[] = {
    {"run", main_run},     {"join", main_join},   {"stop-instances", main_stop_instances},
    {"walls", main_walls}, {"check", main_check}, {"firewall", main_firewall},
};

static int dispatch(poptContext context, const struct agent_options *o)
{
    if (o->version != 0) {
        (void)printf("skep-agent %s\n", build_version);
        return EXIT_DONE;
    }
    const char *verb = poptGetArg(context);
    if (verb == nullptr) {
        return main_run(o);
    }
    if (poptPeekArg(context) != nullptr) {
        return usage("too many arguments");
    }
    for (size_t i = 0; i < countof(verbs); i++) {
        if (strcmp(verbs[i].verb, verb) == 0) {
            return verbs[i].main(o);
        }
    }
    return usage("unknown command");
}

static void options_close(struct agent_options *o)
{
    char **const texts[] = {&o->config, &o->cell, &o->runners,   &o->token_file,
                            &o->name,   &o->data, &o->config_out};
    for (size_t i = 0; i < countof(texts); i++) {
        free(*texts[i]);
    }
}

int main(int argc, const char **argv)
{
    /* nng's threads may still be freeing connections when main returns: OpenSSL stays usable. */
    (void)OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, nullptr);
    allocator_keep_buffers(4 * PAYLOAD_BYTES_MAX);
    struct agent_options o = {};
    const struct poptOption table[] = {
        {"config", 'c', POPT_ARG_STRING, &o.config, 0, "the agent's configuration file", "FILE"},
        {"cell", 0, POPT_ARG_STRING, &o.cell, 0,
         "path of skep-cell, if it is not in this program's directory", "FILE"},
        {"runners", 0, POPT_ARG_STRING, &o.runners, 0, "directory of the runners", "DIR"},
        {"token-file", 0, POPT_ARG_STRING, &o.token_file, 0,
         "join: file with the join token; - reads stdin", "FILE"},
        {"name", 0, POPT_ARG_STRING, &o.name, 0, "join: the node's name", "NAME"},
        {"data", 0, POPT_ARG_STRING, &o.data, 0, "join, stop-instances: the data directory", "DIR"},
        {"config-out", 0, POPT_ARG_STRING, &o.config_out, 0,
         "join: where to write the configuration", "FILE"},
        {"quick", 0, POPT_ARG_NONE, &o.quick, 0, "check: only start a cell", nullptr},
        {"timeout-ms", 0, POPT_ARG_INT, &o.timeout_ms, 0, "check: the time limit of each check",
         "N"},
        {"version", 0, POPT_ARG_NONE, &o.version, 0, "show the version", nullptr},
        POPT_AUTOHELP POPT_TABLEEND,
    };
    poptContext context = poptGetContext("skep-agent", argc, argv, table, 0);
    int rc = poptGetNextOpt(context);
    int code = rc < -1 ? usage(poptStrerror(rc)) : dispatch(context, &o);
    (void)poptFreeContext(context);
    options_close(&o);
    return code;
}
