#include "cli/dev/run_preview.h"

#include "cli/common/cli.h"
#include "common/child_spawn.h"
#include "common/manifest/web.h"

#include <inttypes.h>
#include <signal.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum { ROUTE_ARGS = 3 };

static struct status route_write(const struct function_spec *spec, struct buffer *out)
{
    size_t count;
    const struct text *paths = spec_web_paths(spec, &count);
    TRY(buffer_printf(out, "--function=%s%c--idle-ms=%" PRIu64 "%c--paths=", spec->name, '\0',
                      spec_web_idle_ms(spec), '\0'));
    for (size_t i = 0; i < count; i++) {
        TRY(buffer_printf(out, "%s%c", paths[i].text, i + 1 < count ? ',' : '\0'));
    }
    return status_ok();
}

static struct status start(struct run_preview *p, const struct run_cluster *cluster,
                           const char *port, struct errmsg *msg)
{
    char program[CONFIG_PATH_BYTES_MAX + 1], contexts[CONFIG_PATH_BYTES_MAX + 1];
    (void)snprintf(program, sizeof program, "%s/skep-web", cluster->dev.bin);
    run_cluster_path(cluster, "contexts.yaml", contexts);
    const char *argv[6 + ROUTE_ARGS + 1] = {program,  "preview", "--contexts",
                                            contexts, "--port",  port};
    const char *at = (const char *)p->route.data;
    for (size_t i = 0; i < ROUTE_ARGS; i++, at += strlen(at) + 1) {
        argv[6 + i] = at;
    }
    const struct child_options files = {.fds = {-1, STDOUT_FILENO, STDERR_FILENO}, .count = 3};
    return status_prefix(msg, child_spawn(program, argv, &files, &p->pid, msg),
                         "--port needs skep-web, from the package skep-scheduler");
}

struct status run_preview_serve(struct run_preview *p, const struct run_cluster *cluster,
                                const struct function_spec *spec, const char *port,
                                struct errmsg *msg)
{
    struct buffer route = {};
    const struct status s = route_write(spec, &route);
    if (!status_is_ok(s) || (p->pid != 0 && bytes_equal(bytes_of(route.data, route.size),
                                                        bytes_of(p->route.data, p->route.size)))) {
        buffer_close(&route);
        return status_is_ok(s) ? s : status_fail(msg, s.code, "out of memory");
    }
    run_preview_close(p);
    p->route = route;
    return start(p, cluster, port, msg);
}

bool run_preview_has_ended(struct run_preview *p, int *code)
{
    int outcome = 0;
    if (p->pid == 0 || waitpid(p->pid, &outcome, WNOHANG) != p->pid) {
        return false;
    }
    p->pid = 0;
    *code = WIFEXITED(outcome) ? WEXITSTATUS(outcome) : CLI_FAILED;
    return true;
}

void run_preview_close(struct run_preview *p)
{
    if (p->pid != 0) {
        (void)kill(p->pid, SIGKILL);
        (void)run_cluster_wait(p->pid);
        p->pid = 0;
    }
    buffer_close(&p->route);
}
