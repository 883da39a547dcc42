#include "agent/volume/directory_watch.h"

#include "agent/cell/common/cell.h"
#include "common/log.h"
#include "common/mem.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>

#define UNCHECKED "it has not been checked yet"

_Static_assert((int)CONFIG_DIRECTORIES_MAX <= (int)DIRECTORIES_MAX &&
                   (int)CONFIG_DIRECTORY_NAMESPACES_MAX <= (int)DIRECTORY_NAMESPACES_MAX,
               "the leader keeps all that can be configured");

struct directory {
    struct directory_watch *watch;
    const struct config_directory *config;
    struct text namespaces[CONFIG_DIRECTORY_NAMESPACES_MAX];
    char problem[96];
    uv_process_t process;
    bool checking; /* the handle is open or closing */
    uint64_t begun_ms;
};

struct directory_watch {
    uv_loop_t *loop;
    const char *program;
    struct directory_report reports[CONFIG_DIRECTORIES_MAX];
    bool changed;
    size_t handles;
    void (*closed)(void *data);
    void *closed_data;
    size_t count;
    struct directory all[];
};

static void problem_set(struct directory *d, const char *problem)
{
    if (strcmp(d->problem, problem) == 0) {
        return;
    }
    if (problem[0] != '\0') {
        LOG_WARN("a directory is unavailable", LOG_STR("path", d->config->path),
                 LOG_STR("why", problem));
    } else {
        LOG_INFO("a directory is available", LOG_STR("path", d->config->path));
    }
    (void)snprintf(d->problem, sizeof d->problem, "%s", problem);
    d->watch->changed = true;
}

static void maybe_closed(struct directory_watch *w)
{
    if (w->closed != NULL && w->handles == 0) {
        void (*closed)(void *data) = w->closed;
        void *data = w->closed_data;
        mem_free(w);
        closed(data);
    }
}

static void on_closed(uv_handle_t *handle)
{
    struct directory *d = handle->data;
    d->checking = false;
    d->watch->handles--;
    maybe_closed(d->watch);
}

static void on_checked(uv_process_t *process, int64_t error, int signal)
{
    if (signal == 0) {
        problem_set(process->data, error == 0       ? ""
                                   : error == ELOOP ? "its path contains a symbolic link"
                                                    : strerror((int)error));
    }
    uv_close((uv_handle_t *)process, on_closed);
}

static void check_begin(struct directory *d)
{
    struct directory_watch *w = d->watch;
    char *args[] = {(char *)(uintptr_t)w->program, CELL_CHECK_DIRECTORY, d->config->path, NULL};
    char *env[] = {NULL};
    const uv_process_options_t options = {
        .exit_cb = on_checked, .file = w->program, .args = args, .env = env};
    d->process.data = d;
    d->checking = true;
    d->begun_ms = uv_now(w->loop);
    w->handles++;
    if (uv_spawn(w->loop, &d->process, &options) != 0) {
        problem_set(d, "skep-cell cannot be started to check it");
        uv_close((uv_handle_t *)&d->process, on_closed);
    }
}

static bool is_running(const struct directory *d)
{
    return d->checking && !uv_is_closing((const uv_handle_t *)&d->process);
}

void directory_watch_tick(struct directory_watch *w)
{
    for (struct directory *d = w->all; d < w->all + w->count; d++) {
        const uint64_t passed_ms = uv_now(w->loop) - d->begun_ms;
        if (is_running(d) && passed_ms >= DIRECTORY_ANSWER_MS) {
            problem_set(d, "it does not answer");
        } else if (!d->checking && (d->problem[0] != '\0' || passed_ms >= DIRECTORY_CHECK_MS)) {
            check_begin(d);
        }
    }
}

bool directory_watch_changed(struct directory_watch *w)
{
    const bool changed = w->changed;
    w->changed = false;
    return changed;
}

struct directory_report *directory_watch_reports(struct directory_watch *w, size_t *count)
{
    *count = w->count;
    return w->reports;
}

struct status directory_watch_admit(const struct directory_watch *w, const struct volume_use *use,
                                    const char *space, struct errmsg *msg)
{
    for (const struct directory_report *r = w->reports; r < w->reports + w->count; r++) {
        if (strcmp(r->name, use->directory) == 0 && directory_admits(r, space, use->write)) {
            return r->problem[0] == '\0' ? status_ok()
                                         : status_fail(msg, STATUS_UNAVAILABLE, "directory %s: %s",
                                                       r->name, r->problem);
        }
    }
    return status_fail(msg, STATUS_UNAVAILABLE, "this node offers no %sdirectory %.63s to %s",
                       use->write ? "writable " : "", use->directory, space);
}

struct status directory_watch_open(struct directory_watch **out, uv_loop_t *loop,
                                   const struct agent_config *config, const char *program)
{
    struct directory_watch *w =
        mem_zalloc(1, sizeof *w + config->directories_count * sizeof w->all[0]);
    if (w == NULL) {
        return status_of(STATUS_NOMEM);
    }
    w->loop = loop;
    w->program = program;
    for (; w->count < config->directories_count; w->count++) {
        const struct config_directory *c = &config->directories[w->count];
        struct directory *d = &w->all[w->count];
        *d = (struct directory){.watch = w, .config = c, .problem = UNCHECKED};
        for (size_t i = 0; i < c->namespaces_count; i++) {
            d->namespaces[i].text = c->namespaces[i].text;
        }
        w->reports[w->count] = (struct directory_report){.name = c->name.text,
                                                         .namespaces = d->namespaces,
                                                         .namespaces_count = c->namespaces_count,
                                                         .write = c->write,
                                                         .problem = d->problem};
    }
    *out = w;
    return status_ok();
}

void directory_watch_close(struct directory_watch *w, void (*closed)(void *data), void *data)
{
    w->closed = closed;
    w->closed_data = data;
    for (struct directory *d = w->all; d < w->all + w->count; d++) {
        if (is_running(d)) {
            (void)uv_process_kill(&d->process, SIGKILL);
            uv_close((uv_handle_t *)&d->process, on_closed);
        }
    }
    maybe_closed(w);
}
