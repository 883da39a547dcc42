#include "agent/runners/exec/output_mask.h"

#include "common/cleanup.h"
#include "common/file.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

static struct status value_add(struct logmask *m, struct bytes value)
{
    return value.size <= LOGMASK_VALUE_BYTES_MAX ? logmask_add(m, value) : status_ok();
}

static struct status file_add(struct logmask *m, const char *path)
{
    uint8_t value[LOGMASK_VALUE_BYTES_MAX + 1];
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) {
        return status_ok();
    }
    const ssize_t size = file_read(fd, value, sizeof value);
    return size > 0 ? value_add(m, bytes_of(value, (size_t)size)) : status_ok();
}

static struct status variable_add(struct logmask *m, const char *name)
{
    const char *value = getenv(name);
    return value != nullptr ? value_add(m, bytes_of(value, strlen(value))) : status_ok();
}

struct status output_mask_fill(struct logmask *m, struct exec_words places)
{
    for (size_t i = 0; i < places.count; i++) {
        const char *place = places.items[i];
        TRY(place[0] == '/' ? file_add(m, place) : variable_add(m, place));
    }
    return status_ok();
}
