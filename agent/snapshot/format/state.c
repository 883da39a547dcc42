#include "agent/snapshot/format/state.h"

#include "common/check.h"

#include <sched.h>
#include <stdcountof.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

static const uint32_t row_bytes[SNAPSHOT_SECTIONS_COUNT_] = {
    [SNAPSHOT_MAPS] = sizeof(struct snapshot_map),
    [SNAPSHOT_SHARES] = sizeof(struct snapshot_share),
    [SNAPSHOT_SPECIALS] = sizeof(struct snapshot_special),
    [SNAPSHOT_THREADS] = sizeof(struct snapshot_thread),
    [SNAPSHOT_DESCRIPTORS] = sizeof(struct snapshot_descriptor),
    [SNAPSHOT_WATCHES] = sizeof(struct snapshot_watch),
    [SNAPSHOT_FILES] = sizeof(struct snapshot_file),
    [SNAPSHOT_ACTIONS] = sizeof(struct snapshot_action),
    [SNAPSHOT_AUXV] = sizeof(struct snapshot_aux),
    [SNAPSHOT_XSAVE] = 1,
    [SNAPSHOT_TEXT] = 1,
    [SNAPSHOT_GUARDS] = sizeof(struct snapshot_guard),
    [SNAPSHOT_RANGES] = sizeof(struct snapshot_range),
};

static const uint32_t rows_max[SNAPSHOT_SECTIONS_COUNT_] = {
    [SNAPSHOT_MAPS] = SNAPSHOT_MAPS_MAX,
    [SNAPSHOT_SHARES] = SNAPSHOT_MAPS_MAX,
    [SNAPSHOT_SPECIALS] = SNAPSHOT_SPECIALS_MAX,
    [SNAPSHOT_THREADS] = SNAPSHOT_THREADS_MAX,
    [SNAPSHOT_DESCRIPTORS] = SNAPSHOT_DESCRIPTORS_MAX,
    [SNAPSHOT_WATCHES] = SNAPSHOT_WATCHES_MAX,
    [SNAPSHOT_FILES] = SNAPSHOT_FILES_MAX + SNAPSHOT_EXPECTED_MAX,
    [SNAPSHOT_ACTIONS] = SNAPSHOT_SIGNALS,
    [SNAPSHOT_AUXV] = SNAPSHOT_AUXV_MAX,
    [SNAPSHOT_XSAVE] = SNAPSHOT_STATE_BYTES_MAX,
    [SNAPSHOT_TEXT] = SNAPSHOT_STATE_BYTES_MAX,
    [SNAPSHOT_GUARDS] = SNAPSHOT_GUARDS_MAX,
    [SNAPSHOT_RANGES] = SNAPSHOT_RANGES_MAX,
};

uint64_t snapshot_page_bytes(void)
{
    return (uint64_t)getpagesize();
}

/* ---- Making ---- */

void snapshot_draft_close(struct snapshot_draft *d)
{
    for (size_t i = 0; i < SNAPSHOT_SECTIONS_COUNT_; i++) {
        buffer_close(&d->sections[i]);
    }
    *d = (struct snapshot_draft){};
}

struct status snapshot_draft_add(struct snapshot_draft *d, enum snapshot_section_kind section,
                                 const void *row, size_t size)
{
    CHECK(size % row_bytes[section] == 0);
    return buffer_append(&d->sections[section], row, size);
}

struct status snapshot_draft_text(struct snapshot_draft *d, const char *text, uint32_t *offset)
{
    size_t at = d->sections[SNAPSHOT_TEXT].size;
    TRY(snapshot_draft_add(d, SNAPSHOT_TEXT, text, strlen(text) + 1));
    *offset = (uint32_t)at;
    return status_ok();
}

struct status snapshot_draft_encode(struct snapshot_draft *d, struct buffer *out,
                                    struct errmsg *msg)
{
    static const uint8_t zeros[8];
    struct snapshot_header *h = &d->header;
    uint64_t size = sizeof *h;
    for (size_t i = 0; i < SNAPSHOT_SECTIONS_COUNT_; i++) {
        h->sections[i] = (struct snapshot_section){
            .offset = (uint32_t)size,
            .count = (uint32_t)(d->sections[i].size / row_bytes[i]),
        };
        size += (d->sections[i].size + 7) & ~(size_t)7;
        if (out->size + size > SNAPSHOT_STATE_BYTES_MAX) {
            return status_fail(msg, STATUS_LIMIT, "a state of more than %d bytes",
                               SNAPSHOT_STATE_BYTES_MAX);
        }
    }
    memcpy(h->magic, SNAPSHOT_MAGIC, sizeof h->magic);
    h->version = SNAPSHOT_VERSION;
    h->part_bytes = size;
    TRY(buffer_reserve(out, size));
    TRY(buffer_append(out, h, sizeof *h));
    for (size_t i = 0; i < SNAPSHOT_SECTIONS_COUNT_; i++) {
        const struct buffer *b = &d->sections[i];
        TRY(buffer_append(out, b->data, b->size));
        TRY(buffer_append(out, zeros, (8 - b->size % 8) % 8));
    }
    return status_ok();
}

struct status snapshot_state_set_ranges(struct bytes state, const struct snapshot_range *ranges,
                                        size_t count, struct buffer *out, struct errmsg *msg)
{
    struct snapshot_header h;
    memcpy(&h, state.data, sizeof h);
    CHECK(count <= SNAPSHOT_RANGES_MAX);
    /* The last section of the first part: what it had before goes. */
    struct snapshot_section *s = &h.sections[SNAPSHOT_RANGES];
    size_t bytes = count * sizeof *ranges;
    struct bytes others = {.data = state.data + h.part_bytes, .size = state.size - h.part_bytes};
    s->count = (uint32_t)count;
    h.part_bytes = s->offset + bytes;
    if (h.part_bytes + others.size > SNAPSHOT_STATE_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "a state of more than %d bytes",
                           SNAPSHOT_STATE_BYTES_MAX);
    }
    TRY(buffer_append(out, &h, sizeof h));
    TRY(buffer_append(out, state.data + sizeof h, s->offset - sizeof h));
    TRY(buffer_append(out, ranges, bytes));
    return buffer_append(out, others.data, others.size);
}

/* ---- Checking ---- */

bool snapshot_ranges_ascend(const struct snapshot_range *ranges, size_t count,
                            uint64_t memory_bytes)
{
    uint64_t from = 0;
    for (size_t i = 0; i < count; i++) {
        uint64_t end = (uint64_t)ranges[i].first + ranges[i].count;
        if (ranges[i].first < from || ranges[i].count == 0 ||
            end * snapshot_page_bytes() > memory_bytes) {
            return false;
        }
        from = end + 1;
    }
    return true;
}

/* One part whose sections lie inside it. */
struct state_view {
    const struct snapshot_header *header;
    const struct state_view *first; /* process 1's; itself there */
    struct errmsg *msg;
};

static const void *rows(const struct state_view *v, enum snapshot_section_kind section)
{
    return (const char *)v->header + v->header->sections[section].offset;
}

static uint32_t count(const struct state_view *v, enum snapshot_section_kind section)
{
    return v->header->sections[section].count;
}

static bool is_first(const struct state_view *v)
{
    return v->first == v;
}

static struct status bad(const struct state_view *v, const char *what, uint64_t which)
{
    return status_fail(v->msg, STATUS_CORRUPT, "snapshot: %s (%llu)", what,
                       (unsigned long long)which);
}

/* Of the part that begins here; others may follow it. */
static struct status check_header(struct bytes state, struct errmsg *msg)
{
    struct snapshot_header h;
    if (state.size < sizeof h || state.size > SNAPSHOT_STATE_BYTES_MAX ||
        (uintptr_t)state.data % 8 != 0) {
        return status_fail(msg, STATUS_CORRUPT, "snapshot: %zu bytes are not a valid state",
                           state.size);
    }
    memcpy(&h, state.data, sizeof h);
    if (memcmp(h.magic, SNAPSHOT_MAGIC, sizeof h.magic) != 0) {
        return status_fail(msg, STATUS_CORRUPT, "snapshot: not a state");
    }
    if (h.version != SNAPSHOT_VERSION) {
        return status_fail(msg, STATUS_UNSUPPORTED, "snapshot: version %u, this build knows %d",
                           h.version, SNAPSHOT_VERSION);
    }
    if (h.part_bytes < sizeof h || h.part_bytes > state.size || h.part_bytes % 8 != 0) {
        return status_fail(msg, STATUS_CORRUPT, "snapshot: %zu bytes, its header says %llu",
                           state.size, (unsigned long long)h.part_bytes);
    }
    uint64_t end = sizeof h;
    for (size_t i = 0; i < SNAPSHOT_SECTIONS_COUNT_; i++) {
        const struct snapshot_section *s = &h.sections[i];
        uint64_t bytes = (uint64_t)s->count * row_bytes[i];
        if (s->offset % 8 != 0 || s->offset < end || s->count > rows_max[i] ||
            s->offset + bytes > h.part_bytes) {
            return status_fail(msg, STATUS_CORRUPT, "snapshot: section %zu is out of place", i);
        }
        end = s->offset + bytes;
    }
    return status_ok();
}

/* Whole pages in user space, and none of skep-restore's. */
static bool is_range(uint64_t start, uint64_t end)
{
    return start % snapshot_page_bytes() == 0 && end % snapshot_page_bytes() == 0 &&
           start >= snapshot_page_bytes() && start < end && end <= SNAPSHOT_USER_END &&
           (end <= SNAPSHOT_WINDOW_START || start >= SNAPSHOT_WINDOW_END);
}

static bool is_content(const struct state_view *v, uint64_t offset, uint64_t bytes)
{
    uint64_t size = v->header->memory_bytes;
    return offset <= size && bytes <= size - offset;
}

static bool is_protection(uint16_t protection)
{
    return (protection & ~(PROT_READ | PROT_WRITE | PROT_EXEC | SNAPSHOT_PROT_BRANCHES)) == 0;
}

static bool map_makes_sense(const struct snapshot_map *m)
{
    bool zero = m->kind == SNAPSHOT_MAP_ZERO;
    return m->kind < SNAPSHOT_MAP_KINDS_COUNT_ && is_protection(m->protection) &&
           (m->flags & ~SNAPSHOT_MAP_FLAGS) == 0 && m->offset % snapshot_page_bytes() == 0 &&
           (!zero || m->offset == 0) && (zero || (m->flags & SNAPSHOT_MAP_WIPE) == 0) &&
           (m->kind != SNAPSHOT_MAP_PRIVATE ||
            (m->flags & (SNAPSHOT_MAP_SHARED | SNAPSHOT_MAP_GROWS_DOWN)) == 0);
}

static struct status check_maps(const struct state_view *v)
{
    const struct snapshot_map *m = rows(v, SNAPSHOT_MAPS);
    uint64_t content = 0;
    uint64_t above = 0;
    for (uint32_t i = 0; i < count(v, SNAPSHOT_MAPS); i++) {
        if (!is_range(m[i].start, m[i].end) || m[i].start < above || !map_makes_sense(&m[i])) {
            return bad(v, "an invalid memory mapping", i);
        }
        above = m[i].end;
        if (m[i].kind == SNAPSHOT_MAP_ZERO) {
            continue;
        }
        if (m[i].offset < content || !is_content(v, m[i].offset, m[i].end - m[i].start)) {
            return bad(v, "a map's content is out of place", i);
        }
        content = m[i].offset + (m[i].end - m[i].start);
    }
    return status_ok();
}

static const struct snapshot_descriptor *find(const struct state_view *v, uint32_t fd)
{
    const struct snapshot_descriptor *d = rows(v, SNAPSHOT_DESCRIPTORS);
    uint32_t low = 0;
    for (uint32_t high = count(v, SNAPSHOT_DESCRIPTORS); low < high;) {
        uint32_t middle = low + (high - low) / 2;
        if (d[middle].fd == fd) {
            return &d[middle];
        }
        if (d[middle].fd < fd) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return nullptr;
}

/* What process 1 makes for all; NULL: nothing under this number. */
static const struct snapshot_descriptor *find_common(const struct state_view *v, uint32_t fd)
{
    uint32_t from = v->header->common_fd;
    return from != 0 && fd >= from ? find(v->first, fd) : nullptr;
}

/* What a descriptor is a copy of in the end; NULL: something without a row. */
static const struct snapshot_descriptor *original(const struct state_view *v,
                                                  const struct snapshot_descriptor *d)
{
    while (d != nullptr && d->kind == SNAPSHOT_FD_COPY) {
        d = d->other < d->fd ? find(v->first, d->other) : nullptr;
    }
    return d;
}

static bool is_file(const struct snapshot_descriptor *d)
{
    return d != nullptr && (d->kind == SNAPSHOT_FD_FILE || d->kind == SNAPSHOT_FD_TMPFILE ||
                            d->kind == SNAPSHOT_FD_MEMFD);
}

/* They lie between the maps. */
static struct status check_shares(const struct state_view *v)
{
    const struct snapshot_map *m = rows(v, SNAPSHOT_MAPS);
    const struct snapshot_share *s = rows(v, SNAPSHOT_SHARES);
    uint64_t above = 0;
    uint32_t next = 0; /* the first map that ends above the share's start */
    for (uint32_t i = 0; i < count(v, SNAPSHOT_SHARES); i++) {
        while (next < count(v, SNAPSHOT_MAPS) && m[next].end <= s[i].start) {
            next++;
        }
        bool apart = next == count(v, SNAPSHOT_MAPS) || m[next].start >= s[i].end;
        if (!is_range(s[i].start, s[i].end) || s[i].start < above || !apart ||
            s[i].offset % snapshot_page_bytes() != 0 || s[i].offset > INT64_MAX ||
            !is_protection(s[i].protection) ||
            (s[i].flags &
             ~(SNAPSHOT_MAP_DONT_FORK | SNAPSHOT_MAP_LOCKED | SNAPSHOT_SHARE_PRIVATE)) != 0 ||
            !is_file(original(v, find_common(v, s[i].fd)))) {
            return bad(v, "invalid shared memory", i);
        }
        above = s[i].end;
    }
    return status_ok();
}

static struct status check_guards(const struct state_view *v)
{
    const struct snapshot_guard *g = rows(v, SNAPSHOT_GUARDS);
    for (uint32_t i = 0; i < count(v, SNAPSHOT_GUARDS); i++) {
        if (!is_range(g[i].start, g[i].end) || (i > 0 && g[i].start < g[i - 1].end)) {
            return bad(v, "an invalid guard region", i);
        }
    }
    return status_ok();
}

static bool is_mapped(const struct state_view *v, uint64_t start, uint64_t end)
{
    const struct snapshot_map *m = rows(v, SNAPSHOT_MAPS);
    const struct snapshot_share *s = rows(v, SNAPSHOT_SHARES);
    for (uint32_t i = 0; i < count(v, SNAPSHOT_MAPS); i++) {
        if (m[i].start < end && start < m[i].end) {
            return true;
        }
    }
    for (uint32_t i = 0; i < count(v, SNAPSHOT_SHARES); i++) {
        if (s[i].start < end && start < s[i].end) {
            return true;
        }
    }
    return false;
}

static struct status check_specials(const struct state_view *v)
{
    const struct snapshot_special *s = rows(v, SNAPSHOT_SPECIALS);
    for (uint32_t i = 0; i < count(v, SNAPSHOT_SPECIALS); i++) {
        if (s[i].bytes > SNAPSHOT_SPECIAL_BYTES_MAX || s[i].start > SNAPSHOT_USER_END ||
            !is_range(s[i].start, s[i].start + s[i].bytes) ||
            is_mapped(v, s[i].start, s[i].start + s[i].bytes)) {
            return bad(v, "a page of the kernel is out of place", i);
        }
        for (uint32_t k = 0; k < i; k++) {
            if (s[k].start < s[i].start + s[i].bytes && s[i].start < s[k].start + s[k].bytes) {
                return bad(v, "pages of the kernel overlap", i);
            }
        }
    }
    return status_ok();
}

static bool is_scheduled(const struct snapshot_thread *t)
{
    return t->nice >= -20 && t->nice < 20 &&
           (t->policy == SCHED_OTHER || t->policy == SCHED_BATCH || t->policy == SCHED_IDLE);
}

static struct status check_threads(const struct state_view *v)
{
    const struct snapshot_thread *t = rows(v, SNAPSHOT_THREADS);
    const struct snapshot_header *h = v->header;
    uint32_t threads = count(v, SNAPSHOT_THREADS);
    if (threads == 0 || t[0].tid != h->pid || h->xsave_bytes % 8 != 0 ||
        h->xsave_bytes < SNAPSHOT_XSAVE_BYTES_MIN || h->xsave_bytes > SNAPSHOT_XSAVE_BYTES_MAX ||
        count(v, SNAPSHOT_XSAVE) != (uint64_t)threads * h->xsave_bytes) {
        return bad(v, "threads with incomplete state", threads);
    }
    for (uint32_t i = 0; i < threads; i++) {
        if ((i > 0 && t[i].tid <= t[i - 1].tid) || t[i].tid > SNAPSHOT_TID_MAX ||
            t[i].thread_pointer >= SNAPSHOT_USER_END || t[i].gs_base >= SNAPSHOT_USER_END ||
            memchr(t[i].name, '\0', sizeof t[i].name) == nullptr || !is_scheduled(&t[i])) {
            return bad(v, "an invalid thread", i);
        }
    }
    return status_ok();
}

static const char *text_at(const struct state_view *v, uint32_t offset)
{
    const char *text = rows(v, SNAPSHOT_TEXT);
    return offset < count(v, SNAPSHOT_TEXT) ? text + offset : nullptr;
}

static bool is_path(const char *path)
{
    return path != nullptr && path[0] == '/' && strlen(path) < SNAPSHOT_PATH_BYTES_MAX;
}

static bool is_open(const struct state_view *v, uint32_t fd)
{
    return (is_first(v) && fd < SNAPSHOT_DESCRIPTOR_FIRST) || find(v, fd) != nullptr;
}

/* Process 1 makes them, all others inherit. */
static bool number_fits(const struct state_view *v, const struct snapshot_descriptor *d)
{
    return is_first(v) ? d->fd != SNAPSHOT_DESCRIPTOR_CHANNEL && d->fd <= SNAPSHOT_DESCRIPTOR_MAX &&
                             d->kind < SNAPSHOT_FD_KINDS_COUNT_ && d->kind != SNAPSHOT_FD_COMMON
                       : d->fd < v->header->common_fd && d->kind == SNAPSHOT_FD_COMMON;
}

/* That a descriptor and the one it names agree. */
static bool other_fits(const struct state_view *v, const struct snapshot_descriptor *d)
{
    const struct snapshot_descriptor *other = find(v, d->other);
    switch (d->kind) {
    case SNAPSHOT_FD_COPY:
        return d->other < d->fd && is_open(v, d->other);
    case SNAPSHOT_FD_PIPE:
    case SNAPSHOT_FD_SOCKET:
        return d->other == SNAPSHOT_FD_NONE ||
               (other != nullptr && other->kind == SNAPSHOT_FD_SECOND && other->other == d->fd);
    case SNAPSHOT_FD_SECOND:
        return other != nullptr && other->other == d->fd &&
               (other->kind == SNAPSHOT_FD_PIPE || other->kind == SNAPSHOT_FD_SOCKET);
    case SNAPSHOT_FD_TCP_CONNECTION:
        return d->other == SNAPSHOT_FD_NONE ||
               (other != nullptr && other != d && other->kind == d->kind && other->other == d->fd);
    case SNAPSHOT_FD_COMMON:
        return find_common(v, d->other) != nullptr;
    default:
        return true;
    }
}

static bool is_listener(const struct state_view *v, const struct snapshot_descriptor *d)
{
    const char *path = text_at(v, d->text);
    return is_path(path) && strlen(path) <= SNAPSHOT_NAME_OF_SOCKET_BYTES_MAX && d->other <= 0777 &&
           d->position <= INT32_MAX;
}

static bool is_tcp_listener(const struct snapshot_descriptor *d)
{
    return (d->type == AF_INET || d->type == AF_INET6) && d->position <= INT32_MAX &&
           d->bytes == sizeof(struct snapshot_tcp_socket);
}

static bool is_tcp_connection(const struct snapshot_descriptor *d)
{
    const uint64_t head_bytes = sizeof(struct snapshot_tcp_end);
    const uint64_t shutdowns = SNAPSHOT_TCP_READS_SHUT | SNAPSHOT_TCP_WRITES_SHUT;
    return (d->type == AF_INET || d->type == AF_INET6) && (d->position & ~shutdowns) == 0 &&
           d->bytes >= head_bytes && d->bytes <= head_bytes + SNAPSHOT_TCP_UNREAD_BYTES_MAX;
}

static bool is_abstract_listener(const struct snapshot_descriptor *d)
{
    return d->bytes > 0 && d->bytes <= SNAPSHOT_NAME_OF_SOCKET_BYTES_MAX &&
           d->position <= INT32_MAX;
}

static bool is_epoll(const struct state_view *v, uint32_t fd)
{
    const struct snapshot_descriptor *d = find(v, fd);
    if (d != nullptr && d->kind == SNAPSHOT_FD_COMMON) {
        d = find_common(v, d->other);
    }
    d = original(v, d);
    return d != nullptr && d->kind == SNAPSHOT_FD_EPOLL;
}

static struct status check_descriptors(const struct state_view *v)
{
    const struct snapshot_descriptor *d = rows(v, SNAPSHOT_DESCRIPTORS);
    const struct snapshot_watch *w = rows(v, SNAPSHOT_WATCHES);
    for (uint32_t i = 0; i < count(v, SNAPSHOT_DESCRIPTORS); i++) {
        bool ordered = i == 0 || d[i].fd > d[i - 1].fd;
        if (!number_fits(v, &d[i]) || !ordered || d[i].mode > 07777 ||
            !is_content(v, d[i].offset, d[i].bytes) ||
            (d[i].kind == SNAPSHOT_FD_FILE && !is_path(text_at(v, d[i].text))) ||
            (d[i].kind == SNAPSHOT_FD_LISTENER && !is_listener(v, &d[i])) ||
            (d[i].kind == SNAPSHOT_FD_TCP_LISTENER && !is_tcp_listener(&d[i])) ||
            (d[i].kind == SNAPSHOT_FD_TCP_CONNECTION && !is_tcp_connection(&d[i])) ||
            (d[i].kind == SNAPSHOT_FD_ABSTRACT_LISTENER && !is_abstract_listener(&d[i])) ||
            (d[i].kind == SNAPSHOT_FD_MEMFD && text_at(v, d[i].text) == nullptr)) {
            return bad(v, "an invalid descriptor", d[i].fd);
        }
    }
    for (uint32_t i = 0; i < count(v, SNAPSHOT_DESCRIPTORS); i++) {
        if (!other_fits(v, &d[i])) {
            return bad(v, "a descriptor without its other end", d[i].fd);
        }
    }
    for (uint32_t i = 0; i < count(v, SNAPSHOT_WATCHES); i++) {
        if (!is_epoll(v, w[i].epoll_fd) || !is_open(v, w[i].fd)) {
            return bad(v, "epoll watches a descriptor that is not open", w[i].fd);
        }
    }
    return status_ok();
}

static struct status check_files(const struct state_view *v)
{
    const struct snapshot_file *f = rows(v, SNAPSHOT_FILES);
    for (uint32_t i = 0; i < count(v, SNAPSHOT_FILES); i++) {
        const char *path = text_at(v, f[i].path);
        bool ours = is_path(path) &&
                    (strncmp(path, "/tmp/", 5) == 0 || strncmp(path, "/dev/shm/", 9) == 0 ||
                     strncmp(path, SNAPSHOT_SCRATCH "/", sizeof SNAPSHOT_SCRATCH) == 0) &&
                    strstr(path, "/../") == nullptr;
        bool known =
            S_ISREG(f[i].mode) || S_ISDIR(f[i].mode) || S_ISLNK(f[i].mode) || S_ISFIFO(f[i].mode);
        bool fits = f[i].expected != SNAPSHOT_EXPECTED_NO
                        ? f[i].expected <= SNAPSHOT_EXPECTED_MISSING && is_path(path)
                        : ours && is_content(v, f[i].offset, f[i].bytes);
        if (!fits || !known || text_at(v, f[i].target) == nullptr) {
            return bad(v, "an invalid file", i);
        }
    }
    return status_ok();
}

/* What PR_SET_MM_MAP refuses (kernel/sys.c, validate_prctl_map_addr). */
static struct status check_fields(const struct state_view *v)
{
    const struct snapshot_header *h = v->header;
    const uint64_t pairs[][2] = {
        {h->start_code, h->end_code}, {h->start_data, h->end_data},
        {h->start_brk, h->brk},       {h->arg_start, h->arg_end},
        {h->env_start, h->env_end},   {h->start_stack, h->start_stack},
    };
    for (size_t i = 0; i < countof(pairs); i++) {
        if (pairs[i][0] > pairs[i][1] || pairs[i][1] >= SNAPSHOT_USER_END) {
            return bad(v, "the process's parts are out of place", i);
        }
    }
    for (size_t i = 0; i < SNAPSHOT_LIMITS; i++) {
        if (h->limits[i].soft > h->limits[i].hard) {
            return bad(v, "an invalid resource limit", i);
        }
    }
    if ((h->flags & ~SNAPSHOT_EAGER) != 0 || h->memory_bytes % snapshot_page_bytes() != 0 ||
        h->memory_bytes > INT64_MAX || count(v, SNAPSHOT_ACTIONS) != SNAPSHOT_SIGNALS ||
        !is_path(text_at(v, h->cwd)) || text_at(v, h->program) == nullptr || h->umask > 0777 ||
        h->dumpable > 1 || h->no_huge_pages > 1 || text_at(v, h->closed_peers) == nullptr) {
        return bad(v, "its header is invalid", h->flags);
    }
    return status_ok();
}

static struct status check_process(const struct state_view *v)
{
    const char *text = rows(v, SNAPSHOT_TEXT);
    uint32_t size = count(v, SNAPSHOT_TEXT);
    if (size == 0 || text[size - 1] != '\0') {
        return bad(v, "its string table is not terminated", size);
    }
    TRY(check_fields(v));
    TRY(check_maps(v));
    TRY(check_shares(v));
    TRY(check_guards(v));
    TRY(check_specials(v));
    TRY(check_threads(v));
    TRY(check_descriptors(v));
    TRY(check_files(v));
    return snapshot_ranges_ascend(rows(v, SNAPSHOT_RANGES), count(v, SNAPSHOT_RANGES),
                                  v->header->memory_bytes)
               ? status_ok()
               : bad(v, "its working set is out of order", 0);
}

/* ---- The tree ---- */

struct state_tree {
    struct state_view parts[SNAPSHOT_PROCESSES_MAX];
    uint32_t count;
    uint32_t threads;
    uint8_t taken[SNAPSHOT_TID_MAX / 8 + 1]; /* a bit a number */
};

static const struct snapshot_header *find_process(const struct state_tree *t, uint32_t pid)
{
    for (uint32_t i = 0; i < t->count; i++) {
        if (t->parts[i].header->pid == pid) {
            return t->parts[i].header;
        }
    }
    return nullptr;
}

/* A child is made by its parent, in the parent's session, and may begin one of its own. */
static struct status check_family(const struct state_tree *t, const struct state_view *v)
{
    const struct snapshot_header *h = v->header;
    const struct snapshot_header *before = is_first(v) ? nullptr : v[-1].header;
    const struct snapshot_header *parent = find_process(t, h->parent);
    bool fits = is_first(v) ? h->pid == 1 && h->parent == 0 && (h->flags & SNAPSHOT_ENDED) == 0
                            : h->pid > before->pid && parent != nullptr && h->parent < h->pid &&
                                  (parent->flags & SNAPSHOT_ENDED) == 0;
    uint32_t around = parent != nullptr ? parent->session : 0;
    if (!fits || h->pid > SNAPSHOT_TID_MAX || (h->session != h->pid && h->session != around) ||
        h->exit_signal > SNAPSHOT_SIGNALS || h->death_signal > SNAPSHOT_SIGNALS ||
        h->exit_status > UINT16_MAX) {
        return bad(v, "an invalid process", h->pid);
    }
    if (h->common_fd != v->first->header->common_fd || h->common_fd > SNAPSHOT_DESCRIPTOR_MAX ||
        (h->common_fd < SNAPSHOT_DESCRIPTOR_FIRST && (h->common_fd != 0 || !is_first(v))) ||
        h->memory_bytes != v->first->header->memory_bytes ||
        h->processes != v->first->header->processes) {
        return bad(v, "a process that is inconsistent with the first process", h->pid);
    }
    return status_ok();
}

/* A group is led by one of its session; who leads a session leads his group. */
static struct status check_group(const struct state_tree *t, const struct state_view *v)
{
    const struct snapshot_header *h = v->header;
    const struct snapshot_header *leader = find_process(t, h->group);
    bool fits = h->group == 0 ? h->session == 0
                              : leader != nullptr && leader->group == h->group &&
                                    leader->session == h->session;
    return fits && (h->session != h->pid || h->group == h->pid)
               ? status_ok()
               : bad(v, "a process in an invalid group", h->pid);
}

static bool take_number(struct state_tree *t, uint32_t number)
{
    uint8_t *byte = &t->taken[number / 8];
    uint8_t bit = (uint8_t)(1U << number % 8);
    bool was_free = (*byte & bit) == 0;
    *byte |= bit;
    return was_free;
}

/* No two threads of the tree have one number. */
static struct status check_numbers(struct state_tree *t, const struct state_view *v)
{
    const struct snapshot_thread *threads = rows(v, SNAPSHOT_THREADS);
    if ((v->header->flags & SNAPSHOT_ENDED) != 0) {
        return take_number(t, v->header->pid) ? status_ok()
                                              : bad(v, "an invalid process", v->header->pid);
    }
    t->threads += count(v, SNAPSHOT_THREADS);
    for (uint32_t i = 0; i < count(v, SNAPSHOT_THREADS); i++) {
        if (t->threads > SNAPSHOT_THREADS_MAX || !take_number(t, threads[i].tid)) {
            return bad(v, "an invalid thread", i);
        }
    }
    return status_ok();
}

static struct status check_ended(const struct state_view *v)
{
    for (uint32_t i = 0; i < SNAPSHOT_SECTIONS_COUNT_; i++) {
        if (count(v, i) != 0) {
            return bad(v, "an exited process that still has state", v->header->pid);
        }
    }
    return v->header->flags == SNAPSHOT_ENDED ? status_ok()
                                              : bad(v, "its header is invalid", v->header->flags);
}

static struct status check_tree(struct state_tree *t, struct bytes state, struct errmsg *msg)
{
    while (state.size > 0) {
        struct state_view *v = &t->parts[t->count];
        if (t->count == SNAPSHOT_PROCESSES_MAX) {
            return status_fail(msg, STATUS_CORRUPT, "snapshot: too many processes");
        }
        TRY(check_header(state, msg));
        *v = (struct state_view){.header = (const void *)state.data, .first = t->parts, .msg = msg};
        t->count++;
        TRY(check_family(t, v));
        TRY((v->header->flags & SNAPSHOT_ENDED) != 0 ? check_ended(v) : check_process(v));
        TRY(check_numbers(t, v));
        state.data += v->header->part_bytes;
        state.size -= v->header->part_bytes;
    }
    if (t->count == 0 || t->count != t->parts[0].header->processes) {
        return status_fail(msg, STATUS_CORRUPT,
                           "snapshot: %u processes, but the list is incomplete", t->count);
    }
    for (uint32_t i = 0; i < t->count; i++) {
        TRY(check_group(t, &t->parts[i]));
    }
    return status_ok();
}

struct status snapshot_state_check(struct bytes state, struct errmsg *msg)
{
    struct state_tree t = {.count = 0};
    return check_tree(&t, state, msg);
}

struct snapshot_summary snapshot_state_summary(struct bytes state)
{
    struct snapshot_summary sum = {};
    while (state.size > 0) {
        const struct state_view v = {.header = (const void *)state.data};
        const struct snapshot_map *m = rows(&v, SNAPSHOT_MAPS);
        sum.processes++;
        sum.threads += count(&v, SNAPSHOT_THREADS);
        sum.maps += count(&v, SNAPSHOT_MAPS) + count(&v, SNAPSHOT_SHARES);
        sum.descriptors += count(&v, SNAPSHOT_DESCRIPTORS);
        sum.ranges += count(&v, SNAPSHOT_RANGES);
        sum.memory_bytes = v.header->memory_bytes;
        for (uint32_t i = 0; i < count(&v, SNAPSHOT_MAPS); i++) {
            sum.mapped_bytes += m[i].end - m[i].start;
        }
        state.data += v.header->part_bytes;
        state.size -= v.header->part_bytes;
    }
    return sum;
}
