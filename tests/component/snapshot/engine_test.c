/* Real programs are frozen and brought back; a restored one must answer exactly as one that was
 * never frozen. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/component/snapshot/places.h"

#include "agent/snapshot/format/layout.h"
#include "common/clock.h"

#include <string.h>
#include <unistd.h>

enum { CLONES = 50 };

static const struct place *const at = &place_world;

static void asked_says(void *process, const char *question, const char *wanted)
{
    char answer[PLACE_PACKET_BYTES];
    place_ask(at, process, question, answer);
    assert_string_equal(answer, wanted);
}

static void same_answers(const char *action)
{
    same_guest_answers(at, action);
}

static void a_heap_survives(void **)
{
    same_answers("heap");
}

/* What the first clone wrote to is the second one's own before it has run. */
static void a_working_set_is_there_from_the_start(void **)
{
    struct world_image image;
    char wanted[PLACE_PACKET_BYTES];
    void *frozen = place_start_guest(at, "heap");
    place_freeze(at, frozen, &image);
    void *clone = at->restore(&image);
    place_ask(at, clone, "go", wanted);
    size_t learnt = world_image_learn(&image, at->pid(clone));
    assert_true(learnt > 0);
    void *second = at->restore(&image);
    uint64_t until = clock_now_us(clock_real()) + (uint64_t)WORLD_DEADLINE_MS * 1000;
    while (world_image_touched(&image, at->pid(second)) < learnt) {
        assert_true(clock_now_us(clock_real()) < until);
    }
    asked_says(second, "go", wanted);
    at->stop(frozen);
    at->stop(clone);
    at->stop(second);
    world_image_close(&image);
}

static void threads_survive(void **)
{
    same_answers("threads");
}

static void descriptors_survive(void **)
{
    same_answers("files");
}

static void redirected_output_stays_so(void **)
{
    same_answers("redirected");
}

/* A program that kept a descriptor of its log writes to that of the new cell. */
static void a_clone_has_a_log_of_its_own(void **)
{
    struct world_image image;
    char text[PLACE_PACKET_BYTES];
    void *frozen = place_start_guest(at, "redirected");
    place_freeze(at, frozen, &image);
    void *clone = at->restore(&image);
    place_ask(at, clone, "1", text);
    world_log(clone, text, sizeof text);
    assert_string_equal(text, "logged\n");
    world_log(frozen, text, sizeof text);
    assert_string_equal(text, "");
    at->stop(frozen);
    at->stop(clone);
    world_image_close(&image);
}

static void mapped_files_survive(void **)
{
    same_answers("mapped");
}

static void memory_at_two_addresses_stays_one(void **)
{
    same_answers("mirrored");
}

static void a_restored_process_is_what_a_cold_one_is(void **)
{
    same_answers("traits");
}

/* On arm64, with the keys of pointer authentication, which the program cannot replace. */
static void special_registers_survive(void **)
{
    same_answers("processor");
}

static void signals_and_stacks_survive(void **)
{
    same_answers("signals");
}

/* Children and theirs, with threads between them: each under its number, in its session and
 * group. */
static void families_survive(void **)
{
    same_answers("family");
}

/* Memory, positions in files, and what epoll looks at. */
static void what_processes_share_stays_shared(void **)
{
    same_answers("sharing");
}

/* Those that ended before are told once, and their parent hears of those that end later. */
static void the_ends_of_children_are_told(void **)
{
    same_answers("ends");
}

static void python_functions_survive(void **)
{
    same_python_answers(at, "table.py:answer");
}

/* With copied memory, advice does what it always did, and everything else works as well. */
static void eager_restores_have_plain_memory(void **)
{
    static const char *const actions[] = {"advice", "signals", "threads"};
    const uint32_t eager = SNAPSHOT_EAGER;
    for (size_t i = 0; i < countof(actions); i++) {
        struct world_image image;
        char wanted[PLACE_PACKET_BYTES];
        void *original = place_start_guest(at, actions[i]);
        place_freeze(at, original, &image);
        assert_int_equal(
            pwrite(image.state_fd, &eager, sizeof eager, offsetof(struct snapshot_header, flags)),
            sizeof eager);
        void *clone = at->restore(&image);
        place_ask(at, original, "go", wanted);
        asked_says(clone, "go", wanted);
        at->stop(clone);
        at->stop(original);
        world_image_close(&image);
    }
}

/* A skep-checkpoint that is killed while it copies memory leaves the process as it was. */
static void a_killed_checkpoint_harms_nobody(void **)
{
    char wanted[PLACE_PACKET_BYTES];
    void *fresh = place_start_guest(at, "heap");
    void *frozen = place_start_guest(at, "heap");
    world_checkpoint_killed(at->pid(frozen));
    place_ask(at, fresh, "go", wanted);
    asked_says(frozen, "go", wanted);
    at->stop(frozen);
    at->stop(fresh);
}

/* Clones of one image share its pages and nothing else. */
static void many_clones_at_once(void **)
{
    void *clones[CLONES];
    struct world_image image;
    void *original = place_start_guest(at, "ping");
    place_freeze(at, original, &image);
    for (size_t i = 0; i < CLONES; i++) {
        clones[i] = at->restore(&image);
    }
    for (size_t i = 0; i < CLONES; i++) {
        asked_says(clones[i], "a", "a 1");
        asked_says(clones[i], "b", "b 2");
    }
    for (size_t i = 0; i < CLONES; i++) {
        at->stop(clones[i]);
    }
    at->stop(original);
    world_image_close(&image);
}

/* Each thing that cannot be carried is named, and the process goes on. */
static void refusals_name_the_thing(void **)
{
    static const struct {
        const char *action;
        const char *said;
    } cases[] = {
        {"unaccepted", "a TCP listener with pending connections (descriptor 4)"},
        {"unbound", "a TCP socket (descriptor 4)"},
        {"backlog", "a TCP connection that no process has accepted (descriptor 4)"},
        {"congested",
         "a TCP connection with more unread data than its receiver holds (descriptor 4)"},
        {"urgent", "a TCP connection with urgent data (descriptor 6)"},
        {"udp", "a UDP socket (descriptor 4)"},
        {"unix", "a Unix socket without a connection (descriptor 4)"},
        {"timerfd", "a timerfd (descriptor 4)"},
        {"timer", "a POSIX timer (timer_create)"},
        {"shut", "a Unix socket that is closed in one direction (descriptor 4)"},
        {"client", "a Unix socket whose other end leads elsewhere (descriptor 4)"},
        {"caller", "a Unix socket with pending connections (descriptor 4)"},
        {"inotify", "an inotify watch (descriptor 4)"},
        {"signalfd", "a signalfd (descriptor 4)"},
        {"pending", "a pending signal (12)"},
        {"lock", "a locked file (descriptor 4)"},
        {"async", "a descriptor that sends signals (descriptor 4)"},
        {"orphan", "process 3 (snapshot_guest): a process in a session that its parent is not in"},
        {"stopped", "a child process: a stopped process (signal 19)"},
        {"gap", "process 9000 (snapshot_guest): a thread with ID 9000, above 8192"},
        {"window", "memory in the address range reserved for restoring snapshots (no file, address "
                   "0x100000100000)"},
    };
    for (size_t i = 0; i < countof(cases); i++) {
        struct world_image image;
        void *process = place_start_guest(at, cases[i].action);
        world_checkpoint(at->pid(process), &image);
        if (image.exit_code != 1) {
            fail_msg("%s: exit %d: %s", cases[i].action, image.exit_code, image.said);
        }
        image.said[strlen(cases[i].said)] = '\0';
        assert_string_equal(image.said, cases[i].said);
        asked_says(process, "on", "on 1");
        at->stop(process);
        world_image_close(&image);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_heap_survives),
        cmocka_unit_test(a_working_set_is_there_from_the_start),
        cmocka_unit_test(threads_survive),
        cmocka_unit_test(descriptors_survive),
        cmocka_unit_test(redirected_output_stays_so),
        cmocka_unit_test(a_clone_has_a_log_of_its_own),
        cmocka_unit_test(mapped_files_survive),
        cmocka_unit_test(memory_at_two_addresses_stays_one),
        cmocka_unit_test(a_restored_process_is_what_a_cold_one_is),
        cmocka_unit_test(special_registers_survive),
        cmocka_unit_test(signals_and_stacks_survive),
        cmocka_unit_test(python_functions_survive),
        cmocka_unit_test(families_survive),
        cmocka_unit_test(what_processes_share_stays_shared),
        cmocka_unit_test(the_ends_of_children_are_told),
        cmocka_unit_test(eager_restores_have_plain_memory),
        cmocka_unit_test(a_killed_checkpoint_harms_nobody),
        cmocka_unit_test(many_clones_at_once),
        cmocka_unit_test(refusals_name_the_thing),
    };
    if (geteuid() != 0) {
        return 0; /* Namespaces and ptrace need root. */
    }
    return cmocka_run_group_tests_name("snapshot_engine", tests, nullptr, nullptr);
}
