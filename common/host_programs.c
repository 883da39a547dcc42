#include "common/host_programs.h"

#include "common/child_spawn.h"

#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define PYTHON "/usr/bin/python3"
enum { MINOR_MIN = 10, MINOR_MAX = 30 };

/* Distributions make python3 a link to python3.N. Any other file is taken to be new enough. */
static bool default_suffices(void)
{
    char path[PATH_MAX];
    if (realpath(PYTHON, path) == nullptr) {
        return false;
    }
    const char *name = strstr(strrchr(path, '/'), "python3.");
    return name == nullptr || strtoul(name + strlen("python3."), nullptr, 10) >= MINOR_MIN;
}

const char *host_python(char out[HOST_PYTHON_BYTES])
{
    for (int minor = default_suffices() ? 0 : MINOR_MAX; minor >= MINOR_MIN; minor--) {
        (void)snprintf(out, HOST_PYTHON_BYTES, PYTHON ".%d", minor);
        if (access(out, X_OK) == 0) {
            return out;
        }
    }
    return PYTHON;
}

void host_python_version(char *out, size_t size)
{
    char own[HOST_PYTHON_BYTES], path[PATH_MAX];
    const char *name = realpath(host_python(own), path) != nullptr
                           ? strstr(strrchr(path, '/'), "python3.")
                           : nullptr;
    (void)snprintf(out, size, "%s", name != nullptr ? name + strlen("python") : "");
}

bool host_own_prefix(char out[PATH_MAX])
{
    char program[PATH_MAX] = "";
    if (readlink("/proc/self/exe", program, sizeof program - 1) <= 0) {
        return false;
    }
    (void)snprintf(out, PATH_MAX, "%s", dirname(dirname(program)));
    return true;
}

const char *host_mkfs_erofs(char out[PATH_MAX])
{
    char prefix[PATH_MAX];
    return host_own_prefix(prefix) &&
                   snprintf(out, PATH_MAX, "%s/lib/skep/mkfs.erofs", prefix) < PATH_MAX &&
                   access(out, X_OK) == 0
               ? out
               : "mkfs.erofs";
}

const char *host_mkfs_erofs_block_option(const char *program)
{
    static const char option[] = "-b4096";
    const char *const argv[] = {program, option, "--help", nullptr};
    const struct child_options silent = {.fds = {-1, -1, -1}, .count = 3};
    pid_t pid;
    if (!status_is_ok(child_spawn(program, argv, &silent, &pid, nullptr))) {
        return nullptr;
    }
    return child_wait(pid) == 0 ? option : nullptr;
}
