#include "agent/check/host_rig.h"

#include "agent/check/program/check_program.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/function/package.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { PULSE_MS = 10, EXIT_WAIT_US = 2 * KILL_GRACE_MS * 1000 };

static uint64_t now_us(void)
{
    return uv_hrtime() / 1000;
}

uint64_t host_rig_turn(struct host_rig *rig)
{
    (void)uv_run(&rig->loop, UV_RUN_ONCE);
    return now_us();
}

/* ---- Cells ---- */

static void on_ready(void *data, struct id128 instance, const struct instance_made *)
{
    struct host_rig *rig = data;
    if (check_cell_is(&rig->cell, instance)) {
        check_cell_ready(&rig->cell);
    }
}

static void on_parked(void *data, struct id128 instance, int pid, struct status, const char *why)
{
    struct host_rig *rig = data;
    if (check_cell_is(&rig->cell, instance)) {
        rig->parked_pid = pid;
        if (pid == 0) {
            check_cell_decide(&rig->cell, false, why);
        }
    }
}

static void on_ended(void *data, struct id128 instance, enum status_code, const char *message)
{
    struct host_rig *rig = data;
    if (check_cell_is(&rig->cell, instance)) {
        check_cell_ended(&rig->cell, message);
    }
}

static void on_result(void *data, const struct result *r)
{
    struct host_rig *rig = data;
    if (check_cell_is(&rig->cell, r->instance)) {
        check_cell_result(&rig->cell, r);
    }
}

/* Returns when the check is decided, or its process waits for a snapshot. */
static void cell_begin(struct host_rig *rig, struct check_order order)
{
    order.own.code = rig->options->runners;
    order.timeout_ms = rig->options->timeout_ms;
    rig->parked_pid = 0;
    rig->cell = (struct check_cell){.alive = false};
    if (!rig->interrupted) {
        check_cell_start(&rig->cell, rig->table, &order, now_us());
    }
    while (!rig->cell.decided && rig->parked_pid == 0 && !rig->interrupted) {
        check_cell_tick(&rig->cell, host_rig_turn(rig));
    }
    if (rig->interrupted) {
        check_cell_decide(&rig->cell, false, "interrupted");
    }
}

/* A process that hangs in the driver cannot be killed, so the wait is bounded. */
static void cell_await_exit(struct host_rig *rig)
{
    const uint64_t until_us = now_us() + EXIT_WAIT_US;
    while (instance_table_has(rig->table, rig->cell.id) && host_rig_turn(rig) < until_us) {
    }
}

void host_rig_cell(struct host_rig *rig, struct check_order order, struct check_result *out)
{
    cell_begin(rig, order);
    cell_await_exit(rig);
    *out = rig->cell.result;
}

/* ---- Programs on the host ---- */

struct rig_program {
    uv_process_t process;
    bool exited, closed;
    int64_t code;
    int signal;
};

static void on_exit_status(uv_process_t *process, int64_t code, int signal)
{
    struct rig_program *p = process->data;
    p->exited = true;
    p->code = code;
    p->signal = signal;
}

static void on_program_closed(uv_handle_t *handle)
{
    ((struct rig_program *)handle->data)->closed = true;
}

/* The caller frees the list, but not its texts. */
static const char **environment_with(const char *const *variables)
{
    size_t own = 0, inherited = 0;
    while (variables != nullptr && variables[own] != nullptr) {
        own++;
    }
    while (environ[inherited] != nullptr) {
        inherited++;
    }
    const char **all = mem_must(mem_zalloc(own + inherited + 1, sizeof *all));
    size_t count = 0;
    for (; count < own; count++) {
        all[count] = variables[count];
    }
    for (size_t i = 0; i < inherited; i++) {
        bool overridden = false;
        for (size_t k = 0; k < own; k++) {
            overridden = overridden ||
                         strncmp(environ[i], variables[k], strcspn(variables[k], "=") + 1) == 0;
        }
        if (!overridden) {
            all[count++] = environ[i];
        }
    }
    return all;
}

static void program_await(struct host_rig *rig, struct rig_program *p, int output_fd,
                          struct check_result *out)
{
    uint64_t until_us = now_us() + rig->options->timeout_ms * UINT64_C(1000);
    while (!p->exited && !rig->interrupted && host_rig_turn(rig) < until_us) {
    }
    const bool late = !p->exited;
    if (late) {
        (void)uv_process_kill(&p->process, SIGKILL);
    }
    for (until_us = now_us() + EXIT_WAIT_US; !p->exited && host_rig_turn(rig) < until_us;) {
    }
    char text[CHECK_LOG_BYTES];
    const off_t end = lseek(output_fd, 0, SEEK_END);
    const ssize_t size =
        pread(output_fd, text, sizeof text, end > CHECK_LOG_BYTES ? end - CHECK_LOG_BYTES : 0);
    check_result_set_log(out, bytes_of(text, size > 0 ? (size_t)size : 0));
    if (late) {
        (void)snprintf(text, sizeof text, "no answer within %g s",
                       rig->options->timeout_ms / 1000.0);
    } else if (p->signal != 0) {
        (void)snprintf(text, sizeof text, "signal %d", p->signal);
    } else if (p->code != 0 && out->log[0] == '\0') {
        (void)snprintf(text, sizeof text, "exit code %d", (int)p->code);
    } else {
        check_result_from_log(out, p->code == 0);
        return;
    }
    check_result_abort(out, text);
}

void host_rig_program(struct host_rig *rig, const char *const *argv, const char *const *variables,
                      const struct cell_restore *files, struct check_result *out)
{
    *out = (struct check_result){.passed = false};
    AUTO_CLOSE int output_fd = memfd_create("skep-check", MFD_CLOEXEC);
    if (output_fd < 0 || rig->interrupted) {
        check_result_set(out, false, rig->interrupted ? "interrupted" : strerror(errno));
        return;
    }
    uv_stdio_container_t stdio[] = {
        {.flags = UV_IGNORE},
        {.flags = UV_INHERIT_FD, .data.fd = output_fd},
        {.flags = UV_INHERIT_FD, .data.fd = output_fd},
        {.flags = UV_INHERIT_FD, .data.fd = files != nullptr ? files->state_fd : -1},
        {.flags = UV_INHERIT_FD, .data.fd = files != nullptr ? files->memory_fd : -1},
    };
    const char **environment = environment_with(variables);
    const uv_process_options_t options = {.exit_cb = on_exit_status,
                                          .file = argv[0],
                                          .args = (char **)(uintptr_t)argv,
                                          .env = (char **)(uintptr_t)environment,
                                          .stdio = stdio,
                                          .stdio_count = files != nullptr ? 5 : 3};
    struct rig_program p = {.process.data = &p};
    const int rc = uv_spawn(&rig->loop, &p.process, &options);
    mem_free(environment);
    if (rc == 0) {
        program_await(rig, &p, output_fd, out);
    } else {
        char text[CHECK_TEXT_BYTES];
        (void)snprintf(text, sizeof text, "start %.300s: %s", argv[0], uv_strerror(rc));
        check_result_set(out, false, text);
    }
    uv_close((uv_handle_t *)&p.process, on_program_closed);
    while (!p.closed) {
        (void)host_rig_turn(rig);
    }
}

/* ---- Snapshots ---- */

static void checkpoint(struct host_rig *rig, const struct text *gpu,
                       const struct cell_restore *files, struct check_result *out)
{
    enum { PARK_WORDS = 4, SEALS = F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_WRITE | F_SEAL_SEAL };
    char pid[16], library[PATH_MAX] = "";
    (void)snprintf(pid, sizeof pid, "%d", rig->parked_pid);
    if (gpu != nullptr) {
        agent_gpus_libcuda(rig->gpus, gpu, 1, library, sizeof library);
    }
    const char *argv[] = {
        rig->options->gpu, "park", library, pid, rig->options->checkpoint, pid, "3", "4", nullptr};
    host_rig_program(rig, gpu != nullptr ? argv : argv + PARK_WORDS, nullptr, files, out);
    if (out->passed && (fcntl(files->state_fd, F_ADD_SEALS, SEALS) != 0 ||
                        fcntl(files->memory_fd, F_ADD_SEALS, SEALS) != 0)) {
        check_result_set(out, false, "cannot make the snapshot read-only");
    }
}

void host_rig_snapshot(struct host_rig *rig, struct snapshot_check wanted, struct check_result *out)
{
    AUTO_CLOSE int state_fd = memfd_create("skep-state", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    AUTO_CLOSE int memory_fd = memfd_create("skep-memory", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    const struct cell_restore files = {state_fd, memory_fd};
    struct check_order order = {.steps = CHECK_STEPS_RESTORED,
                                .own = {.root = "", .park = true},
                                .with_children = wanted.with_children,
                                .gpus = wanted.gpu,
                                .gpus_count = wanted.gpu != nullptr ? 1 : 0};
    cell_begin(rig, order);
    const bool parked = !rig->cell.decided;
    if (parked) {
        checkpoint(rig, wanted.gpu, &files, out);
        check_cell_decide(&rig->cell, true, "");
    }
    cell_await_exit(rig);
    if (!parked) {
        *out = rig->cell.result;
    } else if (out->passed) {
        order.own = (struct instance_own){.root = "", .files = &files};
        if (wanted.moves_to != nullptr) {
            order.gpus = wanted.moves_to;
            order.own.gpus_made = wanted.gpus_made;
        }
        host_rig_cell(rig, order, out);
    }
}

/* ---- The report ---- */

void host_rig_report(struct host_rig *rig, const char *check, const char *gpu,
                     enum host_verdict verdict, const struct check_result *r)
{
    static const char *const names[] = {
        [HOST_FAILED] = "failed", [HOST_WARNING] = "warning", [HOST_SKIPPED] = "skipped"};
    json_t *log = mem_must(json_array());
    for (const char *at = r->log; *at != '\0'; at += *at == '\n' ? 1 : 0) {
        const size_t size = strcspn(at, "\n");
        const bool is_call = strncmp(at, CHECK_CALLING, strlen(CHECK_CALLING)) == 0;
        if (!r->passed || (!is_call && strcmp(at, r->text) != 0)) {
            (void)json_array_append_new(log, json_stringn(at, size));
        }
        at += size;
    }
    json_t *row = json_pack("{ss ss ss ss ss so}", "check", check, "gpu", gpu, "result",
                            r->passed ? "passed" : names[verdict], "detail", r->text, "fix", r->fix,
                            "log", log);
    CHECK(json_array_append_new(rig->checks, mem_must(row)) == 0);
}

void host_rig_note(struct host_rig *rig, const char *check, const char *gpu,
                   enum host_verdict verdict, const char *line)
{
    struct check_result r = {.passed = false};
    check_result_set(&r, false, line);
    host_rig_report(rig, check, gpu, verdict, &r);
}

/* ---- Opening and closing ---- */

static void on_pulse(uv_timer_t *)
{
}

static void on_signal(uv_signal_t *handle, int)
{
    ((struct host_rig *)handle->data)->interrupted = true;
}

static void loop_open(struct host_rig *rig)
{
    static const int numbers[HOST_RIG_SIGNALS] = {SIGINT, SIGTERM, SIGHUP};
    CHECK(uv_loop_init(&rig->loop) == 0 && uv_timer_init(&rig->loop, &rig->pulse) == 0);
    CHECK(uv_timer_start(&rig->pulse, on_pulse, PULSE_MS, PULSE_MS) == 0);
    for (size_t i = 0; i < HOST_RIG_SIGNALS; i++) {
        CHECK(uv_signal_init(&rig->loop, &rig->signals[i]) == 0);
        rig->signals[i].data = rig;
        CHECK(uv_signal_start(&rig->signals[i], on_signal, numbers[i]) == 0);
    }
}

/* Not /tmp, which is often in memory, unlike an agent's data directory. */
static struct status directory_make(struct host_rig *rig, struct errmsg *msg)
{
    const char *given = getenv("TMPDIR");
    const char *parent = given != nullptr && given[0] != '\0' ? given : "/var/tmp";
    char real[PATH_MAX], path[HOST_RIG_DIRECTORY_BYTES];
    if (realpath(parent, real) != nullptr) {
        errno = ENAMETOOLONG;
        if ((size_t)snprintf(path, sizeof path, "%s/skep-check.XXXXXX", real) < sizeof path &&
            mkdtemp(path) != nullptr) {
            memcpy(rig->directory, path, sizeof path);
            return status_ok();
        }
    }
    return status_fail(msg, STATUS_IO, "create a directory in %.200s: %s" CHECK_FIX "set TMPDIR",
                       parent, strerror(errno));
}

struct status host_rig_open(struct host_rig *rig, const struct host_check_options *options,
                            json_t *checks, struct errmsg *msg)
{
    const struct agent_config *c = options->config;
    *rig = (struct host_rig){.options = options, .checks = checks};
    loop_open(rig);
    TRY(directory_make(rig, msg));
    if (!options->quick) {
        TRY(agent_gpus_open(&rig->gpus, c, msg));
    }
    /* The name keeps the cgroups apart from those of an agent, and of another check. */
    (void)snprintf(rig->node, sizeof rig->node, "host-check-%d", (int)getpid());
    const struct instance_table_config config = {
        .loop = &rig->loop,
        .data = rig->directory,
        .node = rig->node,
        .cell_program = options->cell,
        .runners = options->runners,
        .root = c->cells_root,
        .etc = c->cells_etc,
        .processors = 1,
        .cgroups = (c->walls_not_needed & WALLS_CGROUP) != WALLS_CGROUP,
        .walls_not_needed = c->walls_not_needed,
        .io_bps = c->cells_io_bps,
        .uid_first = c->cells_uid_first,
        .uid_count = geteuid() == 0 ? c->cells_uid_count : 0,
        .id_ranges_first = c->cells_id_ranges_first,
        .id_ranges_count = c->cells_id_ranges_count,
        .gpus = rig->gpus,
        .gpu_program = options->gpu,
    };
    const struct instance_table_events events = {.data = rig,
                                                 .ready = on_ready,
                                                 .parked = on_parked,
                                                 .ended = on_ended,
                                                 .result = on_result};
    return instance_table_open(&rig->table, &config, &events, msg);
}

static void on_table_closed(void *data)
{
    ((struct host_rig *)data)->table = nullptr;
}

void host_rig_close(struct host_rig *rig)
{
    if (rig->table != nullptr) {
        instance_table_close(rig->table, on_table_closed, rig);
    }
    while (rig->table != nullptr) {
        (void)host_rig_turn(rig);
    }
    agent_gpus_close(rig->gpus);
    if (rig->directory[0] != '\0') {
        (void)!status_is_ok(package_remove(rig->directory, nullptr));
    }
    uv_close((uv_handle_t *)&rig->pulse, nullptr);
    for (size_t i = 0; i < HOST_RIG_SIGNALS; i++) {
        uv_close((uv_handle_t *)&rig->signals[i], nullptr);
    }
    (void)uv_run(&rig->loop, UV_RUN_DEFAULT);
    CHECK(uv_loop_close(&rig->loop) == 0);
}
