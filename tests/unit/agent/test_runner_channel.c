#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/instance/runner_channel.h"
#include "common/cleanup.h"
#include "common/mem.h"
#include "tests/unit/config/folder.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

static const struct id128 instance = {1, 1};

struct fixture {
    struct folder folder;
    char path[PATH_BYTES];
    uv_loop_t loop;
    uv_timer_t deadline;
    struct packet_batch batch;
    struct runner_channel channel;
    struct runner_frames remote; /* the runner's assembling */
    int fd;                      /* the runner's end */
    unsigned frames, cuts, sents, ends;
    struct runner_header last;
    struct buffer data;
    uint64_t cut_id, sent_id;
    uint64_t taken; /* frames that runner_take_all has seen */
    bool late, closed;
};

static void on_frame(void *data, const struct runner_frame *frame)
{
    struct fixture *f = data;
    f->frames++;
    f->last = (struct runner_header){.type = frame->type, .status = frame->status, .id = frame->id};
    f->data.size = 0;
    assert_true(status_is_ok(buffer_append(&f->data, frame->data.data, frame->data.size)));
}

static void on_cut(void *data, uint8_t, uint64_t id)
{
    struct fixture *f = data;
    f->cuts++;
    f->cut_id = id;
}

static void on_sent(void *data, uint8_t, uint64_t id)
{
    struct fixture *f = data;
    f->sents++;
    f->sent_id = id;
}

static void on_end(void *data)
{
    struct fixture *f = data;
    f->ends++;
}

static void on_closed(void *data)
{
    struct fixture *f = data;
    f->closed = true;
}

static void on_deadline(uv_timer_t *timer)
{
    struct fixture *f = timer->data;
    f->late = true;
}

static int setup(void **state)
{
    struct fixture *f = mem_must(mem_zalloc(1, sizeof *f));
    int ends[2];
    assert_int_equal(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends), 0);
    assert_int_equal(uv_loop_init(&f->loop), 0);
    assert_int_equal(uv_timer_init(&f->loop, &f->deadline), 0);
    f->deadline.data = f;
    assert_int_equal(uv_timer_start(&f->deadline, on_deadline, 30000, 0), 0);
    folder_open(&f->folder);
    assert_true(
        status_is_ok(packet_batch_open(&f->batch, folder_path(&f->folder, "received", f->path))));
    const struct runner_channel_events events = {f, on_frame, on_cut, on_sent, on_end};
    assert_true(status_is_ok(runner_channel_open(&f->channel, &f->loop, ends[0], instance,
                                                 &f->batch, &events, nullptr)));
    f->fd = ends[1];
    *state = f;
    return 0;
}

#define UNTIL(f, condition)                                                                        \
    while (!(condition)) {                                                                         \
        assert_false((f)->late);                                                                   \
        (void)uv_run(&(f)->loop, UV_RUN_ONCE);                                                     \
    }

static int teardown(void **state)
{
    struct fixture *f = *state;
    if (!f->channel.closing) {
        runner_channel_close(&f->channel, on_closed);
    }
    UNTIL(f, f->closed);
    uv_close((uv_handle_t *)&f->deadline, nullptr);
    (void)uv_run(&f->loop, UV_RUN_DEFAULT);
    assert_int_equal(uv_loop_close(&f->loop), 0);
    if (f->fd >= 0) {
        (void)close(f->fd);
    }
    runner_frames_close(&f->remote);
    buffer_close(&f->data);
    packet_batch_close(&f->batch);
    folder_close(&f->folder);
    mem_free(f);
    return 0;
}

/* The runner sends one packet. */
static void packet(const struct fixture *f, uint8_t flags, uint64_t id, const char *text)
{
    uint8_t bytes[RUNNER_PACKET_BYTES_MAX];
    const struct runner_header h = {
        .type = RUNNER_RESULT, .flags = flags, .id = id, .size = (uint32_t)strlen(text)};
    (void)runner_header_encode(&h, bytes);
    memcpy(bytes + RUNNER_HEADER_BYTES, text, strlen(text));
    size_t size = RUNNER_HEADER_BYTES + strlen(text);
    assert_int_equal(send(f->fd, bytes, size, MSG_NOSIGNAL), size);
}

/* The runner takes one packet; true when a frame is complete. */
static bool runner_take(struct fixture *f, struct runner_frame *frame)
{
    static uint8_t bytes[RUNNER_PACKET_BYTES_MAX];
    ssize_t n = recv(f->fd, bytes, sizeof bytes, MSG_DONTWAIT);
    bool complete = false;
    if (n > 0) {
        assert_true(status_is_ok(
            runner_frames_take(&f->remote, bytes_of(bytes, (size_t)n), frame, &complete, nullptr)));
    }
    return complete;
}

static void frames_arrive_whole(void **state)
{
    struct fixture *f = *state;
    packet(f, RUNNER_FLAG_FIRST, 1, "one");
    packet(f, RUNNER_FLAG_FIRST | RUNNER_FLAG_MORE, 2, "tw");
    packet(f, 0, 2, "o");
    UNTIL(f, f->frames == 2);
    assert_int_equal(f->last.id, 2);
    assert_int_equal(f->data.size, 3);
    assert_memory_equal(f->data.data, "two", 3);
}

static void more_than_a_batch_arrives(void **state)
{
    struct fixture *f = *state;
    enum { COUNT = 3 * PACKET_BATCH_MAX + 1 };
    for (unsigned i = 0; i < COUNT; i++) {
        packet(f, RUNNER_FLAG_FIRST, i, "x");
    }
    runner_channel_drain(&f->channel);
    assert_int_equal(f->frames, COUNT);
}

static void the_tail_of_a_lost_frame_is_told(void **state)
{
    struct fixture *f = *state;
    packet(f, RUNNER_FLAG_MORE, 7, "mid");
    packet(f, 0, 7, "end");
    UNTIL(f, f->cuts == 1);
    assert_int_equal(f->cut_id, 7);
    assert_int_equal(f->frames, 0);
}

static void the_next_agent_sees_the_frames_that_the_last_receive_ended(void **state)
{
    struct fixture *f = *state;
    packet(f, RUNNER_FLAG_FIRST, 1, "one");
    packet(f, 0, 2, "end");
    packet(f, RUNNER_FLAG_FIRST | RUNNER_FLAG_MORE, 3, "begun");
    struct packet packets[PACKET_BATCH_MAX];
    assert_int_equal(packet_batch_receive(&f->batch, f->channel.fd, instance, packets), 3);
    packet_batch_close(&f->batch);

    assert_true(status_is_ok(packet_batch_open(&f->batch, f->path)));
    struct runner_header frames[PACKET_BATCH_MAX];
    assert_int_equal(packet_batch_former(&f->batch, instance, frames), 2);
    assert_int_equal(frames[0].id, 1);
    assert_int_equal(frames[1].id, 2);

    const struct id128 other = {2, 2};
    assert_int_equal(packet_batch_former(&f->batch, other, frames), 0);
    assert_int_equal(packet_batch_receive(&f->batch, f->channel.fd, other, packets), -1);
    assert_int_equal(packet_batch_former(&f->batch, instance, frames), 2);
    packet_batch_close(&f->batch);

    assert_true(status_is_ok(packet_batch_open(&f->batch, f->path)));
    assert_int_equal(packet_batch_former(&f->batch, other, frames), 0);
}

static void no_data_of_a_frame_gets_into_the_file(void **state)
{
    struct fixture *f = *state;
    packet(f, RUNNER_FLAG_FIRST, 1, "zzzz");
    UNTIL(f, f->frames == 1);
    char content[1024];
    AUTO_CLOSE int fd = open(f->path, O_RDONLY | O_CLOEXEC);
    ssize_t size = read(fd, content, sizeof content);
    assert_in_range(size, 1, sizeof content - 1);
    assert_null(memchr(content, 'z', (size_t)size));
}

static void frames_arrive_without_the_file(void **state)
{
    struct fixture *f = *state;
    packet_batch_close(&f->batch);
    assert_true(
        status_is_ok(packet_batch_open(&f->batch, folder_path(&f->folder, "no/file", f->path))));
    packet(f, RUNNER_FLAG_FIRST, 7, "one");
    UNTIL(f, f->frames == 1);
    assert_int_equal(f->last.id, 7);
}

static void a_batch_opens_without_room_on_disk_but_not_without_memory(void **state)
{
    struct fixture *f = *state;
    packet_batch_close(&f->batch);
    mem_fault(0, 1);
    assert_int_equal(packet_batch_open(&f->batch, f->path).code, STATUS_NOMEM);
    assert_int_equal(mem_fault_clear(), 1);
    assert_null(f->batch.heads);
    /* A pipe opens, and no room can be reserved in it. */
    assert_int_equal(mkfifo(folder_path(&f->folder, "pipe", f->path), 0600), 0);
    assert_true(status_is_ok(packet_batch_open(&f->batch, f->path)));
    packet(f, RUNNER_FLAG_FIRST, 7, "one");
    UNTIL(f, f->frames == 1);
    assert_int_equal(f->last.id, 7);
}

static void garbage_is_passed_over(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(send(f->fd, "garbage", 7, MSG_NOSIGNAL), 7);
    packet(f, RUNNER_FLAG_FIRST, 1, "one");
    UNTIL(f, f->frames == 1);
    assert_int_equal(f->channel.packets_bad, 1);
}

static void a_small_frame_goes_at_once(void **state)
{
    struct fixture *f = *state;
    const struct runner_frame frame = {
        .type = RUNNER_INVOKE, .id = 5, .arg = 9, .data = bytes_of("in", 2)};
    bool queued = true;
    assert_true(status_is_ok(runner_channel_send(&f->channel, &frame, &queued)));
    assert_false(queued);
    struct runner_frame got;
    assert_true(runner_take(f, &got));
    assert_int_equal(got.id, 5);
    assert_int_equal(got.arg, 9);
    assert_int_equal(got.data.size, 2);
    assert_int_equal(f->sents, 0);
}

static void what_does_not_fit_waits_and_arrives_in_order(void **state)
{
    struct fixture *f = *state;
    uint8_t *data = malloc(RUNNER_FRAME_BYTES_MAX);
    for (size_t i = 0; i < RUNNER_FRAME_BYTES_MAX; i++) {
        data[i] = (uint8_t)(i * 31 >> 3);
    }
    const struct runner_frame big = {
        .type = RUNNER_INVOKE, .id = 1, .data = bytes_of(data, RUNNER_FRAME_BYTES_MAX)};
    const struct runner_frame small = {.type = RUNNER_INVOKE, .id = 2};
    bool queued = false;
    assert_true(status_is_ok(runner_channel_send(&f->channel, &big, &queued)));
    assert_true(queued);
    queued = false;
    assert_true(status_is_ok(runner_channel_send(&f->channel, &small, &queued)));
    assert_true(queued);
    struct runner_frame got;
    while (!runner_take(f, &got)) {
        assert_false(f->late);
        (void)uv_run(&f->loop, UV_RUN_NOWAIT);
    }
    assert_int_equal(got.id, 1);
    assert_int_equal(got.data.size, RUNNER_FRAME_BYTES_MAX);
    assert_memory_equal(got.data.data, data, RUNNER_FRAME_BYTES_MAX);
    while (!runner_take(f, &got)) {
        assert_false(f->late);
        (void)uv_run(&f->loop, UV_RUN_NOWAIT);
    }
    assert_int_equal(got.id, 2);
    assert_int_equal(f->sents, 2);
    assert_int_equal(f->channel.queue_bytes, 0);
    free(data);
}

/* Gathers an invocation whose bytes are its id, every third with such a trace; returns whether it
 * was queued. */
static bool gather(struct fixture *f, uint64_t id, size_t size)
{
    uint8_t data[RUNNER_CHANNEL_GATHER_BYTES_MAX + 1];
    uint8_t trace[RUNNER_TRACE_HEAD_BYTES + 8 + TRACE_PARENT_BYTES]; /* valid with any flags */
    memset(data, (uint8_t)id, size);
    memset(trace, (uint8_t)id, sizeof trace);
    const struct runner_frame frame = {.type = RUNNER_INVOKE,
                                       .id = id,
                                       .data = bytes_of(data, size),
                                       .invocation = {1, id},
                                       .trace = bytes_of(trace, id % 3 == 0 ? sizeof trace : 0)};
    bool queued = false;
    assert_true(status_is_ok(runner_channel_gather(&f->channel, &frame, &queued)));
    return queued;
}

/* The runner takes what is there, whose ids must count from 1. Returns how many receives it was. */
static unsigned runner_take_all(struct fixture *f)
{
    static uint8_t bytes[RUNNER_PACKET_BYTES_MAX + 1];
    unsigned count = 0;
    for (ssize_t n; (n = recv(f->fd, bytes, sizeof bytes, MSG_DONTWAIT)) > 0; count++) {
        struct bytes rest = bytes_of(bytes, (size_t)n);
        bool bundled = runner_bundle_open(rest, &rest);
        while (rest.size > 0) {
            struct runner_header h;
            struct bytes data;
            assert_true(
                status_is_ok(runner_packet_decode(runner_bundle_next(&rest), &h, &data, nullptr)));
            assert_int_equal(h.id, ++f->taken);
            assert_true(!bundled || (h.type == RUNNER_INVOKE && h.invocation.low == h.id));
            assert_true(data.size == 0 || data.data[data.size - 1] == (uint8_t)h.id);
            assert_true(h.invocation.low % 3 != 0 || h.invocation.low == 0 ||
                        h.trace.data[h.trace.size - 1] == (uint8_t)h.id);
        }
    }
    return count;
}

static void the_first_of_a_turn_goes_at_once_and_the_others_together(void **state)
{
    struct fixture *f = *state;
    assert_false(gather(f, 1, 10));
    assert_true(gather(f, 2, 0));
    assert_true(gather(f, 3, RUNNER_CHANNEL_GATHER_BYTES_MAX));
    assert_int_equal(runner_take_all(f), 1);
    assert_int_equal(f->sents, 0);
    (void)uv_run(&f->loop, UV_RUN_NOWAIT);
    assert_int_equal(runner_take_all(f), 1);
    assert_int_equal(f->taken, 3);
    assert_int_equal(f->sents, 2);
    assert_false(gather(f, 4, 10));
}

static void no_frame_overtakes_what_is_gathered(void **state)
{
    struct fixture *f = *state;
    assert_false(gather(f, 1, 10));
    assert_true(gather(f, 2, 10));
    assert_false(gather(f, 3, RUNNER_CHANNEL_GATHER_BYTES_MAX + 1));
    assert_true(gather(f, 4, 10));
    const struct runner_frame stop = {.type = RUNNER_STOP, .id = 5};
    bool queued = true;
    assert_true(status_is_ok(runner_channel_send(&f->channel, &stop, &queued)));
    assert_false(queued);
    assert_int_equal(runner_take_all(f), 5);
}

static void what_is_gathered_leaves_before_a_close(void **state)
{
    struct fixture *f = *state;
    assert_false(gather(f, 1, 10));
    assert_true(gather(f, 2, 10));
    runner_channel_close(&f->channel, on_closed);
    assert_int_equal(f->sents, 1);
    assert_int_equal(runner_take_all(f), 2);
}

static void bundles_wait_for_a_full_socket_in_order(void **state)
{
    struct fixture *f = *state;
    enum { COUNT = 2000 };
    const int room = 64 << 10;
    assert_int_equal(setsockopt(f->channel.fd, SOL_SOCKET, SO_SNDBUF, &room, sizeof room), 0);
    unsigned queued = 0;
    for (uint64_t id = 1; id <= COUNT; id++) {
        queued += gather(f, id, id % 100 == 0 ? RUNNER_CHANNEL_GATHER_BYTES_MAX + 1 : id * 2);
    }
    (void)uv_run(&f->loop, UV_RUN_NOWAIT);
    assert_true(f->sents < queued);
    while (f->taken < COUNT) {
        assert_false(f->late);
        (void)runner_take_all(f);
        (void)uv_run(&f->loop, UV_RUN_NOWAIT);
    }
    assert_int_equal(f->sents, queued);
    assert_int_equal(f->channel.queue_bytes, 0);
}

static void a_runner_that_refuses_a_bundle_is_still_heard(void **state)
{
    struct fixture *f = *state;
    assert_false(gather(f, 1, 10));
    assert_true(gather(f, 2, 10));
    assert_int_equal(shutdown(f->fd, SHUT_RD), 0);
    (void)uv_run(&f->loop, UV_RUN_NOWAIT);
    assert_int_equal(f->sents, 0);
    assert_int_equal(f->channel.queue_bytes, 0);
    packet(f, RUNNER_FLAG_FIRST, 1, "one");
    UNTIL(f, f->frames == 1);
    assert_int_equal(f->ends, 0);
}

static void a_runner_that_stops_reading_a_full_socket_is_still_heard(void **state)
{
    struct fixture *f = *state;
    static uint8_t data[RUNNER_FRAME_BYTES_MAX];
    const struct runner_frame big = {
        .type = RUNNER_INVOKE, .id = 1, .data = bytes_of(data, sizeof data)};
    bool queued = false;
    assert_true(status_is_ok(runner_channel_send(&f->channel, &big, &queued)));
    assert_true(queued);
    assert_int_equal(shutdown(f->fd, SHUT_RD), 0);
    while (recv(f->fd, data, sizeof data, MSG_DONTWAIT) > 0) {
    }
    UNTIL(f, f->channel.queue_bytes == 0);
    assert_int_equal(f->ends, 0);
    packet(f, RUNNER_FLAG_FIRST, 1, "one");
    UNTIL(f, f->frames == 1);
}

static void gathering_survives_oom(void **state)
{
    struct fixture *f = *state;
    assert_false(gather(f, 1, 10));
    const struct runner_frame frame = {.type = RUNNER_INVOKE, .id = 9};
    bool queued;
    mem_fault(0, 1);
    assert_int_equal(runner_channel_gather(&f->channel, &frame, &queued).code, STATUS_NOMEM);
    assert_int_equal(mem_fault_clear(), 1);
    assert_true(gather(f, 2, 10));
    (void)uv_run(&f->loop, UV_RUN_NOWAIT);
    assert_int_equal(runner_take_all(f), 2);
}

static void the_queue_has_a_limit(void **state)
{
    struct fixture *f = *state;
    uint8_t *data = calloc(1, RUNNER_FRAME_BYTES_MAX);
    const struct runner_frame big = {
        .type = RUNNER_INVOKE, .id = 1, .data = bytes_of(data, RUNNER_FRAME_BYTES_MAX)};
    bool queued;
    unsigned taken = 0;
    struct status s = status_ok();
    while (taken < 100 && status_is_ok(s)) {
        s = runner_channel_send(&f->channel, &big, &queued);
        taken += status_is_ok(s);
    }
    assert_int_equal(s.code, STATUS_LIMIT);
    assert_int_equal(taken, RUNNER_CHANNEL_QUEUE_BYTES_MAX / RUNNER_FRAME_BYTES_MAX - 1);
    free(data);
}

static void a_frame_over_the_limit_is_refused(void **state)
{
    struct fixture *f = *state;
    uint8_t *data = calloc(1, RUNNER_FRAME_BYTES_MAX + 1);
    const struct runner_frame big = {.type = RUNNER_INVOKE,
                                     .data = bytes_of(data, RUNNER_FRAME_BYTES_MAX + 1)};
    bool queued;
    assert_int_equal(runner_channel_send(&f->channel, &big, &queued).code, STATUS_LIMIT);
    free(data);
}

static void the_runners_end_is_told_once(void **state)
{
    struct fixture *f = *state;
    packet(f, RUNNER_FLAG_FIRST, 1, "last words");
    (void)close(f->fd);
    f->fd = -1;
    UNTIL(f, f->ends == 1);
    assert_int_equal(f->frames, 1);
    const struct runner_frame frame = {.type = RUNNER_STOP};
    bool queued;
    assert_int_equal(runner_channel_send(&f->channel, &frame, &queued).code, STATUS_UNAVAILABLE);
    runner_channel_drain(&f->channel);
    assert_int_equal(f->ends, 1);
}

/* The kernel tells of what the runner has not read before it gives what the runner has sent. */
static void runner_answers_and_dies_with_input_unread(struct fixture *f)
{
    assert_false(gather(f, 2, 10));
    packet(f, RUNNER_FLAG_FIRST, 1, "last words");
    (void)close(f->fd);
    f->fd = -1;
}

static void a_result_outlives_a_runner_with_unread_input(void **state)
{
    struct fixture *f = *state;
    runner_answers_and_dies_with_input_unread(f);
    UNTIL(f, f->ends == 1);
    assert_int_equal(f->frames, 1);
}

static void a_drain_finds_the_result_of_a_runner_with_unread_input(void **state)
{
    struct fixture *f = *state;
    runner_answers_and_dies_with_input_unread(f);
    runner_channel_drain(&f->channel);
    assert_int_equal(f->frames, 1);
}

/* A cell may not have the agent close things for it. */
static void a_runner_that_passes_descriptors_is_not_heard_any_more(void **state)
{
    struct fixture *f = *state;
    union {
        char room[CMSG_SPACE(sizeof(int))];
        struct cmsghdr align;
    } control = {.room = ""};
    char byte = 0;
    struct iovec part = {&byte, 1};
    struct msghdr m = {.msg_iov = &part,
                       .msg_iovlen = 1,
                       .msg_control = control.room,
                       .msg_controllen = sizeof control.room};
    struct cmsghdr *c = CMSG_FIRSTHDR(&m);
    c->cmsg_level = SOL_SOCKET;
    c->cmsg_type = SCM_RIGHTS;
    c->cmsg_len = CMSG_LEN(sizeof f->fd);
    memcpy(CMSG_DATA(c), &f->fd, sizeof f->fd);
    assert_int_equal(sendmsg(f->fd, &m, 0), 1);
    packet(f, RUNNER_FLAG_FIRST, 1, "more");
    UNTIL(f, f->ends == 1);
    assert_int_equal(f->frames, 0);
}

int main(void)
{
#define T(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
    const struct CMUnitTest tests[] = {
        T(frames_arrive_whole),
        T(more_than_a_batch_arrives),
        T(the_tail_of_a_lost_frame_is_told),
        T(the_next_agent_sees_the_frames_that_the_last_receive_ended),
        T(no_data_of_a_frame_gets_into_the_file),
        T(frames_arrive_without_the_file),
        T(a_batch_opens_without_room_on_disk_but_not_without_memory),
        T(garbage_is_passed_over),
        T(a_small_frame_goes_at_once),
        T(what_does_not_fit_waits_and_arrives_in_order),
        T(the_first_of_a_turn_goes_at_once_and_the_others_together),
        T(no_frame_overtakes_what_is_gathered),
        T(what_is_gathered_leaves_before_a_close),
        T(bundles_wait_for_a_full_socket_in_order),
        T(a_runner_that_refuses_a_bundle_is_still_heard),
        T(a_runner_that_stops_reading_a_full_socket_is_still_heard),
        T(gathering_survives_oom),
        T(the_queue_has_a_limit),
        T(a_frame_over_the_limit_is_refused),
        T(the_runners_end_is_told_once),
        T(a_result_outlives_a_runner_with_unread_input),
        T(a_drain_finds_the_result_of_a_runner_with_unread_input),
        T(a_runner_that_passes_descriptors_is_not_heard_any_more),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
