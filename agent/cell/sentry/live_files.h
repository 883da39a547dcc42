/* Keeps /proc/meminfo and the other files of made.h at most a second old, although the kernel opens
 * and reads them. They cost nothing in a cell that neither reads them nor walks a tree.
 *
 * Each is a regular file that the sentry rewrites in place:
 *
 *     LEASED   The sentry holds a write lease (fcntl(2)), so an open waits until the file is AWAKE.
 *       |  ^   An open with O_NONBLOCK cannot wait, so the filter sends it to the sentry first.
 *       v  |
 *     AWAKE    The sentry writes the file every second, until it gets the lease again.
 *       |  ^
 *       v  |
 *     WATCHED  A process keeps the file open, which prevents a lease. Its next use wakes the file,
 *              but still gets the old figures.
 *
 * A file whose text never changes is FINAL after its first write. Without leases, as with
 * fs.leases-enable=0, the others stay AWAKE.
 *
 * Thread: the sentry's only one. */
#ifndef AGENT_CELL_SENTRY_LIVE_FILES_H
#define AGENT_CELL_SENTRY_LIVE_FILES_H

#include "agent/cell/sentry/made.h"

enum live_state { LIVE_LEASED, LIVE_AWAKE, LIVE_WATCHED, LIVE_FINAL };

struct live_file {
    int fd;
    enum live_state state;
    int64_t due_ms;    /* of the next write, while AWAKE */
    int64_t wanted_ms; /* when a reader last announced itself, or until when a search may read */
};

struct live_files {
    int directory_fd; /* writable; the caller sets it */
    int signal_fd;    /* readable when an open waits */
    int watch_fd;     /* readable when a WATCHED file is used; -1 until the first one */
    struct live_file files[MADE_FILES];
};

/* Takes over the empty files proc/NAME of the directory, as their owner and before the sentry's
 * filter. False, with errno. */
bool live_files_open(struct live_files *l);
/* Serves the files until fd is readable or has ended. False, with errno. */
bool live_files_serve_until(struct live_files *l, struct made *m, int fd);
/* Makes the file current, and lets any open of it succeed for at least a second. */
void live_files_wake(struct live_files *l, struct made *m, size_t file);
/* The same for all files and a minute, because a recursive search may open any of them later. */
void live_files_wake_for_search(struct live_files *l, struct made *m);

#endif
