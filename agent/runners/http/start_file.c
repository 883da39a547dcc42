#include "agent/runners/http/start_file.h"

#include "common/file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define VARIABLE "SKEP_START_FILE"
#define PATH_DEFAULT "/tmp/.skep-start"
#define WITH_HOOK "parked with a hook"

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

bool start_file_has_hook(void)
{
    char text[sizeof WITH_HOOK];
    return file_read_text(AT_FDCWD, path_get(), 0, text, sizeof text) &&
           strcmp(text, WITH_HOOK) == 0;
}

struct status start_file_restored(struct errmsg *msg)
{
    return truncate(path_get(), 0) == 0
               ? status_ok()
               : status_fail(msg, STATUS_IO, "empty %.128s: %s", path_get(), strerror(errno));
}
