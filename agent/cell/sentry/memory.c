#include "agent/cell/sentry/memory.h"

#include "agent/cell/filter/requests.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/sysmacros.h>
#include <unistd.h>

enum { CHUNK_BYTES = 4096 };

enum {
    QUERY_READ = 1,
    QUERY_WRITE = 2,
    QUERY_EXECUTE = 4,
    QUERY_SHARED = 8,
    QUERY_FROM = 0x10, /* the one at the address or the next */
    QUERY_OF_FILE = 0x20,
};

bool memory_map_parse(const char *line, struct memory_map *out)
{
    unsigned long long start = 0;
    unsigned long long end = 0;
    unsigned long long offset = 0;
    unsigned major = 0;
    unsigned minor = 0;
    char rights[5] = "";
    if (sscanf(line, "%16llx-%16llx %4s %16llx %8x:%8x", &start, &end, rights, &offset, &major,
               &minor) != 6 ||
        strlen(rights) != 4) {
        return false;
    }
    *out = (struct memory_map){
        .start = start,
        .end = end,
        .protection = (rights[0] == 'r' ? PROT_READ : 0) | (rights[1] == 'w' ? PROT_WRITE : 0) |
                      (rights[2] == 'x' ? PROT_EXEC : 0),
        .shared = rights[3] == 's',
        .device = makedev(major, minor),
        .offset = offset,
    };
    return true;
}

struct sentry_memory_search {
    struct memory_range range;
    dev_t device;
    struct memory_map *out;
    int count;
    bool over; /* the lines that follow are above the range */
};

static void search_take(struct sentry_memory_search *s, const struct memory_map *m)
{
    s->over = m->start >= s->range.end || s->count == MEMORY_MAPS_MAX;
    bool wanted = s->device == MEMORY_ANY_DEVICE || (!m->shared && m->device == s->device);
    if (!s->over && m->end > s->range.start && wanted) {
        struct memory_map *cut = &s->out[s->count++];
        *cut = *m;
        cut->start = m->start > s->range.start ? m->start : s->range.start;
        cut->end = m->end < s->range.end ? m->end : s->range.end;
        cut->offset += cut->start - m->start;
    }
}

static void search_line(struct sentry_memory_search *s, const char *line)
{
    /* Most lines are below the range: their second number suffices. */
    const char *dash = strchr(line, '-');
    struct memory_map m;
    if (dash != nullptr && strtoull(dash + 1, nullptr, 16) > s->range.start &&
        memory_map_parse(line, &m)) {
        search_take(s, &m);
    }
}

static int search_text(struct sentry_memory_search *s, int fd)
{
    char chunk[CHUNK_BYTES];
    char line[MEMORY_LINE_BYTES];
    size_t used = 0;
    ssize_t n = 0;
    while (!s->over && (n = read(fd, chunk, sizeof chunk)) > 0) {
        for (ssize_t i = 0; i < n && !s->over; i++) {
            if (chunk[i] == '\n') {
                line[used] = '\0';
                search_line(s, line);
                used = 0;
            } else if (used < sizeof line - 1) {
                line[used++] = chunk[i];
            }
        }
    }
    return n < 0 ? -errno : 0;
}

/* Linux 6.11: one question for each map instead of a line for all below it. */
static int search_ask(struct sentry_memory_search *s, int fd)
{
    uint64_t at = s->range.start;
    uint64_t flags = QUERY_FROM | (s->device == MEMORY_ANY_DEVICE ? 0 : QUERY_OF_FILE);
    while (!s->over) {
        struct maps_query q = {.size = sizeof q, .flags = flags, .address = at};
        if (ioctl(fd, REQUEST_MAPS_QUERY, &q) != 0) {
            return errno == ENOENT ? 0 : -errno; /* ENOENT: there is none from there on. */
        }
        const struct memory_map m = {
            .start = q.start,
            .end = q.end,
            .protection = ((q.rights & QUERY_READ) != 0 ? PROT_READ : 0) |
                          ((q.rights & QUERY_WRITE) != 0 ? PROT_WRITE : 0) |
                          ((q.rights & QUERY_EXECUTE) != 0 ? PROT_EXEC : 0),
            .shared = (q.rights & QUERY_SHARED) != 0,
            .device = makedev(q.major, q.minor),
            .offset = q.offset,
        };
        search_take(s, &m);
        at = q.end;
    }
    return 0;
}

int memory_maps_search(int fd, bool asks, struct memory_range range, dev_t device,
                       struct memory_map out[MEMORY_MAPS_MAX])
{
    struct sentry_memory_search s = {.range = range, .device = device, .out = out};
    int error = asks ? search_ask(&s, fd) : search_text(&s, fd);
    return error < 0 ? error : s.count;
}

int memory_maps_find(const struct guest *g, struct memory_range range, dev_t device,
                     struct memory_map out[MEMORY_MAPS_MAX])
{
    int fd = guest_open_own(g, "maps", O_RDONLY);
    if (fd < 0) {
        return fd;
    }
    int count = memory_maps_search(fd, true, range, device, out);
    if (count == -ENOTTY) {
        count = memory_maps_search(fd, false, range, device, out);
    }
    (void)close(fd);
    return count;
}
