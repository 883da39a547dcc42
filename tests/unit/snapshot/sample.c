#include "tests/unit/snapshot/sample.h"

#include "common/check.h"

#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>

enum { CODE = 0x400000, PAGE = SAMPLE_PAGE_BYTES };

static void add(struct snapshot_draft *d, enum snapshot_section_kind section, const void *rows,
                size_t size)
{
    CHECK(status_is_ok(snapshot_draft_add(d, section, rows, size)));
}

static uint32_t text(struct snapshot_draft *d, const char *string)
{
    uint32_t offset = 0;
    CHECK(status_is_ok(snapshot_draft_text(d, string, &offset)));
    return offset;
}

static void add_memory(struct snapshot_draft *d)
{
    const struct snapshot_map maps[] = {
        {.start = CODE, .end = CODE + 2 * PAGE, .protection = PROT_READ | PROT_EXEC},
        {.start = CODE + 2 * PAGE,
         .end = CODE + 4 * PAGE,
         .offset = 2 * PAGE,
         .protection = PROT_READ | PROT_WRITE,
         .flags = SNAPSHOT_MAP_ANONYMOUS},
        {.start = 0x7f0000000000,
         .end = 0x7f0000000000 + PAGE,
         .offset = 4 * PAGE,
         .kind = SNAPSHOT_MAP_COPY,
         .protection = PROT_READ | PROT_WRITE,
         .flags = SNAPSHOT_MAP_SHARED},
        {.start = 0x7ffd00000000,
         .end = 0x7ffd00000000 + 33 * PAGE,
         .kind = SNAPSHOT_MAP_ZERO,
         .protection = PROT_READ | PROT_WRITE,
         .flags = SNAPSHOT_MAP_GROWS_DOWN | SNAPSHOT_MAP_LOCKED},
    };
    const struct snapshot_guard guards[] = {{0x7f0000000000, 0x7f0000000000 + PAGE}};
    const struct snapshot_share shares[] = {{.start = 0x7f0000000000 + 16 * PAGE,
                                             .end = 0x7f0000000000 + 18 * PAGE,
                                             .fd = 17,
                                             .protection = PROT_READ}};
    const struct snapshot_special specials[] = {
        {.start = 0x7ffd10000000 + 4 * PAGE, .bytes = 2 * PAGE},
        {.start = 0x7ffd10000000, .bytes = 4 * PAGE},
    };
    add(d, SNAPSHOT_MAPS, maps, sizeof maps);
    add(d, SNAPSHOT_SHARES, shares, sizeof shares);
    add(d, SNAPSHOT_SPECIALS, specials, sizeof specials);
    add(d, SNAPSHOT_GUARDS, guards, sizeof guards);
}

/* pid is the number of the first thread. */
static void add_threads(struct snapshot_draft *d, uint32_t pid)
{
    static const uint8_t registers[2 * SNAPSHOT_XSAVE_BYTES_MIN] = {0x7f, 0x03};
    const struct snapshot_thread threads[] = {
        {.tid = pid, .registers = {[16] = CODE}, .thread_pointer = CODE + 2 * PAGE, .name = "main"},
        {.tid = pid + 2,
         .registers = {[16] = CODE + 16},
         .signal_mask = 2,
         .name = "worker",
         .nice = 5,
         .policy = 3,
         .slack_ns = 50000,
         .processors = {2}},
    };
    const struct snapshot_action actions[SNAPSHOT_SIGNALS] = {
        [1] = {.handler = CODE + 32, .flags = 0x04000000, .restorer = CODE + 48}};
    const struct snapshot_aux auxv[] = {{.type = 6, .value = PAGE}, {0}};
    d->header.xsave_bytes = SNAPSHOT_XSAVE_BYTES_MIN;
    d->header.xsave_features = 3;
    add(d, SNAPSHOT_XSAVE, registers, sizeof registers);
    add(d, SNAPSHOT_THREADS, threads, sizeof threads);
    add(d, SNAPSHOT_ACTIONS, actions, sizeof actions);
    add(d, SNAPSHOT_AUXV, auxv, sizeof auxv);
}

static void add_files(struct snapshot_draft *d)
{
    const struct snapshot_descriptor fds[] = {
        {.fd = 4, .kind = SNAPSHOT_FD_FILE, .position = 12, .text = text(d, "/usr/lib/os-release")},
        {.fd = 5, .kind = SNAPSHOT_FD_COPY, .other = 4, .close_on_exec = 1},
        {.fd = 6, .kind = SNAPSHOT_FD_EVENT, .position = 1, .flags = O_RDWR},
        {.fd = 7, .kind = SNAPSHOT_FD_EPOLL, .flags = O_RDWR},
        {.fd = 8, .kind = SNAPSHOT_FD_PIPE, .other = 9, .offset = 5 * PAGE, .bytes = 6},
        {.fd = 9, .kind = SNAPSHOT_FD_SECOND, .other = 8, .flags = O_WRONLY},
        {.fd = 10,
         .kind = SNAPSHOT_FD_SOCKET,
         .other = SNAPSHOT_FD_NONE,
         .type = SOCK_STREAM,
         .send_bytes = 65536,
         .receive_us = 200000},
        {.fd = 11,
         .kind = SNAPSHOT_FD_TMPFILE,
         .flags = O_RDWR,
         .offset = 5 * PAGE,
         .bytes = 100,
         .mode = 0400},
        {.fd = 12,
         .kind = SNAPSHOT_FD_MEMFD,
         .flags = O_RDWR,
         .text = text(d, "scratch"),
         .mode = 0777,
         .seals = F_SEAL_SHRINK},
        {.fd = 13,
         .kind = SNAPSHOT_FD_LISTENER,
         .other = 0600,
         .position = 128,
         .text = text(d, "/tmp/listener"),
         .type = SOCK_STREAM},
        {.fd = 16, .kind = SNAPSHOT_FD_COPY, .other = 8},
        {.fd = 17, .kind = SNAPSHOT_FD_MEMFD, .bytes = PAGE, .text = text(d, "shared")},
        {.fd = 18, .kind = SNAPSHOT_FD_COPY, .other = 7},
    };
    const struct snapshot_watch watches[] = {{.epoll_fd = 7, .fd = 3, .data = 3, .events = 1},
                                             {.epoll_fd = 7, .fd = 8, .data = 8, .events = 1}};
    const struct snapshot_file files[] = {
        {.path = text(d, "/tmp/folder"), .mode = S_IFDIR | 0700},
        {.path = text(d, "/tmp/folder/file"),
         .mode = S_IFREG | 0600,
         .offset = 5 * PAGE,
         .bytes = 9,
         .changed_ns = UINT64_C(1700000000000000000)},
        {.path = text(d, "/dev/shm/link"), .mode = S_IFLNK | 0777, .target = text(d, "/tmp")},
    };
    add(d, SNAPSHOT_DESCRIPTORS, fds, sizeof fds);
    add(d, SNAPSHOT_WATCHES, watches, sizeof watches);
    add(d, SNAPSHOT_FILES, files, sizeof files);
}

static void fill_header(struct snapshot_header *h)
{
    *h = (struct snapshot_header){.memory_bytes = 6 * PAGE,
                                  .start_code = CODE,
                                  .end_code = CODE + PAGE,
                                  .start_data = CODE + 2 * PAGE,
                                  .end_data = CODE + 3 * PAGE,
                                  .start_brk = CODE + 4 * PAGE,
                                  .brk = CODE + 4 * PAGE,
                                  .start_stack = 0x7ffd00020000,
                                  .arg_start = 0x7ffd00020100,
                                  .arg_end = 0x7ffd00020110,
                                  .env_start = 0x7ffd00020110,
                                  .env_end = 0x7ffd00020200,
                                  .timers = {{.interval_us = 1000, .left_us = 2000000}},
                                  .limits = {[7] = {.soft = 100, .hard = 200}},
                                  .umask = 022,
                                  .dumpable = 1,
                                  .xsave_asked = UINT64_C(1) << 18,
                                  .common_fd = 16,
                                  .processes = SAMPLE_PROCESSES};
}

/* Has what process 1 has, of its memory too. */
static void fill_child(struct snapshot_draft *d)
{
    const struct snapshot_descriptor fds[] = {
        {.fd = 0, .kind = SNAPSHOT_FD_COMMON, .other = 16},
        {.fd = 5, .kind = SNAPSHOT_FD_COMMON, .other = 18, .close_on_exec = 1}};
    const struct snapshot_watch watch = {.epoll_fd = 5, .fd = 0, .data = 1, .events = 1};
    fill_header(&d->header);
    d->header.pid = 6;
    d->header.parent = 1;
    d->header.session = 6;
    d->header.group = 6;
    d->header.exit_signal = SIGCHLD;
    d->header.death_signal = SIGKILL;
    d->header.cwd = text(d, "/tmp");
    d->header.program = text(d, "/usr/bin/python3");
    add_memory(d);
    add_threads(d, 6);
    add(d, SNAPSHOT_DESCRIPTORS, fds, sizeof fds);
    add(d, SNAPSHOT_WATCHES, &watch, sizeof watch);
}

void sample_drafts(struct snapshot_draft drafts[SAMPLE_PROCESSES])
{
    struct snapshot_draft *d = &drafts[0];
    memset(drafts, 0, SAMPLE_PROCESSES * sizeof *drafts);
    fill_header(&d->header);
    d->header.pid = 1;
    d->header.cwd = text(d, "/app");
    d->header.program = text(d, "/usr/bin/python3");
    add_memory(d);
    add_threads(d, 1);
    add_files(d);
    fill_child(&drafts[1]);
    drafts[2].header = (struct snapshot_header){.flags = SNAPSHOT_ENDED,
                                                .memory_bytes = 6 * PAGE,
                                                .pid = 7,
                                                .parent = 6,
                                                .session = 6,
                                                .group = 6,
                                                .exit_signal = SIGCHLD,
                                                .exit_status = 0x700,
                                                .common_fd = 16,
                                                .processes = SAMPLE_PROCESSES};
}

static struct buffer drafts_encode(struct snapshot_draft drafts[SAMPLE_PROCESSES])
{
    struct buffer out = {};
    for (size_t i = 0; i < SAMPLE_PROCESSES; i++) {
        CHECK(status_is_ok(snapshot_draft_encode(&drafts[i], &out, nullptr)));
        snapshot_draft_close(&drafts[i]);
    }
    return out;
}

struct buffer sample_state(void)
{
    struct snapshot_draft drafts[SAMPLE_PROCESSES];
    sample_drafts(drafts);
    return drafts_encode(drafts);
}

struct buffer sample_state_with_connections(void)
{
    enum { HEAD_BYTES = sizeof(struct snapshot_tcp_end), KIND = SNAPSHOT_FD_TCP_CONNECTION };
    const struct snapshot_descriptor fds[SAMPLE_CONNECTION_ENDS] = {
        {.fd = 30, .kind = KIND, .other = 31, .type = AF_INET, .bytes = HEAD_BYTES},
        {.fd = 31,
         .kind = KIND,
         .other = 30,
         .type = AF_INET6,
         .position = SNAPSHOT_TCP_READS_SHUT | SNAPSHOT_TCP_WRITES_SHUT,
         .bytes = HEAD_BYTES + SNAPSHOT_TCP_UNREAD_BYTES_MAX},
        {.fd = 32, .kind = KIND, .other = SNAPSHOT_FD_NONE, .type = AF_INET, .bytes = HEAD_BYTES},
    };
    struct snapshot_draft drafts[SAMPLE_PROCESSES];
    sample_drafts(drafts);
    add(&drafts[0], SNAPSHOT_DESCRIPTORS, fds, sizeof fds);
    for (size_t i = 0; i < SAMPLE_PROCESSES; i++) {
        drafts[i].header.memory_bytes += SNAPSHOT_TCP_UNREAD_BYTES_MAX;
    }
    return drafts_encode(drafts);
}
