#include "agent/cell/common/log_journal.h"

#include "common/clock.h"

#include <endian.h>
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <poll.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

enum {
    LINE_US = 1000000 / LOG_JOURNAL_LINES_PER_S,
    BURST_US = 1000000,
    PAUSE_MS = 20,
    ABSENT_US = 1000000, /* between tries while no journal listens */
    CLOSE_MS_MAX = 2000,
    FIELDS_BYTES = 512,
};

void log_journal_open(struct log_journal *j, const struct cell_spec *spec,
                      const struct logring *log)
{
    const int fd = spec->journal_function[0] == '\0'
                       ? -1
                       : socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    *j = (struct log_journal){.spec = fd >= 0 ? spec : nullptr, .log = log, .fd = fd};
}

/* A standby gets its ID after it has started, when its directory is renamed. */
static void fields_format(const struct log_journal *j, char out[FIELDS_BYTES])
{
    char directory[PATH_MAX];
    struct name space;
    const char *slash =
        getcwd(directory, sizeof directory) == nullptr ? nullptr : strrchr(directory, '/');
    qname_namespace(j->spec->journal_function, &space);
    (void)snprintf(out, FIELDS_BYTES,
                   "PRIORITY=6\nSYSLOG_IDENTIFIER=skep\nSKEP_NAMESPACE=%s\nSKEP_FUNCTION=%s\n"
                   "SKEP_REVISION=%s\nSKEP_INSTANCE=%.64s\nMESSAGE\n",
                   space.text, j->spec->journal_function, j->spec->journal_revision,
                   slash != nullptr ? slash + 1 : j->spec->instance);
}

/* The message has its length before it, so no text can forge a field. The socket is not connected,
 * so it also reaches a restarted journal. */
static bool line_send(struct log_journal *j, const char *fields, struct bytes line, uint64_t now_us)
{
    struct sockaddr_un journal = {.sun_family = AF_UNIX, .sun_path = "/run/systemd/journal/socket"};
    uint64_t size = htole64(line.size);
    char newline = '\n';
    struct iovec parts[] = {{(void *)(uintptr_t)fields, strlen(fields)},
                            {&size, sizeof size},
                            {(void *)(uintptr_t)line.data, line.size},
                            {&newline, 1}};
    const struct msghdr m = {.msg_name = &journal,
                             .msg_namelen = sizeof journal,
                             .msg_iov = parts,
                             .msg_iovlen = countof(parts)};
    if (sendmsg(j->fd, &m, MSG_NOSIGNAL) < 0) {
        j->paid_us = errno == EAGAIN ? j->paid_us : now_us + BURST_US + ABSENT_US;
        return false;
    }
    j->paid_us = (j->paid_us > now_us ? j->paid_us : now_us) + LINE_US * (1 + line.size / 1024);
    return true;
}

static bool loss_send(struct log_journal *j, const char *fields, uint64_t now_us)
{
    char text[128];
    (void)snprintf(text, sizeof text,
                   "skep: %" PRIu64
                   " bytes of this log were overwritten before they reached the journal",
                   j->missed);
    j->missed = line_send(j, fields, bytes_of(text, strlen(text)), now_us) ? 0 : j->missed;
    return j->missed == 0;
}

/* Sends lines of one chunk. False: the journal takes no more now. last: the rate is not limited,
 * and an unfinished line is sent too. */
static bool chunk_send(struct log_journal *j, uint64_t now_us, bool last)
{
    char fields[FIELDS_BYTES];
    uint64_t end = j->offset;
    j->text.size = 0;
    if (!status_is_ok(
            logring_read(j->log, &end, LOG_JOURNAL_LINE_BYTES_MAX + 1, &j->text, &j->missed))) {
        j->paid_us = now_us + BURST_US + ABSENT_US;
        return false;
    }
    const uint64_t start = end - j->text.size;
    /* What a full disk has cost ends a line: its rest never comes. */
    const bool at_hole = j->text.size <= LOG_JOURNAL_LINE_BYTES_MAX && end < j->log->end;
    j->offset = start;
    fields_format(j, fields);
    if (j->missed > 0 && !loss_send(j, fields, now_us)) {
        return false;
    }
    while (j->offset < end && (last || j->paid_us < now_us + BURST_US)) {
        const uint8_t *at = j->text.data + (j->offset - start);
        const uint8_t *newline = memchr(at, '\n', end - j->offset);
        const bool is_long = newline == nullptr && end - j->offset > LOG_JOURNAL_LINE_BYTES_MAX;
        const size_t size = is_long              ? LOG_JOURNAL_LINE_BYTES_MAX
                            : newline != nullptr ? (size_t)(newline - at)
                                                 : end - j->offset;
        if (newline == nullptr && !is_long && !at_hole && (!last || end < j->log->end)) {
            j->seen = end;
            return true;
        }
        if (size > 0 && !line_send(j, fields, bytes_of(at, size), now_us)) {
            return false;
        }
        j->offset += size + (newline != nullptr);
    }
    j->seen = j->text.size == 0 ? j->log->end : j->offset;
    return true;
}

int log_journal_step(struct log_journal *j, uint64_t now_us, int timeout_ms)
{
    if (j->spec == nullptr) {
        return timeout_ms;
    }
    while (j->seen < j->log->end && j->paid_us < now_us + BURST_US &&
           chunk_send(j, now_us, false)) {
    }
    if (j->seen == j->log->end) {
        return timeout_ms;
    }
    const uint64_t due_us = j->paid_us > now_us + BURST_US ? j->paid_us - now_us - BURST_US : 0;
    const int pause_ms = PAUSE_MS + (int)(due_us / 1000);
    return timeout_ms >= 0 && timeout_ms < pause_ms ? timeout_ms : pause_ms;
}

void log_journal_close(struct log_journal *j)
{
    if (j->spec == nullptr) {
        return;
    }
    const uint64_t until_ms = clock_now_ms(clock_real()) + CLOSE_MS_MAX;
    while (j->offset < j->log->end && clock_now_ms(clock_real()) < until_ms) {
        if (!chunk_send(j, 0, true) && (errno != EAGAIN || poll(nullptr, 0, 1) < 0)) {
            break;
        }
    }
    (void)close(j->fd);
    buffer_close(&j->text);
    j->spec = nullptr;
}
