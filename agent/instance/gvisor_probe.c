#include "agent/instance/gvisor_probe.h"

#include "common/check.h"
#include "common/function/package.h"
#include "common/log.h"
#include "common/mem.h"
#include "proto/node_checks.h"

#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { ANSWER_BYTES_MAX = 512 };

struct gvisor {
    uv_loop_t *loop;
    const struct agent_config *config;
    const char *program, *runners;
    struct stat probed; /* runsc as it was; zeros: it was not there */
    char platform[GVISOR_PLATFORM_BYTES];
    char sandbox[GVISOR_SANDBOX_BYTES];
    char why[GVISOR_WHY_BYTES];
    char folder[PATH_MAX];
    char answer[ANSWER_BYTES_MAX + 1];
    size_t answer_size;
    uv_process_t process;
    uv_pipe_t pipe;
    uv_timer_t deadline;
    unsigned handles; /* that are open or closing */
    bool ended, heard;
    bool closing;
    void (*closed)(void *data);
    void *closed_data;
};

const char *gvisor_platform(const struct gvisor *g)
{
    return g->platform;
}

const char *gvisor_sandbox(const struct gvisor *g)
{
    return g->sandbox;
}

const char *gvisor_why(const struct gvisor *g)
{
    return g->why;
}

static void maybe_closed(struct gvisor *g)
{
    if (!g->closing || g->handles > 0) {
        return;
    }
    void (*closed)(void *data) = g->closed;
    void *data = g->closed_data;
    mem_free(g);
    closed(data);
}

static void on_handle_closed(uv_handle_t *handle)
{
    struct gvisor *g = handle->data;
    g->handles--;
    maybe_closed(g);
}

static void why_set(struct gvisor *g, const char *text)
{
    (void)snprintf(g->why, sizeof g->why, "%s", text);
}

/* "ok PLATFORM VERSION" or "no REASON", and a newline. */
static void answer_take(struct gvisor *g)
{
    g->answer[g->answer_size] = '\0';
    g->answer[strcspn(g->answer, "\n")] = '\0';
    size_t size = strcspn(g->answer + 3, " ");
    if (size > 0 && size < sizeof g->platform && strncmp(g->answer, "ok ", 3) == 0) {
        memcpy(g->platform, g->answer + 3, size);
        g->platform[size] = '\0';
        (void)snprintf(g->sandbox, sizeof g->sandbox, "gVisor %s, runsc%s", g->platform,
                       g->answer + 3 + size);
        why_set(g, "");
        LOG_INFO("gVisor is available", LOG_STR("platform", g->platform));
        return;
    }
    g->platform[0] = '\0';
    g->sandbox[0] = '\0';
    const char *why = strncmp(g->answer, "no ", 3) == 0 ? g->answer + 3 : "the probe was killed";
    if (strncmp(g->why, why, sizeof g->why - 1) != 0) {
        why_set(g, why);
        LOG_WARN("gVisor is unavailable", LOG_STR("why", g->why));
    }
}

/* Both the end of the process and that of its output have been seen. */
static void maybe_answered(struct gvisor *g)
{
    if (!g->ended || !g->heard) {
        return;
    }
    (void)uv_timer_stop(&g->deadline);
    if (!g->closing) {
        answer_take(g);
        uv_close((uv_handle_t *)&g->deadline, on_handle_closed);
    }
    struct errmsg msg = {};
    if (!status_is_ok(package_remove(g->folder, &msg))) {
        LOG_WARN("cannot remove a probe's directory", LOG_STR("why", msg.text));
    }
}

static void on_exit_seen(uv_process_t *process, int64_t, int)
{
    struct gvisor *g = process->data;
    g->ended = true;
    uv_close((uv_handle_t *)process, on_handle_closed);
    maybe_answered(g);
}

static void on_room(uv_handle_t *handle, size_t, uv_buf_t *out)
{
    struct gvisor *g = handle->data;
    *out = uv_buf_init(g->answer + g->answer_size, (unsigned)(ANSWER_BYTES_MAX - g->answer_size));
}

static void on_heard(uv_stream_t *stream, ssize_t size, const uv_buf_t *)
{
    struct gvisor *g = stream->data;
    if (size >= 0) {
        g->answer_size += (size_t)size;
        return;
    }
    g->heard = true;
    uv_close((uv_handle_t *)stream, on_handle_closed);
    maybe_answered(g);
}

static void on_deadline(uv_timer_t *timer)
{
    struct gvisor *g = timer->data;
    (void)uv_process_kill(&g->process, SIGKILL); /* The sandbox ends with it. */
}

/* Absolute, since the program works in another folder. */
static bool folder_set(struct gvisor *g, const char *data)
{
    char full[PATH_MAX];
    struct errmsg msg = {};
    if (realpath(data, full) == nullptr ||
        (size_t)snprintf(g->folder, sizeof g->folder, "%s/gvisor-probe", full) >=
            sizeof g->folder) {
        why_set(g, "the data directory's path cannot be used");
        return false;
    }
    if (!status_is_ok(package_remove(g->folder, &msg))) { /* What a killed probe left. */
        why_set(g, msg.text);
        return false;
    }
    return true;
}

static void spawn(struct gvisor *g)
{
    const struct agent_config *config = g->config;
    char *args[] = {(char *)(uintptr_t)g->program,
                    "probe",
                    g->folder,
                    config->gvisor_program,
                    (char *)(uintptr_t)gvisor_choice_name(config->gvisor_platform),
                    (char *)(uintptr_t)g->runners,
                    config->cells_root, /* NULL: it ends the list */
                    nullptr};
    char *env[] = {nullptr};
    uv_stdio_container_t stdio[] = {
        {.flags = UV_IGNORE},
        {.flags = UV_CREATE_PIPE | UV_WRITABLE_PIPE, .data.stream = (uv_stream_t *)&g->pipe},
        {.flags = UV_INHERIT_FD, .data.fd = STDERR_FILENO},
    };
    const uv_process_options_t options = {.exit_cb = on_exit_seen,
                                          .file = g->program,
                                          .args = args,
                                          .env = env,
                                          .stdio = stdio,
                                          .stdio_count = 3};
    CHECK(uv_pipe_init(g->loop, &g->pipe, 0) == 0);
    CHECK(uv_timer_init(g->loop, &g->deadline) == 0);
    g->pipe.data = g;
    g->deadline.data = g;
    g->process.data = g;
    g->handles = 3;
    int rc = uv_spawn(g->loop, &g->process, &options);
    if (rc != 0) { /* The handle wants closing all the same. */
        why_set(g, uv_strerror(rc));
        g->ended = true;
        g->heard = true;
        uv_close((uv_handle_t *)&g->process, on_handle_closed);
        uv_close((uv_handle_t *)&g->pipe, on_handle_closed);
        uv_close((uv_handle_t *)&g->deadline, on_handle_closed);
        return;
    }
    CHECK(uv_read_start((uv_stream_t *)&g->pipe, on_room, on_heard) == 0);
    (void)uv_timer_start(&g->deadline, on_deadline, GVISOR_PROBE_MS_MAX, 0);
}

/* A retry keeps the reason of the last failure until it has its own result. */
static void probe(struct gvisor *g, bool is_retry)
{
    if (g->config->gvisor_enabled == GVISOR_ENABLED_OFF) {
        why_set(g, "off in the agent's configuration");
    } else if (g->program == nullptr) {
        why_set(g, "skep-gvisor is not installed");
    } else if (access(g->config->gvisor_program, X_OK) != 0) {
        (void)snprintf(g->why, sizeof g->why, "%.180s: %s", g->config->gvisor_program,
                       strerror(errno));
    } else if (geteuid() != 0) {
        why_set(g, "the agent does not run as root");
    } else if (folder_set(g, g->config->data)) {
        if (g->platform[0] == '\0' && !is_retry) {
            why_set(g, NODE_CHECKS_GVISOR_PENDING);
        }
        g->answer_size = 0;
        g->ended = false;
        g->heard = false;
        spawn(g);
    }
}

/* Zeros when it is not there. */
static struct stat runsc_now(const struct gvisor *g)
{
    struct stat now;
    return stat(g->config->gvisor_program, &now) == 0 ? now : (struct stat){.st_size = 0};
}

void gvisor_look(struct gvisor *g)
{
    const struct stat now = runsc_now(g);
    bool same = now.st_ino == g->probed.st_ino && now.st_size == g->probed.st_size &&
                now.st_mtim.tv_sec == g->probed.st_mtim.tv_sec &&
                now.st_mtim.tv_nsec == g->probed.st_mtim.tv_nsec;
    /* One that is gone is being replaced, or its instances say so. */
    if (!same && now.st_ino != 0 && g->handles == 0) {
        g->probed = now;
        probe(g, false);
    }
}

void gvisor_retry(struct gvisor *g)
{
    if (g->platform[0] == '\0' && g->handles == 0) {
        g->probed = runsc_now(g);
        probe(g, true);
    }
}

struct status gvisor_open(struct gvisor **out, uv_loop_t *loop, const struct agent_config *config,
                          const char *program, const char *runners)
{
    struct gvisor *g = mem_zalloc(1, sizeof *g);
    if (g == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    g->loop = loop;
    g->config = config;
    g->program = program;
    g->runners = runners;
    g->ended = true;
    g->heard = true;
    g->probed = runsc_now(g);
    probe(g, false);
    *out = g;
    return status_ok();
}

void gvisor_close(struct gvisor *g, void (*closed)(void *data), void *data)
{
    g->closing = true;
    g->closed = closed;
    g->closed_data = data;
    if (!g->ended || !g->heard) { /* The ends of both are still to come. */
        uv_close((uv_handle_t *)&g->deadline, on_handle_closed);
        if (!g->ended) {
            (void)uv_process_kill(&g->process, SIGKILL);
        }
        return;
    }
    maybe_closed(g);
}
