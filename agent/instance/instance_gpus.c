/* Restored instances with GPUs: their device memory comes back before they hear who they are.
 *
 *     HELLO -> WARM -> its answer: the process is itself again -> skep-gpu resume -> RESTORED
 *     whatever goes wrong: instance_restore_failed */
#include "agent/instance/instance.h"

#include "agent/gpu/parked.h"

#include <errno.h>
#include <limits.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { PAIR_BYTES = 2 * GPU_TEXT_BYTES, ARGS_MAX = 5 + PARKED_GPUS_MAX };

/* skep-gpu, which may outlive the instance by a moment. */
struct gpu_resume {
    uv_process_t process;
    int said_fd;
    struct agent_instance *instance; /* NULL: killed */
};

bool instance_gpus_fit(struct agent_instance *i)
{
    const struct instance_table *t = i->table;
    const struct start *s = &i->start;
    const char *made =
        s->gpus_count > 0 ? snapshots_gpus(t->config.snapshots, &s->revision) : nullptr;
    struct errmsg why = {};
    if (made == nullptr) {
        return true; /* It needs none, or hears below that there is no snapshot. */
    }
    if (t->config.gpu_program == nullptr) {
        (void)snprintf(i->origin_why, sizeof i->origin_why, "skep-gpu is not installed");
        return false;
    }
    enum parked_fit fit =
        parked_fits(made, agent_gpus_inventory(t->config.gpus), s->gpus, s->gpus_count, &why);
    const char *unmovable = snapshots_why_unmovable(t->config.snapshots, &s->revision);
    if (fit == PARKED_MOVES && unmovable[0] != '\0') {
        fit = PARKED_ELSEWHERE;
        (void)snprintf(why.text, sizeof why.text, "%s", unmovable);
    }
    (void)snprintf(i->gpus_made, sizeof i->gpus_made, "%s", fit == PARKED_MOVES ? made : "");
    (void)snprintf(i->origin_why, sizeof i->origin_why, "%.*s", (int)sizeof i->origin_why - 1,
                   why.text);
    if (fit == PARKED_STALE) {
        snapshots_stale(t->config.snapshots, &s->revision, i->origin_why);
    }
    return fit == PARKED_FITS || fit == PARKED_MOVES;
}

bool instance_gpus_move(const struct agent_instance *i)
{
    return !i->own && i->gpus_made[0] != '\0';
}

static void on_late(uv_timer_t *timer)
{
    struct agent_instance *i = timer->data;
    char text[SNAPSHOT_TEXT_BYTES];
    (void)snprintf(text, sizeof text,
                   "its GPU memory was not restored within %.1f s (see startup_timeout)",
                   (double)i->restore_ms / 1000);
    instance_restore_failed(i, text);
}

bool instance_gpus_wait(struct agent_instance *i)
{
    const struct runner_frame warm = {.type = RUNNER_WARM, .id = 1};
    bool queued;
    if (i->meta.gpus_count == 0) {
        return false;
    }
    i->gpus_waiting = true;
    instance_restore_watch(i, on_late);
    if (!status_is_ok(runner_channel_send(&i->channel, &warm, &queued))) {
        instance_restore_failed(i, "cannot notify its runner");
    }
    return true;
}

/* ---- skep-gpu ---- */

static void on_closed(uv_handle_t *handle)
{
    struct gpu_resume *r = handle->data;
    (void)close(r->said_fd);
    mem_free(r);
}

static void on_resumed(uv_process_t *process, int64_t exit_status, int signal)
{
    struct gpu_resume *r = process->data;
    struct agent_instance *i = r->instance;
    char said[SNAPSHOT_TEXT_BYTES / 2];
    char why[SNAPSHOT_TEXT_BYTES];
    ssize_t n = pread(r->said_fd, said, sizeof said - 1, 0);
    said[n > 0 ? n : 0] = '\0';
    said[strcspn(said, "\n")] = '\0';
    uv_close((uv_handle_t *)process, on_closed);
    if (i == nullptr) {
        return;
    }
    i->gpus_resume = nullptr;
    if (exit_status == 0 && signal == 0) {
        instance_take_up(i);
        return;
    }
    (void)snprintf(why, sizeof why, "its GPU memory cannot be restored: %s",
                   said[0] != '\0' ? said : "skep-gpu was killed");
    if (instance_gpus_move(i) && !i->stop_asked) { /* This text is the driver's, so it may stay. */
        snapshots_move_failed(i->table->config.snapshots, &i->start.revision, why);
    }
    instance_restore_failed(i, why);
}

static struct status resume_start(struct agent_instance *i, char *const *args, struct errmsg *msg)
{
    struct gpu_resume *r = mem_zalloc(1, sizeof *r);
    if (r == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    r->said_fd = memfd_create("skep-said", MFD_CLOEXEC);
    if (r->said_fd < 0) {
        mem_free(r);
        return status_fail(msg, status_from_errno(errno), "create a memory file: %s",
                           strerror(errno));
    }
    uv_stdio_container_t stdio[] = {
        {.flags = UV_IGNORE},
        {.flags = UV_INHERIT_FD, .data.fd = r->said_fd},
        {.flags = UV_INHERIT_FD, .data.fd = STDERR_FILENO},
    };
    char *env[] = {nullptr};
    const uv_process_options_t options = {
        .exit_cb = on_resumed,
        .file = args[0],
        .args = (char **)(uintptr_t)args,
        .env = env,
        .stdio = stdio,
        .stdio_count = countof(stdio),
    };
    r->process.data = r;
    int rc = uv_spawn(i->table->config.loop, &r->process, &options);
    if (rc != 0) {
        uv_close((uv_handle_t *)&r->process, on_closed);
        return status_fail(msg, STATUS_IO, "start %s: %s", args[0], uv_strerror(rc));
    }
    r->instance = i;
    i->gpus_resume = r;
    return status_ok();
}

void instance_gpus_warm(struct agent_instance *i)
{
    i->gpus_warm = i->gpus_waiting;
    instance_gpus_resume(i);
}

void instance_gpus_resume(struct agent_instance *i)
{
    const struct instance_table_config *c = &i->table->config;
    struct text gpus[GPUS_MAX];
    char library[PATH_MAX];
    char pid[16];
    char from[GPU_TEXT_BYTES];
    char pairs[PARKED_GPUS_MAX][PAIR_BYTES];
    char *args[ARGS_MAX] = {(char *)(uintptr_t)c->gpu_program, "resume", library, pid};
    struct errmsg msg = {};
    if (!i->gpus_warm || i->runner_pid == 0) {
        return;
    }
    i->gpus_waiting = i->gpus_warm = false;
    for (size_t k = 0; k < i->meta.gpus_count; k++) {
        gpus[k].text = i->meta.gpus[k];
        parked_gpu(i->gpus_made, k, from);
        if (from[0] != '\0' && k < PARKED_GPUS_MAX) {
            (void)snprintf(pairs[k], sizeof pairs[k], "%s=%s", from, gpus[k].text);
            args[4 + k] = pairs[k];
        }
    }
    agent_gpus_libcuda(c->gpus, gpus, i->meta.gpus_count, library, sizeof library);
    (void)snprintf(pid, sizeof pid, "%d", i->runner_pid);
    if (!status_is_ok(resume_start(i, args, &msg))) {
        instance_restore_failed(i, msg.text);
    }
}

void instance_gpus_forget(struct agent_instance *i)
{
    if (i->gpus_resume != nullptr) {
        i->gpus_resume->instance = nullptr;
        (void)uv_process_kill(&i->gpus_resume->process, SIGKILL);
        i->gpus_resume = nullptr;
    }
    i->gpus_waiting = i->gpus_warm = false;
}
