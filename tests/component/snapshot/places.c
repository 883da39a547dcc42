#include "tests/component/snapshot/places.h"

#include "agent/snapshot/format/state.h"
#include "common/runner/runner_protocol.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/stat.h>

enum { INVOCATION_MS = 60000, ENTROPY_BYTES = 48 };

/* ---- Without cells ---- */

static void *world_place_start(char *const args[])
{
    struct world *w = malloc(sizeof *w);
    assert_non_null(w);
    world_start(w, args);
    return w;
}

static void *world_place_restore(const struct world_image *image)
{
    struct world *w = malloc(sizeof *w);
    assert_non_null(w);
    world_restore(w, image);
    return w;
}

static pid_t world_place_pid(void *process)
{
    return ((struct world *)process)->pid;
}

static void world_place_log(void *process)
{
    char text[WORLD_TEXT_BYTES];
    world_log(process, text, sizeof text);
    print_error("the log: %s\n", text);
}

static void world_place_send(void *process, const void *packet, size_t size)
{
    const struct world *w = process;
    if (send(w->channel_fd, packet, size, MSG_NOSIGNAL) != (ssize_t)size) {
        world_place_log(process);
        fail_msg("it does not listen");
    }
}

static size_t world_place_receive(void *process, char packet[PLACE_PACKET_BYTES])
{
    ssize_t got = world_receive(process, packet, PLACE_PACKET_BYTES - 1);
    if (got < 0) {
        world_place_log(process);
        fail_msg("no answer");
    }
    packet[got] = '\0';
    return (size_t)got;
}

static void world_place_stop(void *process)
{
    (void)world_stop(process);
    free(process);
}

const struct place place_world = {
    .guest = SNAPSHOT_GUEST,
    .runner = SNAPSHOT_RUNNERS "/skep_runner.py",
    .app = SNAPSHOT_APP,
    .start = world_place_start,
    .restore = world_place_restore,
    .pid = world_place_pid,
    .send = world_place_send,
    .receive = world_place_receive,
    .print_log = world_place_log,
    .stop = world_place_stop,
};

/* ---- What runs there ---- */

void *place_start_guest(const struct place *at, const char *action)
{
    char *const args[] = {(char *)(uintptr_t)at->guest, (char *)(uintptr_t)action, nullptr};
    char packet[PLACE_PACKET_BYTES];
    void *process = at->start(args);
    (void)at->receive(process, packet);
    assert_string_equal(packet, "ready");
    return process;
}

void place_ask(const struct place *at, void *process, const char *question,
               char answer[PLACE_PACKET_BYTES])
{
    at->send(process, question, strlen(question));
    (void)at->receive(process, answer);
}

void *place_start_python(const struct place *at, const char *handler)
{
    char *const args[] = {"/usr/bin/python3",
                          "-I",
                          "-B",
                          (char *)(uintptr_t)at->runner,
                          (char *)(uintptr_t)at->app,
                          (char *)(uintptr_t)handler,
                          nullptr};
    char packet[PLACE_PACKET_BYTES];
    void *process = at->start(args);
    (void)at->receive(process, packet);
    assert_int_equal(packet[0], RUNNER_READY);
    (void)at->receive(process, packet);
    assert_int_equal(packet[0], RUNNER_PARK);
    return process;
}

void place_freeze(const struct place *at, void *process, struct world_image *image)
{
    world_checkpoint(at->pid(process), image);
    if (image->exit_code != 0) {
        fail_msg("skep-checkpoint: exit %d: %s", image->exit_code, image->said);
    }
    struct stat st;
    struct errmsg msg = {""};
    assert_int_equal(fstat(image->state_fd, &st), 0);
    void *state = mmap(nullptr, (size_t)st.st_size, PROT_READ, MAP_PRIVATE, image->state_fd, 0);
    assert_true(state != MAP_FAILED);
    if (!status_is_ok(snapshot_state_check(bytes_of(state, (size_t)st.st_size), &msg))) {
        fail_msg("%s", msg.text);
    }
    assert_int_equal(munmap(state, (size_t)st.st_size), 0);
}

/* Sends one frame of the runner's protocol and takes the answer's data. */
static void exchange(const struct place *at, void *process, struct runner_header h,
                     const void *data, char answer[PLACE_PACKET_BYTES])
{
    uint8_t packet[RUNNER_HEADER_BYTES_MAX];
    struct bytes body = {};
    struct errmsg msg = {""};
    assert_in_range(h.size, 0, sizeof packet - RUNNER_HEADER_BYTES);
    h.flags = RUNNER_FLAG_FIRST;
    h.id = 1;
    (void)runner_header_encode(&h, packet);
    memcpy(packet + RUNNER_HEADER_BYTES, data, h.size);
    at->send(process, packet, RUNNER_HEADER_BYTES + h.size);
    size_t got = at->receive(process, answer);
    assert_true(status_is_ok(runner_packet_decode(bytes_of(answer, got), &h, &body, &msg)));
    if (h.status != STATUS_OK) {
        at->print_log(process);
        fail_msg("frame %u answered with %u: %.*s", h.type, h.status, (int)body.size,
                 (const char *)body.data);
    }
    memmove(answer, body.data, body.size);
    answer[body.size] = '\0';
}

void place_take_up(const struct place *at, void *process)
{
    uint8_t entropy[ENTROPY_BYTES];
    char answer[PLACE_PACKET_BYTES];
    assert_int_equal(getrandom(entropy, sizeof entropy, 0), sizeof entropy);
    exchange(at, process, (struct runner_header){.type = RUNNER_RESTORED, .size = sizeof entropy},
             entropy, answer);
}

void place_invoke(const struct place *at, void *process, const char *payload,
                  char output[PLACE_PACKET_BYTES])
{
    const struct runner_header invoke = {
        .type = RUNNER_INVOKE, .arg = INVOCATION_MS, .size = (uint32_t)strlen(payload)};
    exchange(at, process, invoke, payload, output);
}

/* ---- The promise ---- */

/* What is started, what a restored one is told first, and how it is asked. */
struct asked {
    void *(*start)(const struct place *at, const char *what);
    void (*take_up)(const struct place *at, void *process);
    void (*ask)(const struct place *at, void *process, const char *question,
                char answer[PLACE_PACKET_BYTES]);
};

static void guest_take_up(const struct place *, void *)
{
}

/* The first of them is the one that is right. */
static void all_agree(const struct place *at, const struct asked *a, void *const processes[],
                      size_t count, const char *question)
{
    char wanted[PLACE_PACKET_BYTES];
    char answer[PLACE_PACKET_BYTES];
    a->ask(at, processes[0], question, wanted);
    for (size_t i = 1; i < count; i++) {
        a->ask(at, processes[i], question, answer);
        assert_string_equal(answer, wanted);
    }
}

static void same_answers(const struct place *at, const struct asked *a, const char *what)
{
    struct world_image image;
    struct world_image again;
    enum { FRESH, FROZEN, CLONE, SECOND, ALL };
    void *processes[ALL];
    processes[FRESH] = a->start(at, what);
    processes[FROZEN] = a->start(at, what);
    place_freeze(at, processes[FROZEN], &image);
    processes[CLONE] = at->restore(&image);
    a->take_up(at, processes[CLONE]);
    all_agree(at, a, processes, SECOND, "1");
    place_freeze(at, processes[CLONE], &again);
    processes[SECOND] = at->restore(&again);
    a->take_up(at, processes[SECOND]);
    all_agree(at, a, processes, ALL, "2");
    all_agree(at, a, processes, ALL, "3");
    for (size_t i = 0; i < ALL; i++) {
        at->stop(processes[i]);
    }
    world_image_close(&image);
    world_image_close(&again);
}

void same_guest_answers(const struct place *at, const char *action)
{
    static const struct asked guest = {place_start_guest, guest_take_up, place_ask};
    same_answers(at, &guest, action);
}

void same_python_answers(const struct place *at, const char *handler)
{
    static const struct asked python = {place_start_python, place_take_up, place_invoke};
    same_answers(at, &python, handler);
}
