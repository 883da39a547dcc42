#include "agent/cell/common/id_range.h"

#include "common/cleanup.h"
#include "common/file.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/random.h>
#include <sys/stat.h>

int id_range_locks_open(void)
{
    return open(ID_RANGE_LOCKS, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
}

/* A lock on a removed file excludes nobody. */
static bool is_removed(int locks_fd)
{
    struct stat st;
    return fstat(locks_fd, &st) != 0 || st.st_nlink == 0;
}

void id_range_locks_remove(void)
{
    const struct flock all = {.l_type = F_WRLCK};
    AUTO_CLOSE int fd = open(ID_RANGE_LOCKS, O_RDWR | O_NOFOLLOW | O_CLOEXEC);
    if (fd >= 0 && fcntl(fd, F_OFD_SETLK, &all) == 0 && !is_removed(fd)) {
        (void)unlink(ID_RANGE_LOCKS);
    }
}

struct status id_range_take(int locks_fd, uint32_t first, uint32_t count, uint32_t *first_id,
                            struct errmsg *msg)
{
    uint16_t start = 0;
    (void)!getrandom(&start, sizeof start, GRND_NONBLOCK);
    for (uint32_t n = 0; n < count; n++) {
        const uint32_t id = first + (start + n) % count * CELL_IDS;
        const struct flock lock = {.l_type = F_WRLCK, .l_start = id, .l_len = CELL_IDS};
        if (fcntl(locks_fd, F_OFD_SETLK, &lock) == 0) {
            *first_id = id;
            return is_removed(locks_fd) ? status_fail(msg, STATUS_LIMIT, ID_RANGES_FULL)
                                        : status_ok();
        }
        if (errno != EAGAIN && errno != EACCES) {
            return file_error(msg, "lock", ID_RANGE_LOCKS);
        }
    }
    return status_fail(msg, STATUS_LIMIT, ID_RANGES_FULL);
}
