#include "common/service_ready.h"

#include "common/cleanup.h"
#include "common/log.h"

#include <errno.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>

/* Returns an errno, or 0. A leading @ names an abstract socket. */
static int notify(const char *path, const char *text)
{
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    size_t size = strlen(path);
    if ((path[0] != '/' && path[0] != '@') || size >= sizeof to.sun_path) {
        return EINVAL;
    }
    memcpy(to.sun_path, path, size);
    if (path[0] == '@') {
        to.sun_path[0] = '\0';
    }
    AUTO_CLOSE int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    socklen_t to_size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + size);
    return fd < 0 || sendto(fd, text, strlen(text), 0, (struct sockaddr *)&to, to_size) < 0 ? errno
                                                                                            : 0;
}

void service_ready(void)
{
    const char *path = getenv("NOTIFY_SOCKET");
    int error = path == NULL || path[0] == '\0' ? 0 : notify(path, "READY=1");
    if (error != 0) {
        LOG_WARN("cannot report readiness to the service manager", LOG_STR("socket", path),
                 LOG_STR("why", strerror(error)));
    }
}
