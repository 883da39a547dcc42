#include "agent/runners/variables.h"

#include "common/runner/runner_variables.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { ENTROPY_BYTES = 48, INSTANCE_BYTES_MAX = 1024 };

static bool all_set(FILE *file)
{
    char *entry = nullptr;
    size_t capacity = 0;
    bool good = true;
    while (good && getdelim(&entry, &capacity, '\0', file) > 0) {
        char *equals = strchr(entry, '=');
        if (equals != nullptr) {
            *equals = '\0';
            good = setenv(entry, equals + 1, 1) == 0;
        }
    }
    free(entry);
    return good && feof(file) != 0;
}

struct status variables_load(struct errmsg *msg)
{
    const char *path = getenv(RUNNER_VARIABLES_VARIABLE);
    if (path == nullptr) {
        return status_ok();
    }
    FILE *file = fopen(path, "re");
    const bool good = file != nullptr && all_set(file);
    const int error = errno;
    if (file != nullptr) {
        (void)fclose(file);
    }
    if (!good) {
        return status_fail(msg, error == ENOMEM ? STATUS_NOMEM : STATUS_IO,
                           "set the variables of secrets: %s", strerror(error));
    }
    (void)unsetenv(RUNNER_VARIABLES_VARIABLE);
    return status_ok();
}

struct status variables_load_at_start(struct errmsg *msg)
{
    const char *snapshot = getenv("SKEP_SNAPSHOT");
    return snapshot != nullptr && strcmp(snapshot, "memory") == 0 ? status_ok()
                                                                  : variables_load(msg);
}

static void gpus_rename(const char *gpus)
{
    const char *before = getenv("SKEP_GPUS");
    const char *visible = getenv("NVIDIA_VISIBLE_DEVICES");
    if (before != nullptr && visible != nullptr && strcmp(before, visible) == 0) {
        (void)setenv("NVIDIA_VISIBLE_DEVICES", gpus, 1);
    }
    (void)setenv("SKEP_GPUS", gpus, 1);
}

void variables_rename(struct bytes restored)
{
    char text[INSTANCE_BYTES_MAX];
    if (restored.size <= ENTROPY_BYTES || restored.size - ENTROPY_BYTES >= sizeof text) {
        return;
    }
    const size_t size = restored.size - ENTROPY_BYTES;
    memcpy(text, restored.data + ENTROPY_BYTES, size);
    text[size] = '\0';
    const size_t node_at = strlen(text) + 1;
    if (node_at <= size) {
        (void)setenv("SKEP_NODE", text + node_at, 1);
    }
    char *gpus = strchr(text, ' ');
    if (gpus != nullptr) {
        *gpus = '\0';
        gpus_rename(gpus + 1);
    }
    (void)setenv("SKEP_INSTANCE", text, 1);
}
