/* Copies an instance's log to the host's journal, line by line. It reads the log ring, so secrets
 * are masked already, a burst waits there, and a slow journal never delays the instance. What the
 * ring overwrites first is lost, and a line says how much.
 *
 * Source: systemd's "Native Journal Protocol".
 *
 * Thread: the only one of the supervisor, whose working directory is the instance's. */
#ifndef AGENT_CELL_COMMON_LOG_JOURNAL_H
#define AGENT_CELL_COMMON_LOG_JOURNAL_H

#include "agent/cell/common/cell.h"

enum {
    LOG_JOURNAL_LINE_BYTES_MAX = 16 << 10, /* a longer line is split */
    LOG_JOURNAL_LINES_PER_S = 1000,        /* each further KiB of a line counts as a line */
};

/* All zeros copies nothing. */
struct log_journal {
    const struct cell_spec *spec;
    const struct logring *log;
    int fd;
    uint64_t offset;  /* of the first byte that has not been sent */
    uint64_t seen;    /* the log's end when no whole line was left */
    uint64_t missed;  /* bytes that are lost, and not reported yet */
    uint64_t paid_us; /* until when the sent lines use up the rate */
    struct buffer text;
};

/* Does nothing unless the spec has journal_function. The arguments are borrowed. */
void log_journal_open(struct log_journal *j, const struct cell_spec *spec,
                      const struct logring *log);
/* Sends the lines that are due. Returns the poll timeout, shortened if some are left. */
int log_journal_step(struct log_journal *j, uint64_t now_us, int timeout_ms);
/* Sends the rest, for at most two seconds. */
void log_journal_close(struct log_journal *j);

#endif
