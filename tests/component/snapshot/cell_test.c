/* The same in real cells: frozen by root outside, restored under the cell's own filter, as its
 * user. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/component/snapshot/places.h"
#include "tests/lib/cell_once.h"

#include "agent/cell/common/cgroup.h"
#include "agent/cell/filter/restored_memory.h"
#include "agent/snapshot/format/address_space.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/socket.h>
#include <unistd.h>

enum { DEADLINE_MS = 60000, HOUR_S = 3600, CELLS_MAX = 64, MEMORY_BYTES = 512 << 20 };

/* Cells outlive their parent: those of a test that failed are ended behind the last one. */
static struct cell_once cells_open[CELLS_MAX];
static char group[64];
static bool with_gpu; /* Only then can one thread name another. */

static struct cell_once *unused_cell(void)
{
    for (size_t i = 0; i < CELLS_MAX; i++) {
        if (cells_open[i].folder[0] == '\0') {
            return &cells_open[i];
        }
    }
    fail_msg("more than %d cells", (int)CELLS_MAX);
    return nullptr;
}

/* Starts the program, or what the image holds. */
static void *start(char *const args[], const struct cell_restore *restore)
{
    static unsigned serial;
    static char *env[] = {"SKEP_SNAPSHOT=memory"};
    struct cell_once *c = unused_cell();
    cell_once_open(c, group, serial++);
    c->spec.args = (char **)(uintptr_t)args;
    while (args[c->spec.args_count] != nullptr) {
        c->spec.args_count++;
    }
    c->spec.env = env;
    c->spec.env_count = 1;
    c->spec.memory_bytes = MEMORY_BYTES;
    c->spec.restore = restore != nullptr ? 1 : 0;
    c->spec.gpu_simulated = with_gpu ? 1 : 0;
    c->restore = restore;
    cell_once_mount(c, SNAPSHOT_GUEST, "/guest");
    cell_once_mount(c, SNAPSHOT_RUNNERS, "/opt/skep");
    cell_once_mount(c, SNAPSHOT_APP, "/app");
    cell_once_prepare(c);
    cell_once_start(c, CELL_PROGRAM);
    c->restore = nullptr;
    assert_true(cell_once_wait_channel(c, DEADLINE_MS));
    return c;
}

static void *in_cell_start(char *const args[])
{
    return start(args, nullptr);
}

static void *in_cell_restore(const struct world_image *image)
{
    static char *const args[] = {"/opt/skep/skep-restore", nullptr};
    const struct cell_restore fds = {.state_fd = image->state_fd, .memory_fd = image->memory_fd};
    return start(args, &fds);
}

static pid_t in_cell_pid(void *process)
{
    struct cell_once *c = process;
    assert_true(cell_once_wait_started(c, DEADLINE_MS));
    return (pid_t)c->start_event.pid;
}

static void in_cell_print_log(void *process)
{
    cell_once_print_log(process, STDERR_FILENO);
}

static void in_cell_send(void *process, const void *packet, size_t size)
{
    const struct cell_once *c = process;
    assert_int_equal(send(c->channel_fd, packet, size, MSG_NOSIGNAL), size);
}

static size_t in_cell_receive(void *process, char packet[PLACE_PACKET_BYTES])
{
    struct cell_once *c = process;
    ssize_t got = -1;
    if (cell_once_wait_ready(c, DEADLINE_MS)) {
        got = recv(c->channel_fd, packet, PLACE_PACKET_BYTES - 1, MSG_DONTWAIT);
    }
    if (got <= 0) {
        in_cell_print_log(c);
        fail_msg("no packet from the cell");
    }
    packet[got] = '\0';
    return (size_t)got;
}

static void in_cell_stop(void *process)
{
    struct cell_once *c = process;
    cell_once_close(c);
    c->folder[0] = '\0';
}

static int end_all(void **)
{
    struct cgroup_mounts mounts;
    struct errmsg msg;
    for (size_t i = 0; i < CELLS_MAX; i++) {
        if (cells_open[i].folder[0] != '\0') {
            in_cell_stop(&cells_open[i]);
        }
    }
    if (status_is_ok(cgroup_mounts_find(&mounts, &msg))) {
        cgroup_remove_empty(&mounts, group);
    }
    return 0;
}

static const struct place cells = {
    .guest = "/guest",
    .runner = "/opt/skep/skep_runner.py",
    .app = "/app",
    .start = in_cell_start,
    .restore = in_cell_restore,
    .pid = in_cell_pid,
    .send = in_cell_send,
    .receive = in_cell_receive,
    .print_log = in_cell_print_log,
    .stop = in_cell_stop,
};

static void same_answers(const char *action)
{
    same_guest_answers(&cells, action);
}

static void threads_survive(void **)
{
    same_answers("threads");
}

static void descriptors_survive(void **)
{
    same_answers("files");
    same_answers("listeners");
    same_python_answers(&cells, "unread.py:answer");
}

static void connections_within_the_cell_survive(void **)
{
    same_answers("connections");
}

static void socket_files_and_fifos_prevent_no_snapshot(void **)
{
    same_answers("leftovers");
}

static void abstract_listeners_thread_names_and_high_descriptors_survive(void **)
{
    with_gpu = true;
    same_answers("driver");
    with_gpu = false;
}

static void redirected_output_stays_so(void **)
{
    same_answers("redirected");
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
    same_answers("told");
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

static void families_survive(void **)
{
    same_answers("family");
}

static void what_processes_share_stays_shared(void **)
{
    same_answers("sharing");
}

static void the_ends_of_children_are_told(void **)
{
    same_answers("ends");
}

static void python_survives(const char *handler)
{
    same_python_answers(&cells, handler);
}

static void python_functions_survive(void **)
{
    python_survives("table.py:answer");
}

/* Processes that were started when the code was loaded work on. */
static void python_pools_survive(void **)
{
    python_survives("pools.py:answer");
}

static void python_process_servers_survive(void **)
{
    python_survives("server.py:answer");
}

static void each_process_has_its_program_and_no_capability(void **)
{
    python_survives("programs.py:answer");
}

static void async_python_functions_survive(void **)
{
    python_survives("table.py:answer_async");
}

/* Lazily mapped memory, and a sentry that makes good for it. */
static void memory_given_back_reads_as_zeros(void **)
{
    same_answers("advice");
}

/* Whatever is done with it: one table of calls, in cold and in restored processes. */
static void anonymous_memory_stays_anonymous(void **)
{
    same_answers("anonymous");
}

static void files_given_back_have_their_bytes(void **)
{
    struct world_image image;
    char answer[PLACE_PACKET_BYTES];
    void *original = place_start_guest(&cells, "between");
    place_freeze(&cells, original, &image);
    void *clone = cells.restore(&image);
    place_ask(&cells, clone, "1", answer);
    char wanted[64];
    (void)snprintf(wanted, sizeof wanted, " 0 0*%d ELF 0*%d 1", getpagesize(), getpagesize());
    assert_string_equal(answer, wanted);
    cells.stop(clone);
    cells.stop(original);
    world_image_close(&image);
}

/* Where no memory of a snapshot is: its filter lets the kernel alone do what is asked of it. */
static void new_memory_lies_apart(void **)
{
    const uint64_t end = address_space_end(getauxval(AT_RANDOM));
    const uint64_t middle = end / 2;
    const uint64_t lowest = end < SNAPSHOT_USER_END ? RESTORED_NEW_VALUE_LOW : RESTORED_NEW_VALUE;
    struct world_image image;
    char answer[PLACE_PACKET_BYTES];
    void *original = place_start_guest(&cells, "new");
    place_freeze(&cells, original, &image);
    place_ask(&cells, original, "1", answer);
    assert_in_range(strtoull(answer, nullptr, 10), middle, end);
    void *clone = cells.restore(&image);
    place_ask(&cells, clone, "1", answer);
    assert_in_range(strtoull(answer, nullptr, 10), lowest, middle);
    cells.stop(clone);
    cells.stop(original);
    world_image_close(&image);
}

/* As if the snapshot were of a machine that has run for much longer than this one. */
static void monotonic_clocks_never_go_back(void **)
{
    const off_t at = offsetof(struct snapshot_header, clock_s);
    struct world_image image;
    uint32_t clock_s = 0;
    char answer[PLACE_PACKET_BYTES];
    void *original = place_start_python(&cells, "clock.py:answer");
    place_freeze(&cells, original, &image);
    assert_int_equal(pread(image.state_fd, &clock_s, sizeof clock_s, at), sizeof clock_s);
    place_invoke(&cells, original, "", answer);
    assert_in_range(strtol(answer, nullptr, 10), clock_s, clock_s + HOUR_S);
    clock_s += 1000 * HOUR_S;
    assert_int_equal(pwrite(image.state_fd, &clock_s, sizeof clock_s, at), sizeof clock_s);
    void *clone = cells.restore(&image);
    place_take_up(&cells, clone);
    place_invoke(&cells, clone, "", answer);
    assert_in_range(strtol(answer, nullptr, 10), clock_s, clock_s + HOUR_S);
    assert_in_range(strtol(strchr(answer, ' '), nullptr, 10), clock_s, clock_s + HOUR_S);
    cells.stop(clone);
    cells.stop(original);
    world_image_close(&image);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(python_functions_survive),
        cmocka_unit_test(each_process_has_its_program_and_no_capability),
        cmocka_unit_test(async_python_functions_survive),
        cmocka_unit_test(monotonic_clocks_never_go_back),
        cmocka_unit_test(threads_survive),
        cmocka_unit_test(memory_given_back_reads_as_zeros),
        cmocka_unit_test(anonymous_memory_stays_anonymous),
        cmocka_unit_test(files_given_back_have_their_bytes),
        cmocka_unit_test(new_memory_lies_apart),
        cmocka_unit_test(descriptors_survive),
        cmocka_unit_test(connections_within_the_cell_survive),
        cmocka_unit_test(socket_files_and_fifos_prevent_no_snapshot),
        cmocka_unit_test(abstract_listeners_thread_names_and_high_descriptors_survive),
        cmocka_unit_test(redirected_output_stays_so),
        cmocka_unit_test(mapped_files_survive),
        cmocka_unit_test(memory_at_two_addresses_stays_one),
        cmocka_unit_test(a_restored_process_is_what_a_cold_one_is),
        cmocka_unit_test(special_registers_survive),
        cmocka_unit_test(signals_and_stacks_survive),
        cmocka_unit_test(families_survive),
        cmocka_unit_test(what_processes_share_stays_shared),
        cmocka_unit_test(the_ends_of_children_are_told),
        cmocka_unit_test(python_pools_survive),
        cmocka_unit_test(python_process_servers_survive),
    };
    if (geteuid() != 0) {
        return 0; /* Freezing needs root. */
    }
    cell_once_own_mounts();
    (void)snprintf(group, sizeof group, "skep-test-%d", (int)getpid());
    return cmocka_run_group_tests_name("snapshot_cell", tests, nullptr, end_all);
}
