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
    return text != nullptr && strcmp(text, "1") == 0 && geteuid() == 0 && name != nullptr &&
           strcmp(name, "/skep-cell") == 0 && spec->devices_count == 0 &&
           (spec->root[0] == '\0' || access(spec->root, F_OK) == 0);
}

/* As the agent decides. */
static bool can_be_blank(const struct cell_spec *spec)
{
    bool can = spec->gpu == 0 && (spec->writable_root == 0 || spec->workstation == 0) &&
               spec->layers_count == 0 && spec->root_layers_count == 0 &&
               spec->root_disk[0] == '\0' && (spec->writable_root == 0 || spec->restore == 0);
    for (size_t i = 0; i < spec->mounts_count; i++) {
        can = can && spec->mounts[i].volume == 0;
    }
    return can;
}

struct status cell_blank_or_start(const char *program, const struct cell_order *order,
                                  const struct cell_spec *spec, struct cell_process *process,
                                  struct cell_client *client, struct errmsg *msg)
{
    if (!is_wanted(program, spec) || !can_be_blank(spec)) {
        return cell_start(program, order, STDERR_FILENO, process, client, msg);
    }
    char name[] = "/none";
    char *args[] = {name, nullptr};
    struct cell_spec blank = {.args = args,
                              .args_count = 1,
                              .memory_bytes = 32 << 20,
                              .cpu_millis = 100,
                              .pids_max = 1,
                              .tmp_bytes = 1 << 20,
                              .uid = spec->uid,
                              .writable_root = spec->writable_root,
                              .id_ranges_first = spec->id_ranges_first,
                              .id_ranges_count = spec->id_ranges_count,
                              .walls_not_needed = spec->walls_not_needed,
                              .mounts_count = spec->mounts_count};
    memcpy(blank.instance, spec->instance, sizeof blank.instance);
    memcpy(blank.root, spec->root, sizeof blank.root);
    memcpy(blank.cgroup, spec->cgroup, sizeof blank.cgroup);
    memcpy(blank.netns, spec->netns, sizeof blank.netns);
    blank.mounts = calloc(spec->mounts_count + 1, sizeof *blank.mounts);
    if (blank.mounts == nullptr) {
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
    if (spec->writable_root != 0 && blank.mounts_count <= COVERS) {
        blank.mounts_count = 0; /* Such a root gets its mounts late. */
    }
    struct status s = cell_start_blank(program, &blank, STDERR_FILENO, process, client, msg);
    free(blank.mounts);
    return status_is_ok(s) ? cell_become(client, order, msg) : s;
}
