#include "agent/instance/log_spans.h"

#include "common/cleanup.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

constexpr uint64_t MAGIC = 0x316e617073706b73;
enum { GROWTH = 256, SPANS_READ = 512 };

struct log_spans_head {
    uint64_t magic;
    uint64_t count;              /* ever begun; span n lies at n % LOG_SPANS_MAX */
    uint64_t high_min, high_max; /* of their IDs, so that most files need not be searched */
};

struct log_spans_file {
    struct log_spans_head head;
    struct log_span spans[LOG_SPANS_MAX];
};

static int file_open(const char *log, int flags)
{
    char path[PATH_MAX];
    return snprintf(path, sizeof path, "%s" LOG_SPANS_SUFFIX, log) < PATH_MAX
               ? open(path, flags | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0600)
               : -1;
}

static off_t file_bytes(uint64_t spans)
{
    return (off_t)(sizeof(struct log_spans_head) + spans * sizeof(struct log_span));
}

static uint64_t first_kept(uint64_t count)
{
    return count > LOG_SPANS_MAX ? count - LOG_SPANS_MAX : 0;
}

/* Reserved, not only sized: a page that the disk has no space for would be a SIGBUS later. */
static bool reserve(struct log_spans *s, uint64_t count)
{
    uint64_t wanted = count < LOG_SPANS_MAX ? (count / GROWTH + 1) * GROWTH : LOG_SPANS_MAX;
    if (wanted > s->capacity && posix_fallocate(s->fd, 0, file_bytes(wanted)) == 0) {
        s->capacity = wanted;
    }
    return wanted <= s->capacity;
}

bool log_spans_open(struct log_spans *s, const char *log, bool create)
{
    struct log_spans_head head = {.magic = MAGIC, .high_min = UINT64_MAX};
    AUTO_CLOSE int fd = file_open(log, O_RDWR | (create ? O_CREAT | O_TRUNC : 0));
    struct log_spans made = {.fd = fd};
    log_spans_close(s);
    if (fd < 0 || (!create && pread(fd, &head, sizeof head, 0) != (ssize_t)sizeof head) ||
        head.magic != MAGIC || !reserve(&made, head.count)) {
        return false;
    }
    made.file = mmap(nullptr, sizeof *made.file, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (made.file == MAP_FAILED) {
        return false;
    }
    /* Without this, the first fault reads ahead through the whole file. */
    (void)madvise(made.file, sizeof *made.file, MADV_RANDOM);
    made.file->head = head;
    *s = made;
    fd_steal(&fd);
    return true;
}

void log_spans_close(struct log_spans *s)
{
    if (s->file != nullptr) {
        (void)munmap(s->file, sizeof *s->file);
        (void)close(s->fd);
    }
    *s = (struct log_spans){};
}

void log_spans_begin(struct log_spans *s, struct id128 invocation, uint32_t attempt,
                     uint64_t offset, uint32_t flags)
{
    if (s->file == nullptr || !reserve(s, s->file->head.count)) {
        return;
    }
    struct log_spans_head *h = &s->file->head;
    struct log_span *last =
        h->count == 0 ? nullptr : &s->file->spans[(h->count - 1) % LOG_SPANS_MAX];
    if (last != nullptr && (last->flags & LOG_SPAN_CLOSED) != 0) {
        last->end = last->end < offset ? last->end : offset; /* The mask has shortened it. */
        /* An attempt that printed nothing does not displace one that did. */
        h->count -= h->count >= LOG_SPANS_MAX / 2 && last->end <= last->start;
    }
    s->file->spans[h->count % LOG_SPANS_MAX] = (struct log_span){
        .invocation = invocation, .attempt = attempt, .flags = flags, .start = offset};
    h->count++;
    h->high_min = invocation.high < h->high_min ? invocation.high : h->high_min;
    h->high_max = invocation.high > h->high_max ? invocation.high : h->high_max;
}

void log_spans_end(struct log_spans *s, struct id128 invocation, uint32_t attempt, uint64_t offset,
                   uint32_t flags)
{
    uint64_t count = s->file == nullptr ? 0 : s->file->head.count;
    for (uint64_t n = count; n > first_kept(count); n--) {
        struct log_span *span = &s->file->spans[(n - 1) % LOG_SPANS_MAX];
        if (span->invocation.low == invocation.low && span->invocation.high == invocation.high &&
            span->attempt == attempt) {
            span->end = offset;
            span->flags |= flags | LOG_SPAN_CLOSED | (n < count ? LOG_SPAN_SHARED : 0);
            return;
        }
    }
}

/* A span stays open when an agent dies with its result. The next attempt that ran alone ends it. */
static void open_span_judge(struct log_span *span, const struct log_span *later)
{
    if ((later->flags & LOG_SPAN_SHARED) != 0) {
        span->flags |= LOG_SPAN_SHARED;
    } else {
        span->flags |= LOG_SPAN_CLOSED | LOG_SPAN_UNCERTAIN;
        span->end = later->start;
    }
}

/* invocation NULL: all. */
static size_t spans_select(const char *log, const struct id128 *invocation, struct log_span *out,
                           size_t max)
{
    struct log_span some[SPANS_READ];
    struct log_spans_head h;
    size_t found = 0;
    AUTO_CLOSE int fd = file_open(log, O_RDONLY);
    if (fd < 0 || pread(fd, &h, sizeof h, 0) != (ssize_t)sizeof h || h.magic != MAGIC ||
        (invocation != nullptr &&
         (invocation->high < h.high_min || invocation->high > h.high_max))) {
        return 0;
    }
    for (uint64_t n = first_kept(h.count); n < h.count;) {
        ssize_t size = pread(fd, some, sizeof some, file_bytes(n % LOG_SPANS_MAX));
        size_t count = size > 0 ? (size_t)size / sizeof some[0] : 0;
        for (size_t i = 0; i < count && n < h.count; i++, n++) {
            if (found > 0 && (out[found - 1].flags & LOG_SPAN_CLOSED) == 0) {
                open_span_judge(&out[found - 1], &some[i]);
            }
            const bool is_wanted =
                invocation == nullptr || id_compare(some[i].invocation, *invocation) == 0;
            if (found < max && is_wanted) {
                out[found] = some[i];
                out[found++].end =
                    (some[i].flags & LOG_SPAN_CLOSED) != 0 ? some[i].end : UINT64_MAX;
            }
        }
        if (count == 0) {
            break;
        }
    }
    return found;
}

size_t log_spans_find(const char *log, struct id128 invocation, struct log_span *out, size_t max)
{
    return spans_select(log, &invocation, out, max);
}

size_t log_spans_read(const char *log, struct log_span out[LOG_SPANS_MAX])
{
    return spans_select(log, nullptr, out, LOG_SPANS_MAX);
}
