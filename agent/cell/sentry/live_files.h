/* Gives each reader of /proc/meminfo and the other files of made.h the figures of that moment,
 * although the kernel opens the files.
 *
 * The name in /proc is a link to an empty file on which the sentry holds a write lease (fcntl(2)).
 * An open waits until the sentry has put a new empty file at the name, filled the old one, and
 * released it. So an open file never changes, and a cell that does not ask costs nothing. An open
 * with O_NONBLOCK cannot wait, and gets EAGAIN.
 *
 * Without a lease, as with fs.leases-enable=0, a file is replaced every second instead.
 *
 * Thread: the sentry's only one. */
#ifndef AGENT_CELL_SENTRY_LIVE_FILES_H
#define AGENT_CELL_SENTRY_LIVE_FILES_H

#include "agent/cell/sentry/made.h"

struct live_files {
    int directory_fd;       /* writable; the caller sets it */
    int signal_fd;          /* readable when an open waits */
    int leases[MADE_FILES]; /* -1: none */
    int64_t retry_at_ms;    /* for the files without a lease; INT64_MAX: there is none */
};

/* Creates the files, as the sentry's final user and before its filter. False, with errno. */
bool live_files_open(struct live_files *l);
/* Serves the files until fd is readable or has ended. False, with errno. */
bool live_files_serve_until(struct live_files *l, struct made *m, int fd);

#endif
