/* What a function's code may do with its runner's channel, in any order, with the agent's real
 * instance at the other end; its cell is a socket here, and its process an eventfd. The first u8
 * says what kind of instance it is; then come steps: u8 kind | three u8 that select something.
 *
 * Checked: an instance is ready at most once, with no more concurrency than it was given; each
 * invocation that was handed over has at most one result, and there is none of any other; the end
 * is told once, and nothing after it. */
#include "agent/cell/common/fd_packet.h"
#include "agent/instance/instance.h"
#include "common/check.h"
#include "common/file.h"
#include "common/function/package.h"
#include "common/log.h"
#include "tests/lib/fuzz_folder.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { CONCURRENCY = 3, INVOCATIONS = 64, TOKENS = 8, STEPS_MAX = 200, TEXT_BYTES = 200 };

enum step {
    STEP_FRAME,  /* a whole frame of the runner */
    STEP_PART,   /* a packet with flags of its own */
    STEP_PACKET, /* any bytes */
    STEP_FDS,    /* a packet that brings a descriptor */
    STEP_READ,   /* the runner reads all that waits */
    STEP_INVOKE,
    STEP_CANCEL,
    STEP_STARTED, /* the cell says which process its runner is */
    STEP_EXITED,  /* the cell says that it has ended */
    STEP_STOP,
    STEP_CLOSE, /* the runner closes its end */
    STEP_LOOP,
    STEP_COUNT_
};

enum invocation { NEVER, RUNS, DONE };

struct world {
    uv_loop_t loop;
    struct instance_table *table;
    struct id128 id;
    int cell, runner, process; /* the other ends */
    uint64_t tokens[TOKENS];   /* that the runner has seen */
    unsigned tokens_count;
    enum invocation invocations[INVOCATIONS];
    unsigned invocations_count;
    bool ready, ended, closed;
    bool exited; /* the cell has said so: nothing that could write to the channel is left */
};

/* ---- What the agent's instance tells ---- */

static void on_ready(void *data, struct id128 instance, const struct instance_made *made)
{
    struct world *w = data;
    CHECK(id_compare(instance, w->id) == 0);
    CHECK(!w->ready && !w->ended);
    CHECK(made->concurrency >= 1 && made->concurrency <= CONCURRENCY);
    w->ready = true;
}

static void on_parked(void *data, struct id128 instance, int pid, struct status, const char *why)
{
    const struct world *w = data;
    CHECK(id_compare(instance, w->id) == 0 && !w->ended);
    CHECK(pid > 0 || why[0] != '\0' || strlen(why) <= RUNNER_ERROR_BYTES_MAX);
}

static void on_ended(void *data, struct id128 instance, enum status_code code, const char *message)
{
    struct world *w = data;
    CHECK(id_compare(instance, w->id) == 0 && !w->ended);
    CHECK(code == STATUS_OK || message[0] != '\0');
    w->ended = true;
}

static void on_result(void *data, const struct result *r)
{
    struct world *w = data;
    CHECK(!w->ended);
    CHECK(r->invocation.low < w->invocations_count && w->invocations[r->invocation.low] == RUNS);
    CHECK(r->output.size <= RUNNER_FRAME_BYTES_MAX);
    CHECK(strlen(r->message) <= RUNNER_ERROR_BYTES_MAX);
    w->invocations[r->invocation.low] = DONE;
}

static void on_background(void *data, struct id128 instance, uint64_t)
{
    const struct world *w = data;
    CHECK(id_compare(instance, w->id) == 0 && !w->ended);
}

static void on_closed(void *data)
{
    struct world *w = data;
    w->closed = true;
}

/* ---- Steps ---- */

/* Of an invocation that the runner knows, or small and wrong. */
static uint64_t token_of(const struct world *w, uint8_t n)
{
    return n < 192 ? w->tokens[n % TOKENS] : n % 4U;
}

static void runner_send(const struct world *w, const struct runner_header *h)
{
    static const uint8_t text[TEXT_BYTES];
    uint8_t packet[RUNNER_HEADER_BYTES_MAX + TEXT_BYTES];
    size_t head = runner_header_encode(h, packet);
    memcpy(packet + head, text, h->size);
    (void)send(w->runner, packet, head + h->size, MSG_DONTWAIT | MSG_NOSIGNAL);
}

static void step_frame(const struct world *w, const uint8_t *p, bool part)
{
    static const uint8_t types[] = {RUNNER_READY, RUNNER_RESULT, RUNNER_RESTORED, RUNNER_PARK,
                                    RUNNER_WARM,  RUNNER_RESULT, RUNNER_INVOKE,   RUNNER_STOP};
    const struct runner_header h = {.type = p[0] >= 240 ? RUNNER_BUSY : types[p[0] % 8],
                                    .flags = part ? p[0] / 8 % 4 : RUNNER_FLAG_FIRST,
                                    .status = p[2] % 32,
                                    .size = p[2] < 128    ? 0
                                            : p[2] == 128 ? 8
                                                          : p[2] % TEXT_BYTES,
                                    .id = token_of(w, p[1]),
                                    .arg = p[1]};
    runner_send(w, &h);
}

static void step_fds(const struct world *w)
{
    const struct runner_header h = {.type = RUNNER_READY, .flags = RUNNER_FLAG_FIRST, .arg = 1};
    uint8_t packet[RUNNER_HEADER_BYTES_MAX];
    size_t size = runner_header_encode(&h, packet);
    (void)fd_packet_send(w->runner, bytes_of(packet, size), &w->process, 1);
}

static void step_read(struct world *w)
{
    static uint8_t packet[RUNNER_PACKET_BYTES_MAX + RUNNER_NAME_BYTES];
    for (;;) {
        ssize_t size = recv(w->runner, packet, sizeof packet, MSG_DONTWAIT);
        struct runner_header h;
        struct bytes data;
        if (size <= 0) {
            return;
        }
        CHECK(
            status_is_ok(runner_packet_decode(bytes_of(packet, (size_t)size), &h, &data, nullptr)));
        if (h.type == RUNNER_INVOKE) {
            w->tokens[w->tokens_count++ % TOKENS] = h.id;
        }
    }
}

static void step_invoke(struct world *w, const uint8_t *p)
{
    static const uint8_t payload[3 * RUNNER_PACKET_DATA_MAX];
    const struct invoke v = {.invocation = {1, w->invocations_count},
                             .attempt = 1,
                             .instance = w->id,
                             .timeout_ms = 1000,
                             .durable = (p[0] & 1) != 0,
                             .payload = bytes_of(payload, p[1] * sizeof payload / UINT8_MAX)};
    if (w->invocations_count == INVOCATIONS) {
        return;
    }
    struct errmsg msg = {""};
    bool taken = status_is_ok(instance_table_invoke(w->table, &v, 1, &msg));
    CHECK(taken || msg.text[0] != '\0');
    w->invocations[w->invocations_count++] = taken ? RUNS : NEVER;
}

static void cell_says(const struct world *w, enum cell_event_kind kind, const uint8_t *p)
{
    const struct cell_event e = {
        .kind = kind, .end = p[0] % CELL_ENDS_COUNT_, .detail = p[1], .pid = INT_MAX};
    (void)send(w->cell, &e, sizeof e, MSG_DONTWAIT | MSG_NOSIGNAL);
}

static void step(struct world *w, enum step kind, const uint8_t *p)
{
    if (w->exited && kind <= STEP_READ) {
        return;
    }
    switch (kind) {
    case STEP_FRAME:
    case STEP_PART:
        step_frame(w, p, kind == STEP_PART);
        break;
    case STEP_PACKET:
        (void)send(w->runner, p, 3, MSG_DONTWAIT | MSG_NOSIGNAL);
        break;
    case STEP_FDS:
        step_fds(w);
        break;
    case STEP_READ:
        step_read(w);
        break;
    case STEP_INVOKE:
        step_invoke(w, p);
        break;
    case STEP_CANCEL:
        instance_table_cancel(w->table, w->id, (struct id128){1, p[0] % INVOCATIONS}, 1);
        break;
    case STEP_STARTED:
        cell_says(w, CELL_EVENT_STARTED, p);
        break;
    case STEP_EXITED:
        cell_says(w, CELL_EVENT_EXITED, p);
        w->exited = true;
        break;
    case STEP_STOP:
        instance_table_stop(w->table, w->id, (p[0] & 1) != 0);
        break;
    case STEP_CLOSE:
        (void)shutdown(w->runner, SHUT_WR);
        break;
    case STEP_LOOP:
    case STEP_COUNT_:
        break;
    }
    (void)uv_run(&w->loop, UV_RUN_NOWAIT);
}

/* ---- Beginning and end ---- */

static void pair_open(int ends[2])
{
    CHECK(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends) == 0);
}

/* A cell that waited blank becomes the instance's: no process is started. */
static void instance_begin(struct world *w, uint8_t kind)
{
    struct errmsg msg = {""};
    char attempts[INSTANCE_PATH_BYTES_MAX + 16];
    int cell[2], runner[2];
    const uint8_t hello = CELL_HELLO;
    struct agent_instance *i = instance_new(w->table, w->id);
    CHECK(i != nullptr && status_is_ok(instance_folder_make(i->folder, true, &msg)));
    (void)snprintf(attempts, sizeof attempts, "%s/attempts", i->folder);
    CHECK(status_is_ok(attempt_file_create(&i->attempts, attempts, CONCURRENCY, &msg)));
    i->meta = (struct instance_meta){.instance = w->id, .concurrency = CONCURRENCY};
    i->begun_us = instance_now_us();
    i->own = kind % 3 != 0;
    i->park = kind % 3 == 1;
    pair_open(cell);
    pair_open(runner);
    w->cell = cell[0];
    w->runner = runner[0];
    w->process = eventfd(0, EFD_CLOEXEC);
    CHECK(w->process >= 0);
    i->blank.process = (struct cell_process){INT_MAX, fcntl(w->process, F_DUPFD_CLOEXEC, 0)};
    i->blank.client = (struct cell_client){.fd = cell[1], .open = true};
    i->spec_fd = file_in_memory("specification", bytes_of("{}", 2));
    CHECK(status_is_ok(instance_launch(i, &msg)));
    i->restoring = kind % 3 == 2;
    CHECK(fd_packet_send(w->cell, bytes_of(&hello, 1), &runner[1], 1) == 0);
    (void)close(runner[1]);
    (void)uv_run(&w->loop, UV_RUN_NOWAIT);
}

static void instance_finish(struct world *w)
{
    const uint64_t gone = 1;
    CHECK(write(w->process, &gone, sizeof gone) == (ssize_t)sizeof gone);
    while (instance_table_has(w->table, w->id)) {
        (void)uv_run(&w->loop, UV_RUN_ONCE);
    }
    CHECK(w->ended);
    (void)close(w->cell);
    (void)close(w->runner);
    (void)close(w->process);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct world w = {.id = {1, 1}};
    struct reader in = reader_of(bytes_of(data, size));
    char folder[FUZZ_FOLDER_BYTES];
    struct errmsg msg = {""};
    log_open("fuzz", LOG_LEVEL_ERROR, LOG_FORMAT_KV, STDERR_FILENO);
    fuzz_folder_make(folder);
    CHECK(uv_loop_init(&w.loop) == 0);
    const struct instance_table_config config = {
        .loop = &w.loop, .data = folder, .node = "n1", .cell_program = "/nothing"};
    const struct instance_table_events events = {.data = &w,
                                                 .ready = on_ready,
                                                 .parked = on_parked,
                                                 .ended = on_ended,
                                                 .result = on_result,
                                                 .background = on_background};
    CHECK(status_is_ok(instance_table_open(&w.table, &config, &events, &msg)));
    instance_begin(&w, reader_u8(&in));
    for (unsigned i = 0; i < STEPS_MAX && in.rest.size >= 4; i++) {
        enum step kind = reader_u8(&in) % STEP_COUNT_;
        step(&w, kind, reader_bytes(&in, 3).data);
    }
    instance_finish(&w);
    instance_table_close(w.table, on_closed, &w);
    while (!w.closed) {
        (void)uv_run(&w.loop, UV_RUN_ONCE);
    }
    CHECK(uv_loop_close(&w.loop) == 0);
    CHECK(status_is_ok(package_remove(folder, &msg)));
    return 0;
}
