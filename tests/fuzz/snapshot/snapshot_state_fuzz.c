/* A state from a hostile hand: refused with a message, or everything that skep-restore would follow
 * stays inside it. */
#include "agent/snapshot/format/state.h"
#include "common/check.h"
#include "common/mem.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const void *rows(const struct snapshot_header *h, enum snapshot_section_kind section)
{
    return (const char *)h + h->sections[section].offset;
}

/* Reads each text to its end: a sanitizer sees one that has none. */
static size_t follow_texts(const struct snapshot_header *h)
{
    const char *text = rows(h, SNAPSHOT_TEXT);
    const struct snapshot_descriptor *d = rows(h, SNAPSHOT_DESCRIPTORS);
    const struct snapshot_file *f = rows(h, SNAPSHOT_FILES);
    size_t sum = strlen(text + h->cwd);
    for (uint32_t i = 0; i < h->sections[SNAPSHOT_DESCRIPTORS].count; i++) {
        if (d[i].kind == SNAPSHOT_FD_FILE || d[i].kind == SNAPSHOT_FD_MEMFD) {
            sum += strlen(text + d[i].text);
        }
    }
    for (uint32_t i = 0; i < h->sections[SNAPSHOT_FILES].count; i++) {
        sum += strlen(text + f[i].path);
    }
    return sum;
}

/* The restorer copies an end's content into buffers of a fixed size, and makes both ends at
 * once. */
static void follow_connections(const struct snapshot_header *h)
{
    const struct snapshot_descriptor *first = rows(h, SNAPSHOT_DESCRIPTORS);
    const struct snapshot_descriptor *end = first + h->sections[SNAPSHOT_DESCRIPTORS].count;
    for (const struct snapshot_descriptor *d = first; d < end; d++) {
        if (d->kind != SNAPSHOT_FD_TCP_CONNECTION) {
            continue;
        }
        CHECK(d->bytes - sizeof(struct snapshot_tcp_end) <= SNAPSHOT_TCP_UNREAD_BYTES_MAX);
        CHECK(d->offset + d->bytes <= h->memory_bytes);
        const struct snapshot_descriptor *other = first;
        while (other < end && other->fd != d->other) {
            other++;
        }
        if (other == end) {
            CHECK(d->other == SNAPSHOT_FD_NONE);
        } else {
            CHECK(other != d && other->kind == d->kind && other->other == d->fd);
        }
    }
}

/* Looks at all that a process's part refers to. */
static void follow(const struct snapshot_header *h, size_t size)
{
    const struct snapshot_map *m = rows(h, SNAPSHOT_MAPS);
    const struct snapshot_share *s = rows(h, SNAPSHOT_SHARES);
    for (uint32_t i = 0; i < h->sections[SNAPSHOT_MAPS].count; i++) {
        CHECK(m[i].end <= SNAPSHOT_WINDOW_START || m[i].start >= SNAPSHOT_WINDOW_END);
        CHECK(m[i].kind == SNAPSHOT_MAP_ZERO ||
              m[i].offset + (m[i].end - m[i].start) <= h->memory_bytes);
    }
    for (uint32_t i = 0; i < h->sections[SNAPSHOT_SHARES].count; i++) {
        CHECK(s[i].end <= SNAPSHOT_WINDOW_START || s[i].start >= SNAPSHOT_WINDOW_END);
        CHECK(s[i].fd >= h->common_fd && h->common_fd >= SNAPSHOT_DESCRIPTOR_FIRST);
    }
    follow_connections(h);
    CHECK((h->flags & SNAPSHOT_ENDED) != 0 ||
          follow_texts(h) <
              size * (SNAPSHOT_DESCRIPTORS_MAX + SNAPSHOT_FILES_MAX + SNAPSHOT_EXPECTED_MAX));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct errmsg msg = {""};
    /* A copy of its own: aligned, and with an end that a sanitizer guards. */
    uint8_t *copy = mem_must(mem_dup(data, size));
    struct bytes state = bytes_of(copy, size);
    if (!status_is_ok(snapshot_state_check(state, &msg))) {
        CHECK(msg.text[0] != '\0');
        mem_free(copy);
        return 0;
    }
    for (size_t at = 0; at < size;) {
        const struct snapshot_header *h = (const void *)(copy + at);
        follow(h, size);
        at += h->part_bytes;
    }
    CHECK(snapshot_state_summary(state).threads > 0);
    mem_free(copy);
    return 0;
}
