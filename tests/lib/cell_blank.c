#include "tests/lib/cell_blank.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { COVERS = 2 };

static bool is_wanted(const char *program, const struct cell_spec *spec)
{
    const char *text = getenv("CELL_BLANK");
    const char *name = strrchr(program, '/');
    return text != NULL && strcmp(text, "1") == 0 && geteuid() == 0 && name != NULL &&
           strcmp(name, "/skep-cell") == 0 && spec->devices_count == 0 &&
           (spec->root[0] == '\0' || access(spec->root, F_OK) == 0);
}

struct status cell_blank_or_start(const char *program, const struct cell_order *order,
                                  const struct cell_spec *spec, struct cell_process *process,
                                  struct cell_client *client, struct errmsg *msg)
{
    if (!is_wanted(program, spec) || spec->layers_count > 0) { /* as the agent decides */
        return cell_start(program, order, STDERR_FILENO, process, client, msg);
    }
    char name[] = "/none";
    char *args[] = {name, NULL};
    struct cell_spec blank = {.args = args,
                              .args_count = 1,
                              .memory_bytes = 32 << 20,
                              .cpu_millis = 100,
                              .pids_max = 1,
                              .tmp_bytes = 1 << 20,
                              .uid = spec->uid,
                              .walls_not_needed = spec->walls_not_needed,
                              .mounts_count = spec->mounts_count};
    memcpy(blank.instance, spec->instance, sizeof blank.instance);
    memcpy(blank.root, spec->root, sizeof blank.root);
    memcpy(blank.cgroup, spec->cgroup, sizeof blank.cgroup);
    memcpy(blank.netns, spec->netns, sizeof blank.netns);
    blank.mounts = calloc(spec->mounts_count + 1, sizeof *blank.mounts);
    if (blank.mounts == NULL) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    for (size_t i = 0; i < spec->mounts_count; i++) {
        struct stat st;
        blank.mounts[i] = spec->mounts[i];
        if (i < COVERS) {
            bool is_file = stat(spec->mounts[i].source, &st) == 0 && !S_ISDIR(st.st_mode);
            (void)snprintf(blank.mounts[i].source, sizeof blank.mounts[i].source, "%s",
                           is_file ? "/etc/passwd" : "/usr/share");
        }
    }
    struct status s = cell_start_blank(program, &blank, STDERR_FILENO, process, client, msg);
    free(blank.mounts);
    return status_is_ok(s) ? cell_become(client, order, msg) : s;
}
