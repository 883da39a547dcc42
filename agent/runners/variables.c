#include "agent/runners/variables.h"

#include "common/runner/runner_variables.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static bool all_set(FILE *file)
{
    char *entry = NULL;
    size_t capacity = 0;
    bool good = true;
    while (good && getdelim(&entry, &capacity, '\0', file) > 0) {
        char *equals = strchr(entry, '=');
        if (equals != NULL) {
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
    if (path == NULL) {
        return status_ok();
    }
    FILE *file = fopen(path, "re");
    const bool good = file != NULL && all_set(file);
    const int error = errno;
    if (file != NULL) {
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
    return snapshot != NULL && strcmp(snapshot, "memory") == 0 ? status_ok() : variables_load(msg);
}
