/* skep-gvisor keeps skep-cell's contract, and what it runs is under gVisor's kernel. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/common/walls_probe.h"
#include "tests/component/cell/harness.h"

#include "agent/cell/common/cell_usage.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#define RUNSC "/usr/bin/runsc"

/* Where a sandbox cannot be made: tests/skips.txt says the same. */
#define NEEDS_RUNSC()                                                                              \
    do {                                                                                           \
        if (geteuid() != 0 || access(RUNSC, X_OK) != 0) {                                          \
            skip();                                                                                \
        }                                                                                          \
    } while (0)

/* The guest at /guest, the launcher in /opt/skep. */
static struct cell_mount mounts[2];

static void open_under(struct harness *h, const char *platform, const char *action,
                       const char *argument)
{
    harness_open(h, action, argument);
    h->program = GVISOR_PROGRAM;
    mounts[0] = h->mount;
    (void)snprintf(mounts[1].source, sizeof mounts[1].source, "%s", GVISOR_RUNNERS);
    (void)snprintf(mounts[1].target, sizeof mounts[1].target, "/opt/skep");
    h->spec.mounts = mounts;
    h->spec.mounts_count = 2;
    (void)snprintf(h->spec.runsc, sizeof h->spec.runsc, "%s", RUNSC);
    (void)snprintf(h->spec.platform, sizeof h->spec.platform, "%s", platform);
}

static void open_guest(struct harness *h, const char *action, const char *argument)
{
    open_under(h, "ptrace", action, argument);
}

/* A program of the machine, in place of the guest. */
static void open_program(struct harness *h, const char *program, const char *argument)
{
    open_guest(h, argument, nullptr);
    free(h->args[0]);
    h->args[0] = strdup(program);
}

static void the_kernel_inside_is_gvisors(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    open_program(&h, "/usr/bin/dmesg", "--notime");
    harness_run(&h);
    assert_int_equal(h.end_event.end, CELL_END_EXIT);
    assert_true(harness_log_has(&h, "Starting gVisor"));
    harness_close(&h);
}

static void a_program_runs_and_its_output_is_in_the_log(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    open_guest(&h, "hello", nullptr);
    harness_run(&h);
    assert_string_equal(h.end_event.message, "exit code 0");
    assert_int_equal(h.end_event.end, CELL_END_EXIT);
    assert_true(harness_log_has(&h, "hello\n"));
    assert_true(h.started);
    assert_true(h.start_event.startup_us > 0);
    assert_int_equal(h.exit_code, 0);
    harness_close(&h);
}

static void it_runs_where_there_are_no_control_groups(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    open_guest(&h, "hello", nullptr);
    h.spec.cgroup[0] = '\0';
    harness_run(&h);
    assert_string_equal(h.end_event.message, "exit code 0");
    assert_true(harness_log_has(&h, "hello\n"));
    harness_close(&h);
}

static void in_group(const struct harness *h, enum cgroup_controller of, const char *file,
                     char path[CGROUP_MOUNT_BYTES_MAX + 256])
{
    (void)snprintf(path, CGROUP_MOUNT_BYTES_MAX + 256, "%s/%s/%s", h->mounts.of[of].path,
                   h->spec.cgroup, file);
}

/* On machines that lack them no group could be made. */
static void it_runs_without_control_groups_that_are_not_needed(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    char path[CGROUP_MOUNT_BYTES_MAX + 256];
    open_guest(&h, "polite", nullptr);
    h.spec.walls_not_needed = WALL_BIT(CGROUP_CPU) | WALL_BIT(CGROUP_IO);
    harness_start(&h);
    harness_wait_log(&h, "listening");
    in_group(&h, CGROUP_CPU, "", path);
    assert_true(h.mounts.of[CGROUP_CPU].v2 || access(path, F_OK) != 0);
    in_group(&h, CGROUP_PIDS, "", path);
    assert_int_equal(access(path, F_OK), 0);
    harness_close(&h);
}

static void its_disks_are_limited_as_a_cells(void **)
{
    NEEDS_RUNSC();
    struct walls_question q = {
        .walls = WALL_BIT(CGROUP_IO), .cgroup = "skep-test-gvisor-io", .io_bps = 1 << 20};
    static struct walls_found found;
    walls_probe(&q, &found);
    if (found.missing != 0) {
        skip(); /* No disk here, or no controller. */
    }
    struct harness h;
    char path[CGROUP_MOUNT_BYTES_MAX + 256];
    char text[256] = "";
    open_guest(&h, "polite", nullptr);
    h.spec.io_bps = 1 << 20;
    harness_start(&h);
    harness_wait_log(&h, "listening");
    in_group(&h, CGROUP_IO, h.mounts.of[CGROUP_IO].v2 ? "io.max" : "blkio.throttle.read_bps_device",
             path);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    assert_true(read(fd, text, sizeof text - 1) > 0);
    (void)close(fd);
    assert_non_null(strstr(text, "1048576"));
    harness_close(&h);
}

static void the_exit_code_is_reported(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    open_guest(&h, "exit", "42");
    harness_run(&h);
    assert_int_equal(h.end_event.end, CELL_END_EXIT);
    assert_int_equal(h.end_event.detail, 42);
    harness_close(&h);
}

static void a_crash_is_reported_with_its_signal(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    open_guest(&h, "segv", nullptr);
    harness_run(&h);
    assert_int_equal(h.end_event.end, CELL_END_SIGNAL);
    assert_int_equal(h.end_event.detail, SIGSEGV);
    assert_non_null(strstr(h.end_event.message, "Segmentation fault"));
    harness_close(&h);
}

static void the_environment_is_that_of_a_cell(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    open_guest(&h, "environment", nullptr);
    (void)snprintf(h.spec.workdir, sizeof h.spec.workdir, "/tmp");
    harness_run(&h);
    assert_true(harness_log_has(&h, "env GUEST=yes\n"));
    assert_true(harness_log_has(&h, "host hive\nfolder /tmp\npid 1\nuid 1000\ngid 1000\n"));
    harness_close(&h);
}

static void what_a_sealed_log_says_is_on_no_disk(void **)
{
    NEEDS_RUNSC();
    static const struct logring_seal seal = {.key = "of this log", .note = "of the agent"};
    for (int sealed = 0; sealed < 2; sealed++) {
        struct harness h;
        open_guest(&h, "environment", nullptr);
        harness_add_password(&h);
        h.seal = sealed != 0 ? &seal : nullptr;
        harness_run(&h);
        assert_true(harness_log_has(&h, "env PASSWORD=hunter2\n"));
        assert_int_equal(harness_disk_has(&h, "hunter2"), sealed == 0);
        harness_close(&h);
    }
}

static void the_environment_of_a_running_sandbox_is_on_no_disk(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    open_guest(&h, "echo", nullptr);
    harness_add_password(&h);
    h.spec.stop_ms = 50;
    harness_start(&h);
    harness_wait_started(&h);
    assert_false(harness_disk_has(&h, "hunter2"));
    harness_close(&h);
}

static void the_runner_holds_four_descriptors(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    open_guest(&h, "fds", nullptr);
    harness_run(&h);
    assert_true(harness_log_has(&h, "fd 0 "));
    assert_true(harness_log_has(&h, "fd 3 "));
    assert_false(harness_log_has(&h, "fd 4 "));
    assert_false(harness_log_has(&h, "fd 5 "));
    harness_close(&h);
}

static void the_memory_limit_ends_the_sandbox_and_is_named(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    open_guest(&h, "hog", nullptr);
    harness_run(&h);
    assert_int_equal(h.end_event.end, CELL_END_OOM);
    assert_string_equal(h.end_event.message, "memory limit of 64 MiB reached");
    assert_true(h.end_event.memory_peak_bytes > 64 << 20);
    harness_close(&h);
}

/* Each process costs runsc several threads on the host. */
static void processes_within_the_limit_all_run(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    open_guest(&h, "-c", "for i in $(seq 60); do sleep 600 & done; sleep 1; echo all started");
    free(h.args[0]);
    h.args[0] = strdup("/usr/bin/sh");
    h.spec.pids_max = 64;
    h.spec.memory_bytes = 256 << 20;
    harness_run(&h);
    assert_string_equal(h.end_event.message, "exit code 0");
    assert_true(harness_log_has(&h, "all started\n"));
    harness_close(&h);
}

static void tmp_is_full_at_its_size(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    open_guest(&h, "fill", "/tmp");
    harness_run(&h);
    assert_true(harness_log_has(&h, "filled 8388608: No space left on device\n"));
    harness_close(&h);
}

static void the_hosts_loopback_is_not_reachable(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    open_guest(&h, "connect", "1");
    harness_run(&h);
    assert_false(harness_log_has(&h, "host: Success\n"));
    harness_close(&h);
}

static void the_own_network_has_all_ports(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    open_guest(&h, "ports", nullptr);
    harness_run(&h);
    assert_true(harness_log_has(&h, "port 80: bound\n"));
    harness_close(&h);
}

static void echo(const struct harness *h, const char *text)
{
    char back[64] = "";
    size_t size = strlen(text);
    assert_int_equal(send(h->channel_fd, text, size, MSG_NOSIGNAL), size);
    struct pollfd ready = {.fd = h->channel_fd, .events = POLLIN};
    assert_int_equal(poll(&ready, 1, HARNESS_DEADLINE_MS), 1);
    assert_int_equal(recv(h->channel_fd, back, sizeof back, 0), size);
    assert_string_equal(back, text);
}

static void the_runner_channel_carries_packets(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    open_guest(&h, "echo", nullptr);
    harness_start(&h);
    harness_wait_started(&h);
    echo(&h, "one");
    echo(&h, "two packets");
    harness_close(&h);
}

static void files_open(struct cell_restore *files)
{
    files->state_fd = memfd_create("state", MFD_CLOEXEC);
    files->memory_fd = memfd_create("memory", MFD_CLOEXEC);
    assert_true(files->state_fd >= 0 && files->memory_fd >= 0);
}

static void files_close(const struct cell_restore *files)
{
    (void)close(files->state_fd);
    (void)close(files->memory_fd);
}

/* Writes the sandbox of that process to the files; the exit code, and what was said. */
static int checkpoint(uint32_t pid, const struct cell_restore *files, char *said, size_t size)
{
    char command[HARNESS_PATH_BYTES];
    (void)snprintf(command, sizeof command, "%s checkpoint %u %d %d 512", GVISOR_PROGRAM, pid,
                   files->state_fd, files->memory_fd);
    assert_true(fcntl(files->state_fd, F_SETFD, 0) == 0 &&
                fcntl(files->memory_fd, F_SETFD, 0) == 0);
    FILE *f = popen(command, "re");
    assert_non_null(f);
    (void)(fgets(said, (int)size, f) == nullptr);
    return WEXITSTATUS(pclose(f));
}

/* Ends the sandbox of a guest that echoes, whose memory is in the files then. */
static void echo_frozen(const char *argument, const struct cell_restore *files)
{
    struct harness h;
    char said[256] = "";
    open_guest(&h, "echo", argument);
    harness_start(&h);
    harness_wait_started(&h);
    echo(&h, "before");
    assert_int_equal(checkpoint(h.start_event.pid, files, said, sizeof said), 0);
    assert_string_equal(said, "");
    harness_wait_ended(&h);
    assert_int_equal(h.end_event.end, CELL_END_EXIT);
    harness_close(&h);
}

static void restored_open(struct harness *h, const struct cell_restore *files)
{
    open_guest(h, "nothing", nullptr);
    h->spec.restore = 1;
    h->restore = files;
}

static void sandboxes_are_restored_from_the_memory_of_one(void **)
{
    NEEDS_RUNSC();
    struct cell_restore files;
    files_open(&files);
    echo_frozen(nullptr, &files);
    for (int i = 0; i < 2; i++) {
        struct harness h;
        struct errmsg msg = {""};
        restored_open(&h, &files);
        harness_start(&h);
        harness_wait_started(&h);
        echo(&h, "after");
        assert_true(status_is_ok(cell_client_send(&h.client, CELL_KILL, &msg)));
        harness_wait_ended(&h);
        assert_int_equal(h.end_event.end, CELL_END_STOPPED);
        harness_close(&h);
    }
    files_close(&files);
}

/* As one that waited for a start is. */
static void a_restored_sandbox_is_stopped_under_another_name(void **)
{
    NEEDS_RUNSC();
    struct cell_restore files;
    struct harness h;
    struct errmsg msg = {""};
    char folder[HARNESS_PATH_BYTES];
    files_open(&files);
    echo_frozen("until stopped", &files);
    restored_open(&h, &files);
    h.spec.stop_ms = 60000;
    harness_start(&h);
    harness_wait_started(&h);
    (void)snprintf(folder, sizeof folder, "%.500s-new", h.folder);
    assert_int_equal(rename(h.folder, folder), 0);
    memcpy(h.folder, folder, sizeof h.folder);
    echo(&h, "after"); /* Before it is there nobody can be asked to stop. */
    assert_true(status_is_ok(cell_client_send(&h.client, CELL_STOP, &msg)));
    harness_wait_ended(&h);
    assert_string_equal(h.end_event.message, "stopped on request");
    assert_int_equal(h.end_event.detail, 7);
    harness_close(&h);
    files_close(&files);
}

static void a_damaged_memory_is_not_restored(void **)
{
    NEEDS_RUNSC();
    struct cell_restore files;
    struct harness h;
    files_open(&files);
    assert_int_equal(write(files.memory_fd, "nonsense", 8), 8);
    restored_open(&h, &files);
    harness_run(&h);
    assert_non_null(strstr(h.end_event.message, "the sandbox exited: "));
    assert_non_null(strstr(h.end_event.message, "restor"));
    harness_close(&h);
    files_close(&files);
}

static void what_is_no_sandbox_cannot_be_frozen(void **)
{
    NEEDS_RUNSC();
    struct cell_restore files;
    char said[256] = "";
    files_open(&files);
    assert_int_equal(checkpoint((uint32_t)getpid(), &files, said, sizeof said), 3);
    assert_string_not_equal(said, "");
    files_close(&files);
}

static void stop_asks_first(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    struct errmsg msg = {""};
    open_guest(&h, "polite", nullptr);
    h.spec.stop_ms = 60000;
    harness_start(&h);
    harness_wait_started(&h);
    harness_wait_log(&h, "listening");
    assert_true(status_is_ok(cell_client_send(&h.client, CELL_STOP, &msg)));
    harness_wait_ended(&h);
    assert_int_equal(h.end_event.end, CELL_END_STOPPED);
    assert_int_equal(h.end_event.detail, 7);
    assert_string_equal(h.end_event.message, "stopped on request");
    harness_close(&h);
}

static void stop_becomes_force_after_its_time(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    struct errmsg msg = {""};
    open_guest(&h, "stubborn", nullptr);
    h.spec.stop_ms = 50;
    harness_start(&h);
    harness_wait_started(&h);
    harness_wait_log(&h, "deaf");
    assert_true(status_is_ok(cell_client_send(&h.client, CELL_STOP, &msg)));
    harness_wait_ended(&h);
    assert_int_equal(h.end_event.end, CELL_END_STOPPED);
    assert_string_equal(h.end_event.message, "stopped on request, by force");
    harness_close(&h);
}

static void a_kill_before_the_runner_began_ends_it(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    struct errmsg msg = {""};
    open_guest(&h, "stubborn", nullptr);
    harness_start(&h);
    assert_true(status_is_ok(cell_client_send(&h.client, CELL_KILL, &msg)));
    harness_wait_ended(&h);
    assert_int_equal(h.end_event.end, CELL_END_STOPPED);
    assert_false(h.started);
    harness_close(&h);
}

static void another_agent_adopts_it(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    struct errmsg msg = {""};
    open_guest(&h, "echo", nullptr);
    harness_start(&h);
    harness_wait_started(&h);
    cell_client_close(&h.client);
    (void)close(h.channel_fd);
    h.channel_fd = -1;
    h.started = false;
    assert_true(status_is_ok(cell_client_connect(h.folder, &h.client, &msg)));
    harness_wait_started(&h);
    echo(&h, "hi");
    harness_close(&h);
}

/* The processes of its control group are all there is of a sandbox. */
static void all_of_it_dies_with_skep_gvisor(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    struct errmsg msg = {""};
    struct cell_usage usage;
    open_guest(&h, "stubborn", nullptr);
    harness_start(&h);
    harness_wait_started(&h);
    harness_wait_log(&h, "deaf");
    assert_true(status_is_ok(cell_usage_read(&h.mounts, h.spec.cgroup, &usage, &msg)));
    assert_true(usage.pids > 3);
    int first = (int)syscall(SYS_pidfd_open, (pid_t)h.start_event.pid, 0);
    assert_true(first >= 0);
    assert_int_equal(kill(h.process.pid, SIGKILL), 0);
    struct pollfd ended = {.fd = first, .events = POLLIN};
    assert_int_equal(poll(&ended, 1, HARNESS_DEADLINE_MS), 1);
    (void)close(first);
    harness_wait_ended(&h);
    assert_int_equal(h.exit_code, -SIGKILL);
    assert_true(status_is_ok(cgroup_remove(&h.mounts, h.spec.cgroup, &msg)));
    assert_true(status_is_ok(cgroup_remove(&h.mounts, h.cgroup_parent, &msg)));
    harness_close(&h);
}

static void a_program_that_is_not_there_is_named(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    open_program(&h, "/app/missing", "");
    harness_run(&h);
    assert_int_equal(h.end_event.end, CELL_END_SETUP);
    assert_string_equal(h.end_event.message, "step exec: /app/missing: No such file or directory");
    assert_int_equal(h.exit_code, 1);
    harness_close(&h);
}

static void runsc_itself_says_why_it_cannot(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    open_under(&h, "unheard-of", "hello", nullptr);
    harness_run(&h);
    assert_int_equal(h.end_event.end, CELL_END_SETUP);
    assert_non_null(strstr(h.end_event.message, "step runsc: "));
    assert_non_null(strstr(h.end_event.message, "platform"));
    harness_close(&h);
}

/* The image has a link where a mount point would go: following it would write onto the machine. */
static void a_mount_point_behind_a_link_is_refused(void **)
{
    NEEDS_RUNSC();
    struct harness h;
    open_guest(&h, "hello", nullptr);
    char link[HARNESS_PATH_BYTES + 16], outside[HARNESS_PATH_BYTES + 16];
    (void)snprintf(h.spec.root, sizeof h.spec.root, "%s/image", h.folder);
    (void)snprintf(link, sizeof link, "%s/opt", h.spec.root);
    (void)snprintf(outside, sizeof outside, "%s/outside", h.folder);
    assert_int_equal(mkdir(h.spec.root, 0755), 0);
    assert_int_equal(mkdir(outside, 0755), 0);
    assert_int_equal(symlink(outside, link), 0);
    harness_run(&h);
    assert_int_equal(h.end_event.end, CELL_END_SETUP);
    assert_string_equal(h.end_event.message,
                        "step root: /opt/skep: is behind a symbolic link in the image");
    assert_int_equal(rmdir(outside), 0); /* It is still empty. */
    harness_close(&h);
}

/* "ok PLATFORM", or "no" and why. */
static void probe(const char *runsc, const char *platform, char *out, size_t size)
{
    struct harness h;
    char command[4 * HARNESS_PATH_BYTES];
    harness_open(&h, "hello", nullptr);
    (void)snprintf(command, sizeof command, "%s probe %s/probe %s %s %s", GVISOR_PROGRAM, h.folder,
                   runsc, platform, GVISOR_RUNNERS);
    FILE *f = popen(command, "re");
    assert_non_null(f);
    assert_non_null(fgets(out, (int)size, f));
    assert_int_equal(pclose(f), 0);
    harness_close(&h);
}

static void the_probe_finds_a_platform(void **)
{
    NEEDS_RUNSC();
    char text[512];
    probe(RUNSC, "auto", text, sizeof text);
    assert_memory_equal(text, "ok ", 3);
}

static void the_probe_says_why_there_is_none(void **)
{
    NEEDS_RUNSC();
    char text[512];
    probe("/bin/false", "ptrace", text, sizeof text);
    assert_string_equal(text, "no ptrace: step runsc: exited before the runner started\n");
    probe("/bin/false", "auto", text, sizeof text);
    assert_non_null(
        strstr(text, "systrap: step runsc: exited before the runner started; ptrace: "));
    probe(RUNSC, "abacus", text, sizeof text);
    assert_string_equal(text, "no abacus: no such platform\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_kernel_inside_is_gvisors),
        cmocka_unit_test(a_program_runs_and_its_output_is_in_the_log),
        cmocka_unit_test(it_runs_where_there_are_no_control_groups),
        cmocka_unit_test(it_runs_without_control_groups_that_are_not_needed),
        cmocka_unit_test(its_disks_are_limited_as_a_cells),
        cmocka_unit_test(the_exit_code_is_reported),
        cmocka_unit_test(a_crash_is_reported_with_its_signal),
        cmocka_unit_test(the_environment_is_that_of_a_cell),
        cmocka_unit_test(the_runner_holds_four_descriptors),
        cmocka_unit_test(what_a_sealed_log_says_is_on_no_disk),
        cmocka_unit_test(the_environment_of_a_running_sandbox_is_on_no_disk),
        cmocka_unit_test(the_memory_limit_ends_the_sandbox_and_is_named),
        cmocka_unit_test(processes_within_the_limit_all_run),
        cmocka_unit_test(tmp_is_full_at_its_size),
        cmocka_unit_test(the_hosts_loopback_is_not_reachable),
        cmocka_unit_test(the_own_network_has_all_ports),
        cmocka_unit_test(the_runner_channel_carries_packets),
        cmocka_unit_test(sandboxes_are_restored_from_the_memory_of_one),
        cmocka_unit_test(a_restored_sandbox_is_stopped_under_another_name),
        cmocka_unit_test(a_damaged_memory_is_not_restored),
        cmocka_unit_test(what_is_no_sandbox_cannot_be_frozen),
        cmocka_unit_test(stop_asks_first),
        cmocka_unit_test(stop_becomes_force_after_its_time),
        cmocka_unit_test(a_kill_before_the_runner_began_ends_it),
        cmocka_unit_test(another_agent_adopts_it),
        cmocka_unit_test(all_of_it_dies_with_skep_gvisor),
        cmocka_unit_test(a_program_that_is_not_there_is_named),
        cmocka_unit_test(runsc_itself_says_why_it_cannot),
        cmocka_unit_test(a_mount_point_behind_a_link_is_refused),
        cmocka_unit_test(the_probe_finds_a_platform),
        cmocka_unit_test(the_probe_says_why_there_is_none),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
