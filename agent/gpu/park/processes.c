#include "agent/gpu/park/processes.h"

#include "common/file.h"

#include <fcntl.h>
#include <glob.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    PATH_BYTES = 64,
    NAME_BYTES = 32,
    /* A PID has at most 7 digits and a space, so a full buffer has too many of them. */
    CHILDREN_BYTES = 8 * (PROCESSES_MAX + 1),
    STATUS_BYTES = 4096,
    MAPPING_BYTES = PATH_MAX + 128,
};

/* Finds a file of each thread. The caller calls globfree. */
static void thread_files_find(int pid, const char *name, glob_t *out)
{
    char pattern[PATH_BYTES];
    (void)snprintf(pattern, sizeof pattern, "/proc/%d/task/*/%s", pid, name);
    *out = (glob_t){};
    (void)glob(pattern, GLOB_NOSORT, nullptr, out);
}

static struct status add(struct processes *all, int pid, struct errmsg *msg)
{
    for (size_t i = 0; i < all->count; i++) {
        if (all->pids[i] == pid) {
            return status_ok();
        }
    }
    if (all->count == PROCESSES_MAX) {
        return status_fail(msg, STATUS_UNSUPPORTED, "more than %d processes", PROCESSES_MAX);
    }
    all->pids[all->count++] = pid;
    return status_ok();
}

static struct status add_listed(struct processes *all, const char *path, struct errmsg *msg)
{
    char text[CHILDREN_BYTES];
    if (!file_read_text(AT_FDCWD, path, 0, text, sizeof text)) {
        return status_ok(); /* The thread has no children, or has exited. */
    }
    const char *at = text;
    char *end = nullptr;
    for (long pid = strtol(at, &end, 10); end != at; pid = strtol(at, &end, 10)) {
        TRY(add(all, (int)pid, msg));
        at = end;
    }
    return status_ok();
}

static struct status add_children(struct processes *all, int parent, struct errmsg *msg)
{
    glob_t lists;
    struct status s = status_ok();
    thread_files_find(parent, "children", &lists);
    for (size_t i = 0; i < lists.gl_pathc && status_is_ok(s); i++) {
        s = add_listed(all, lists.gl_pathv[i], msg);
    }
    globfree(&lists);
    return s;
}

/* The children of a process that exits meanwhile move up. So each round reads the lists from the
 * youngest process to the oldest, and a round that finds no new process has seen all. */
struct status processes_list(int first_pid, struct processes *out, struct errmsg *msg)
{
    struct processes all = {.pids = {first_pid}, .count = 1};
    size_t known = 0;
    while (known < all.count) {
        known = all.count;
        for (size_t i = known; i > 0; i--) {
            TRY(add_children(&all, all.pids[i - 1], msg));
        }
    }
    *out = all;
    return status_ok();
}

static bool status_file_read(int pid, char text[STATUS_BYTES])
{
    char path[PATH_BYTES];
    (void)snprintf(path, sizeof path, "/proc/%d/status", pid);
    return file_read_text(AT_FDCWD, path, 0, text, STATUS_BYTES);
}

/* 0: the process has no parent, or has exited. The kernel escapes newlines in the process's name,
 * so the name cannot imitate the line. */
static int parent_of(int pid)
{
    static const char key[] = "\nPPid:\t";
    char text[STATUS_BYTES];
    if (!status_file_read(pid, text)) {
        return 0;
    }
    const char *line = strstr(text, key);
    return line != nullptr ? (int)strtol(line + strlen(key), nullptr, 10) : 0;
}

bool process_descends_from(int pid, int first_pid)
{
    for (int depth = 0; depth < PROCESSES_MAX && pid != 0; depth++) {
        if (pid == first_pid) {
            return true;
        }
        pid = parent_of(pid);
    }
    return false;
}

/* Such as "cuda00001400006". */
static bool is_cuda_thread_name(const char *name)
{
    enum { DIGITS = 11 };
    const size_t prefix = strlen("cuda");
    return strncmp(name, "cuda", prefix) == 0 &&
           strspn(name + prefix, "0123456789abcdef") == DIGITS;
}

bool process_has_cuda_thread(int pid)
{
    glob_t names;
    bool found = false;
    thread_files_find(pid, "comm", &names);
    for (size_t i = 0; i < names.gl_pathc && !found; i++) {
        char name[NAME_BYTES];
        found = file_read_text(AT_FDCWD, names.gl_pathv[i], 0, name, sizeof name) &&
                is_cuda_thread_name(name);
    }
    globfree(&names);
    return found;
}

/* A name such as libcuda.so.1 has no version. */
static bool libcuda_version_read(const char *line, char out[static LIBCUDA_VERSION_BYTES])
{
    const char *name = strrchr(line, '/');
    return name != nullptr && sscanf(name, "/libcuda.so.%23[0-9.]", out) == 1 &&
           strchr(out, '.') != nullptr;
}

bool process_libcuda_find(int pid, const char *other_than, char out[static LIBCUDA_VERSION_BYTES])
{
    char path[PATH_BYTES], line[MAPPING_BYTES];
    (void)snprintf(path, sizeof path, "/proc/%d/maps", pid);
    FILE *maps = fopen(path, "re");
    if (maps == nullptr) {
        return false;
    }
    bool found = false;
    while (!found && fgets(line, sizeof line, maps) != nullptr) {
        found = libcuda_version_read(line, out) && strcmp(out, other_than) != 0;
    }
    (void)fclose(maps);
    return found;
}

struct status process_blame(int pid, struct status s, struct errmsg *msg)
{
    static const char name_key[] = "Name:\t";
    char text[STATUS_BYTES];
    if (!status_file_read(pid, text)) {
        return status_prefix(msg, s, "a process that has exited");
    }
    char *pids = strstr(text, "\nNSpid:\t");
    if (pids == nullptr || strncmp(text, name_key, strlen(name_key)) != 0) {
        return s;
    }
    pids++;
    pids[strcspn(pids, "\n")] = '\0';
    const char *innermost = strrchr(pids, '\t') + 1;
    const char *name = text + strlen(name_key);
    return status_prefix(msg, s, "process %s (%.*s)", innermost, (int)strcspn(name, "\n"), name);
}
