#include "agent/cell/common/secret_links.h"

#include "agent/cell/common/fd_packet.h"
#include "common/file.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#define NOWHERE "/proc/no-secrets-in-a-snapshot" /* Nobody can create it. */

static bool time_clear(int folder_fd, const char *name)
{
    const struct timespec times[2] = {{0}, {.tv_nsec = UTIME_OMIT}};
    return utimensat(folder_fd, name, times, AT_SYMLINK_NOFOLLOW) == 0;
}

struct status secret_links_make(int folder_fd, const struct secret_set *set, int socket_fd,
                                struct errmsg *msg)
{
    struct name names[MANIFEST_SECRETS_MAX] = {};
    for (size_t i = 0; i < set->count; i++) {
        names[i] = set->entries[i].name;
        if (symlinkat(NOWHERE, folder_fd, names[i].text) != 0 ||
            !time_clear(folder_fd, names[i].text)) {
            return file_error(msg, "create the placeholder", names[i].text);
        }
    }
    if (time_clear(folder_fd, ".")) {
        errno =
            fd_packet_send(socket_fd, bytes_of(names, set->count * sizeof *names), &folder_fd, 1);
    }
    return errno == 0 ? status_ok() : file_error(msg, "watch", "the placeholders");
}

static bool is_used(int folder_fd, const char *name)
{
    struct stat st;
    return fstatat(folder_fd, name, &st, AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH) != 0 ||
           st.st_atime != 0;
}

bool secret_links_used(int socket_fd, struct name *name)
{
    struct name names[MANIFEST_SECRETS_MAX + 1] = {}; /* An empty name follows the last. */
    struct fd_packet with = {.fds_count = 0};
    const ssize_t size = fd_packet_receive(socket_fd, names, MANIFEST_SECRETS_MAX * sizeof *names,
                                           MSG_PEEK | MSG_DONTWAIT, &with);
    bool used = false;
    for (size_t i = 0;
         size > 0 && with.fds_count == 1 && !used && i <= (size_t)size / sizeof *names; i++) {
        used = is_used(with.fds[0], names[i].text);
        *name = names[i];
    }
    fd_packet_close(&with);
    return used;
}
