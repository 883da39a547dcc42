#include "agent/runners/http/start_file.h"

#include <errno.h>
#include <limits.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#define VARIABLE "SKEP_START_FILE"
#define PATH_DEFAULT "/tmp/.skep-start"

void start_file_offer(void)
{
    (void)setenv(VARIABLE, PATH_DEFAULT, 0);
}

static const char *path_get(void)
{
    const char *path = getenv(VARIABLE);
    return path != nullptr ? path : PATH_DEFAULT;
}

enum start_file_state start_file_state(void)
{
    struct stat file;
    if (stat(path_get(), &file) != 0) {
        return START_FILE_ABSENT;
    }
    return file.st_size == 0 ? START_FILE_STARTING : START_FILE_PARKED;
}

static bool variables_write(const char *path)
{
    static const char *const names[] = {"SKEP_INSTANCE", "SKEP_NODE", "SKEP_GPUS",
                                        "NVIDIA_VISIBLE_DEVICES"};
    FILE *file = fopen(path, "we");
    if (file == nullptr) {
        return false;
    }
    for (size_t i = 0; i < countof(names); i++) {
        const char *value = getenv(names[i]);
        if (value != nullptr) {
            (void)fprintf(file, "%s=%s%c", names[i], value, '\0');
        }
    }
    return fclose(file) == 0;
}

/* The server may read the file at any moment, so it is replaced in one step. */
struct status start_file_restored(struct errmsg *msg)
{
    char next[PATH_MAX];
    (void)snprintf(next, sizeof next, "%s.new", path_get());
    if (!variables_write(next) || rename(next, path_get()) != 0) {
        return status_fail(msg, STATUS_IO, "write %.128s: %s", path_get(), strerror(errno));
    }
    return status_ok();
}
