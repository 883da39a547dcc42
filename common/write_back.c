#include "common/write_back.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <time.h>

enum { PAUSE_NS = 500 * 1000 };

bool write_back(int fd)
{
    const unsigned how =
        SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;
    struct stat st;
    if (fstat(fd, &st) != 0 || !S_ISREG(st.st_mode) || st.st_size <= WRITE_BACK_PIECE_BYTES) {
        return true;
    }
    for (off_t at = 0; at < st.st_size; at += WRITE_BACK_PIECE_BYTES) {
        if (sync_file_range(fd, at, WRITE_BACK_PIECE_BYTES, how) != 0) {
            return errno == EINVAL || errno == ENOSYS || errno == ESPIPE;
        }
        const struct timespec pause = {.tv_nsec = PAUSE_NS};
        (void)nanosleep(&pause, nullptr); /* Other writers go first. */
    }
    return true;
}
