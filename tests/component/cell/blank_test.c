/* Pre-warmed cells: what ends them, what they refuse to become, and how the agent keeps them ready.
 * That they are cells like any other is shown by the other tests, which run with them too
 * (CELL_BLANK).
 * */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/common/fd_packet.h"
#include "agent/instance/prewarm.h"
#include "common/cleanup.h"
#include "tests/component/cell/harness.h"

#include <dirent.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* A blank cell for the harness's specification as it is now, made to the end. */
static void blank_start(struct harness *h)
{
    struct errmsg msg = {""};
    struct status s =
        cell_start_blank(h->program, &h->spec, STDERR_FILENO, &h->process, &h->client, &msg);
    if (!status_is_ok(s)) {
        fail_msg("%s", msg.text);
    }
    h->running = true;
}

static void become(struct harness *h, enum status_code expected)
{
    struct errmsg msg = {""};
    AUTO_CLOSE int spec_fd = -1;
    assert_true(status_is_ok(cell_spec_memory(&h->spec, &spec_fd, &msg)));
    const struct cell_order order = {.folder = h->folder, .spec_fd = spec_fd};
    assert_int_equal(cell_become(&h->client, &order, &msg).code, expected);
}

/* Its exit code, or minus the signal. */
static int end_await(const struct cell_process *process)
{
    siginfo_t info = {};
    struct pollfd ended = {.fd = process->pidfd, .events = POLLIN};
    assert_int_equal(poll(&ended, 1, HARNESS_DEADLINE_MS), 1);
    assert_int_equal(waitid(P_PIDFD, (id_t)process->pidfd, &info, WEXITED), 0);
    return info.si_code == CLD_EXITED ? info.si_status : -info.si_status;
}

/* The children of a process; fewer than max as long as it starts them. */
static size_t children(pid_t pid, pid_t *out, size_t max)
{
    char path[64];
    size_t count = 0;
    int child = 0;
    (void)snprintf(path, sizeof path, "/proc/%d/task/%d/children", (int)pid, (int)pid);
    FILE *f = fopen(path, "re");
    while (f != nullptr && count < max && fscanf(f, "%9d", &child) == 1) {
        out[count++] = child;
    }
    if (f != nullptr) {
        (void)fclose(f);
    }
    return count;
}

static void both_await(const struct harness *h, pid_t out[2])
{
    for (int ms = 0; children(h->process.pid, out, 2) < 2; ms++) {
        assert_true(ms < HARNESS_DEADLINE_MS);
        (void)poll(nullptr, 0, 1);
    }
}

static void a_blank_cell_ends_with_its_agent(void **)
{
    HARNESS_NEEDS_ROOT();
    struct harness h;
    pid_t both[2];
    harness_open(&h, "hello", nullptr);
    blank_start(&h);
    both_await(&h, both);
    cell_client_close(&h.client);
    assert_int_equal(end_await(&h.process), 0);
    h.running = false;
    harness_close(&h);
}

static void a_blank_cell_ends_with_either_of_its_processes(void **)
{
    HARNESS_NEEDS_ROOT();
    for (size_t i = 0; i < 2; i++) {
        struct harness h;
        pid_t both[2];
        harness_open(&h, "hello", nullptr);
        blank_start(&h);
        both_await(&h, both);
        assert_int_equal(kill(both[i], SIGKILL), 0);
        (void)end_await(&h.process);
        h.running = false;
        harness_close(&h);
    }
}

static void a_folder_that_is_not_there_changes_nothing(void **)
{
    HARNESS_NEEDS_ROOT();
    struct harness h;
    struct errmsg msg = {""};
    harness_open(&h, "hello", nullptr);
    blank_start(&h);
    const struct cell_order order = {.folder = "/nowhere", .spec_fd = -1};
    assert_int_equal(cell_become(&h.client, &order, &msg).code, STATUS_NOT_FOUND);
    cell_client_close(&h.client);
    assert_int_equal(end_await(&h.process), 0);
    h.running = false;
    harness_close(&h);
}

static void a_folder_of_everybody_is_refused(void **)
{
    HARNESS_NEEDS_ROOT();
    struct harness h;
    harness_open(&h, "hello", nullptr);
    blank_start(&h);
    assert_int_equal(chmod(h.folder, 0777), 0);
    become(&h, STATUS_OK);
    assert_int_equal(end_await(&h.process), 2);
    h.running = false;
    harness_close(&h);
}

static void a_packet_without_specification_is_reported(void **)
{
    HARNESS_NEEDS_ROOT();
    struct harness h;
    harness_open(&h, "hello", nullptr);
    blank_start(&h);
    AUTO_CLOSE int folder_fd = open(h.folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const uint8_t packet[] = {CELL_BEGIN, '/'};
    assert_int_equal(fd_packet_send(h.client.fd, bytes_of(packet, sizeof packet), &folder_fd, 1),
                     0);
    harness_wait_ended(&h);
    assert_int_equal(h.end_event.end, CELL_END_SETUP);
    assert_string_equal(h.end_event.message, "step specification: the packet has none");
    harness_close(&h);
}

static void a_blank_cell_becomes_none_of_another_kind(void **)
{
    HARNESS_NEEDS_ROOT();
    struct harness h;
    harness_open(&h, "hello", nullptr);
    blank_start(&h);
    h.spec.walls_not_needed = WALL_BIT(LANDLOCK);
    become(&h, STATUS_OK);
    harness_wait_ended(&h);
    assert_string_equal(h.end_event.message,
                        "step pre-warm: the cell was built for a different specification");
    assert_false(harness_log_has(&h, "hello"));
    harness_close(&h);
}

/* The one that it was made with: its owner may have put a network into it. */
static void a_blank_cell_takes_no_other_network_namespace(void **)
{
    HARNESS_NEEDS_ROOT();
    for (int own = 0; own < 2; own++) {
        struct harness h;
        pid_t both[2];
        harness_open(&h, "hello", nullptr);
        blank_start(&h);
        both_await(&h, both);
        (void)snprintf(h.spec.netns, sizeof h.spec.netns, "/proc/%d/ns/net",
                       (int)(own != 0 ? h.process.pid : getpid()));
        become(&h, STATUS_OK);
        harness_wait_ended(&h);
        assert_int_equal(h.end_event.end, own != 0 ? CELL_END_EXIT : CELL_END_SETUP);
        assert_int_equal(harness_log_has(&h, "hello"), own != 0);
        harness_close(&h);
    }
}

/* ---- Pre-warming ---- */

static const struct prewarm_kind plain = {.root = ""};
static const struct prewarm_kind other = {.root = "/usr"};

struct world {
    struct harness h;
    uv_loop_t loop;
    struct prewarm *prewarm;
    uint32_t uid;
    bool closed;
};

static struct status describe(void *data, const struct prewarm_kind *, struct cell_spec *spec,
                              struct errmsg *)
{
    struct world *w = data;
    spec->mounts_count = 0;
    spec->memory_bytes = w->h.spec.memory_bytes;
    spec->cpu_millis = w->h.spec.cpu_millis;
    spec->pids_max = w->h.spec.pids_max;
    spec->tmp_bytes = w->h.spec.tmp_bytes;
    spec->uid = ++w->uid;
    return status_ok();
}

static void world_open_aging(struct world *w, size_t count, uint64_t age_ms)
{
    struct errmsg msg = {""};
    memset(w, 0, sizeof *w);
    w->uid = 200000;
    harness_open(&w->h, "hello", nullptr);
    assert_int_equal(uv_loop_init(&w->loop), 0);
    const struct prewarm_config config = {
        .loop = &w->loop,
        .program = w->h.program,
        .root = "",
        .count = count,
        .age_ms = age_ms,
        .cgroups = w->h.cgroup_parent,
        .owner = "/usr",
        .data = w,
        .describe = describe,
    };
    assert_true(status_is_ok(prewarm_open(&w->prewarm, &config, &msg)));
}

static void world_open(struct world *w, size_t count)
{
    world_open_aging(w, count, 0);
}

static void world_await(struct world *w, size_t count)
{
    struct prewarm_counts counts = {};
    for (int ms = 0; counts.blank != count; ms++) {
        assert_true(ms < HARNESS_DEADLINE_MS);
        (void)uv_run(&w->loop, UV_RUN_NOWAIT);
        (void)poll(nullptr, 0, 1);
        prewarm_count(w->prewarm, &counts);
    }
}

static void on_closed(void *data)
{
    struct world *w = data;
    w->closed = true;
}

static void world_close(struct world *w)
{
    prewarm_close(w->prewarm, on_closed, w);
    (void)uv_run(&w->loop, UV_RUN_DEFAULT);
    assert_true(w->closed);
    assert_int_equal(uv_loop_close(&w->loop), 0);
    harness_close(&w->h);
}

static void cells_are_prewarmed_up_to_the_count_and_replaced(void **)
{
    HARNESS_NEEDS_ROOT();
    static struct world w;
    static struct prewarmed_cell cells[3];
    struct prewarm_counts counts;
    world_open(&w, 2);
    assert_false(prewarm_take(w.prewarm, &plain, &cells[0]));
    world_await(&w, 2);
    assert_true(prewarm_has_uid(w.prewarm, 200001));
    assert_true(prewarm_take(w.prewarm, &plain, &cells[0]));
    assert_true(prewarm_take(w.prewarm, &plain, &cells[1]));
    assert_false(prewarm_take(w.prewarm, &plain, &cells[2]));
    assert_true(cells[0].uid != cells[1].uid);
    assert_string_not_equal(cells[0].cgroup, cells[1].cgroup);
    assert_false(prewarm_has_uid(w.prewarm, cells[0].uid));
    world_await(&w, 2);
    prewarm_count(w.prewarm, &counts);
    assert_int_equal(counts.taken, 2);
    assert_int_equal(counts.missed, 2);
    prewarmed_cell_end(&cells[0]);
    prewarmed_cell_end(&cells[1]);
    world_close(&w);
}

/* They have files of the node as these were, and nobody may ask for them for days. */
static void blank_cells_give_way_to_others(void **)
{
    HARNESS_NEEDS_ROOT();
    static struct world w;
    world_open_aging(&w, 2, 10);
    world_await(&w, 2);
    for (int ms = 0; prewarm_has_uid(w.prewarm, 200001) || prewarm_has_uid(w.prewarm, 200002);
         ms++) {
        assert_true(ms < HARNESS_DEADLINE_MS);
        (void)uv_run(&w.loop, UV_RUN_NOWAIT);
        (void)poll(nullptr, 0, 1);
    }
    world_await(&w, 2);
    world_close(&w);
}

static void a_count_of_zero_prewarms_none(void **)
{
    HARNESS_NEEDS_ROOT();
    static struct world w;
    static struct prewarmed_cell cell;
    world_open(&w, 0);
    assert_false(prewarm_take(w.prewarm, &plain, &cell));
    assert_int_equal(uv_run(&w.loop, UV_RUN_NOWAIT), 0);
    assert_false(prewarm_take(w.prewarm, &plain, &cell));
    world_close(&w);
}

static void cells_are_prewarmed_for_the_requested_root(void **)
{
    HARNESS_NEEDS_ROOT();
    static struct world w;
    static struct prewarmed_cell cell;
    world_open(&w, 1);
    world_await(&w, 1);
    assert_false(prewarm_take(w.prewarm, &other, &cell));
    for (int ms = 0; !prewarm_take(w.prewarm, &other, &cell); ms++) {
        assert_true(ms < HARNESS_DEADLINE_MS);
        (void)uv_run(&w.loop, UV_RUN_NOWAIT);
        (void)poll(nullptr, 0, 1);
    }
    assert_string_equal(cell.root, "/usr");
    prewarmed_cell_end(&cell);
    world_close(&w);
}

/* What stays of an image when the machine goes down, until the image is mounted again. */
static void no_cell_is_prewarmed_for_an_empty_root(void **)
{
    HARNESS_NEEDS_ROOT();
    static struct world w;
    static struct prewarmed_cell cell;
    char folder[] = "/tmp/skep-blank.XXXXXX";
    assert_non_null(mkdtemp(folder));
    const struct prewarm_kind empty = {.root = folder};
    world_open(&w, 1);
    world_await(&w, 1);
    uint32_t first = w.uid;
    assert_false(prewarm_take(w.prewarm, &empty, &cell));
    for (int ms = 0; w.uid == first; ms++) { /* until there is another */
        assert_true(ms < HARNESS_DEADLINE_MS);
        (void)uv_run(&w.loop, UV_RUN_NOWAIT);
        (void)poll(nullptr, 0, 1);
    }
    assert_false(prewarm_take(w.prewarm, &empty, &cell));
    world_close(&w);
    assert_int_equal(rmdir(folder), 0);
}

static bool group_exists(const struct cgroup *g)
{
    return access(g->places[0].dir, F_OK) == 0;
}

static void a_new_agent_removes_its_own_empty_cgroups_and_no_others(void **)
{
    HARNESS_NEEDS_ROOT();
    static struct world w;
    static struct prewarmed_cell cell;
    static struct cgroup own, older, foreign;
    char path[PREWARM_CGROUP_BYTES];
    struct errmsg msg = {""};
    world_open(&w, 1);
    world_await(&w, 1);
    assert_true(prewarm_take(w.prewarm, &plain, &cell));
    memcpy(path, cell.cgroup, sizeof path);
    prewarmed_cell_end(&cell);
    world_close(&w);

    assert_true(status_is_ok(cgroup_open(&own, &w.h.mounts, path, &msg)));
    (void)snprintf(path, sizeof path, "%s/cell-1-0", w.h.cgroup_parent);
    assert_true(status_is_ok(cgroup_open(&older, &w.h.mounts, path, &msg)));
    (void)snprintf(path, sizeof path, "%s/cell-00000000.1-0", w.h.cgroup_parent);
    assert_true(status_is_ok(cgroup_open(&foreign, &w.h.mounts, path, &msg)));
    world_open(&w, 0);
    const bool exist[] = {group_exists(&own), group_exists(&older), group_exists(&foreign)};
    (void)cgroup_close(&foreign);
    (void)cgroup_close(&older);
    (void)cgroup_close(&own);
    world_close(&w);
    assert_false(exist[0]);
    assert_false(exist[1]);
    assert_true(exist[2]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_blank_cell_ends_with_its_agent),
        cmocka_unit_test(a_blank_cell_ends_with_either_of_its_processes),
        cmocka_unit_test(a_folder_that_is_not_there_changes_nothing),
        cmocka_unit_test(a_folder_of_everybody_is_refused),
        cmocka_unit_test(a_packet_without_specification_is_reported),
        cmocka_unit_test(a_blank_cell_becomes_none_of_another_kind),
        cmocka_unit_test(a_blank_cell_takes_no_other_network_namespace),
        cmocka_unit_test(cells_are_prewarmed_up_to_the_count_and_replaced),
        cmocka_unit_test(blank_cells_give_way_to_others),
        cmocka_unit_test(a_count_of_zero_prewarms_none),
        cmocka_unit_test(cells_are_prewarmed_for_the_requested_root),
        cmocka_unit_test(no_cell_is_prewarmed_for_an_empty_root),
        cmocka_unit_test(a_new_agent_removes_its_own_empty_cgroups_and_no_others),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
