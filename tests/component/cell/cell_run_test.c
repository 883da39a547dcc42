/* A cell from start to end: what runs inside, what each limit does, and who hears of it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/common/cell_usage.h"
#include "agent/cell/common/refusal_line.h"
#include "common/function/package.h"
#include "tests/component/cell/harness.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <net/if.h>
#include <netinet/in.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static void a_program_runs_and_its_output_is_in_the_log(void **)
{
    struct harness h;
    harness_open(&h, "hello", nullptr);
    harness_run(&h);
    assert_string_equal(h.end_event.message, "exit code 0");
    assert_int_equal(h.end_event.end, CELL_END_EXIT);
    assert_int_equal(h.end_event.detail, 0);
    assert_true(harness_log_has(&h, "hello\n"));
    assert_true(h.started);
    assert_true(h.start_event.startup_us > 0);
    assert_int_equal(h.exit_code, 0);
    harness_close(&h);
}

static void the_exit_code_is_reported(void **)
{
    struct harness h;
    harness_open(&h, "exit", "42");
    harness_run(&h);
    assert_int_equal(h.end_event.end, CELL_END_EXIT);
    assert_int_equal(h.end_event.detail, 42);
    harness_close(&h);
}

static void a_crash_is_reported_with_its_signal(void **)
{
    struct harness h;
    harness_open(&h, "segv", nullptr);
    harness_run(&h);
    assert_int_equal(h.end_event.end, CELL_END_SIGNAL);
    assert_int_equal(h.end_event.detail, SIGSEGV);
    assert_non_null(strstr(h.end_event.message, "Segmentation fault"));
    harness_close(&h);
}

static void the_environment_is_only_what_the_spec_says(void **)
{
    struct harness h;
    harness_open(&h, "environment", nullptr);
    (void)snprintf(h.spec.workdir, sizeof h.spec.workdir, "/tmp");
    harness_run(&h);
    assert_memory_equal(h.log.data,
                        "env GUEST=yes\nhost hive\nfolder /tmp\npid 1\nuid 1000\n"
                        "gid 1000\ngroups 0\nterm open pipe default\n",
                        h.log.size - 1);
    harness_close(&h);
}

static void what_a_sealed_log_says_is_on_no_disk(void **)
{
    static const struct logring_seal seal = {.key = "of this log", .note = "of the agent"};
    for (int sealed = 0; sealed < 2; sealed++) {
        struct harness h;
        harness_open(&h, "environment", nullptr);
        harness_add_password(&h);
        h.seal = sealed != 0 ? &seal : nullptr;
        harness_run(&h);
        assert_true(harness_log_has(&h, "env PASSWORD=hunter2\n"));
        assert_int_equal(harness_disk_has(&h, "hunter2"), sealed == 0);
        harness_close(&h);
    }
}

static void the_environment_of_a_running_cell_is_on_no_disk(void **)
{
    struct harness h;
    harness_open(&h, "echo", nullptr);
    harness_add_password(&h);
    h.spec.stop_ms = 50;
    harness_start(&h);
    harness_wait_started(&h);
    assert_false(harness_disk_has(&h, "hunter2"));
    harness_close(&h);
}

static void the_cell_holds_four_descriptors(void **)
{
    struct harness h;
    harness_open(&h, "fds", nullptr);
    harness_run(&h);
    assert_true(harness_log_has(&h, "fd 0 /dev/n\n"));
    assert_true(harness_log_has(&h, "fd 1 pipe:[\n"));
    assert_true(harness_log_has(&h, "fd 2 pipe:[\n"));
    assert_true(harness_log_has(&h, "fd 3 socket\n"));
    size_t lines = 0;
    for (size_t i = 0; i < h.log.size; i++) {
        lines += h.log.data[i] == '\n' ? 1 : 0;
    }
    assert_int_equal(lines, 4);
    harness_close(&h);
}

static void the_memory_limit_ends_the_cell_and_is_named(void **)
{
    HARNESS_NEEDS_ROOT();
    struct harness h;
    harness_open(&h, "hog", nullptr);
    harness_run(&h);
    assert_int_equal(h.end_event.end, CELL_END_OOM);
    assert_string_equal(h.end_event.message, "memory limit of 64 MiB reached");
    assert_true(h.end_event.memory_peak_bytes > 60 << 20);
    assert_true(h.end_event.memory_peak_bytes <= 64 << 20);
    harness_close(&h);
}

static void a_child_over_the_memory_limit_ends_the_whole_cell(void **)
{
    HARNESS_NEEDS_ROOT();
    struct harness h;
    harness_open(&h, "hog_child", nullptr);
    harness_run(&h);
    assert_int_equal(h.end_event.end, CELL_END_OOM);
    assert_string_equal(h.end_event.message, "memory limit of 64 MiB reached");
    harness_close(&h);
}

static void a_fork_bomb_meets_the_process_limit(void **)
{
    HARNESS_NEEDS_ROOT();
    struct harness h;
    harness_open(&h, "bomb", nullptr);
    harness_run(&h);
    assert_int_equal(h.end_event.end, CELL_END_EXIT);
    assert_true(h.end_event.pids_limit_hits > 0);
    assert_non_null(strstr(h.end_event.message, "process limit of 16 reached "));
    assert_true(harness_log_has(&h, "refused "));
    assert_false(harness_log_has(&h, "refused 0\n"));
    harness_close(&h);
}

static void tmp_is_full_at_its_size(void **)
{
    struct harness h;
    harness_open(&h, "fill", "/tmp");
    harness_run(&h);
    assert_true(harness_log_has(&h, "filled 8388608: No space left on device\n"));
    harness_close(&h);
}

static void shared_memory_is_full_at_its_size(void **)
{
    struct harness h;
    harness_open(&h, "fill", "/dev/shm");
    harness_run(&h);
    assert_true(harness_log_has(&h, "filled 33554432: No space left on device\n"));
    harness_close(&h);
}

/* Also where process 1 comes from a cell that was made ahead for other limits. */
static void a_program_sees_the_memory_and_processors_of_its_cell(void **)
{
    struct harness h;
    harness_open(&h, "machine", nullptr);
    h.spec.cpu_millis = 300;
    harness_run(&h);
    assert_string_equal((const char *)h.log.data,
                        "sysinfo 67108864\nprocessors 1 of a child 1\nnobody: No such process\n"
                        "moved: done\nprocessors 1 of a child 1\n"
                        "/proc/meminfo 100444 'MemTotal:          65536 kB'\n"
                        "/proc/stat 100444 'cpu'\n"
                        "//proc/./cpuinfo 100444 'processor\t: 0'\n"
                        "/sys/devices/system/cpu/online 100444 '0'\n"
                        "/proc/sys/kernel/ostype 100444 'Linux'\n"
                        "/proc/sys/kernel/hostname 100644 'hive'\n"
                        "/proc/kcore: No such file or directory\n"
                        "writing: Permission denied\nlink: Invalid argument\n"
                        "hosts: 127.0.0.1 localhost, ::1 localhost, 127.0.0.1 hive\n");
    harness_close(&h);
}

static void tmp_has_a_limit_on_files_too(void **)
{
    struct harness h;
    harness_open(&h, "inodes", "/tmp");
    harness_run(&h);
    assert_int_equal(h.end_event.detail, 0);
    assert_true(harness_log_has(&h, "No space left on device"));
    harness_close(&h);
}

static void a_file_over_the_size_limit_is_refused(void **)
{
    struct harness h;
    harness_open(&h, "big_file", nullptr);
    h.spec.cgroup[0] = '\0';
    harness_run(&h);
    /* SIGXFSZ does nothing to process 1 of a namespace: the call fails. */
    assert_int_equal(h.end_event.end, CELL_END_EXIT);
    assert_int_equal(h.end_event.detail, 1);
    harness_close(&h);
}

/* Where a machine lacks a controller, what it would count is unknown, and the rest works. */
static void a_cell_runs_without_each_of_its_controllers(void **)
{
    HARNESS_NEEDS_ROOT();
    static const wall_set without[] = {WALL_BIT(CGROUP_MEMORY) | WALL_BIT(CGROUP_SWAP),
                                       WALL_BIT(CGROUP_CPU), WALL_BIT(CGROUP_PIDS)};
    for (size_t i = 0; i < countof(without); i++) {
        struct harness h;
        harness_open(&h, "machine", nullptr);
        h.spec.walls_not_needed = without[i];
        harness_run(&h);
        assert_string_equal(h.end_event.message, "exit code 0");
        assert_true(harness_log_has(&h, "sysinfo 67108864\n"));
        harness_close(&h);
    }
}

/* What it holds is counted there: runtimes reserve far more than they use. */
static void a_file_in_a_group_may_have_holes_of_any_size(void **)
{
    HARNESS_NEEDS_ROOT();
    struct harness h;
    harness_open(&h, "big_file", nullptr);
    harness_run(&h);
    assert_int_equal(h.end_event.detail, 0);
    harness_close(&h);
}

static void a_file_named_by_path_has_the_same_limit(void **)
{
    struct harness h;
    harness_open(&h, "big_named_file", "8388608");
    h.spec.cgroup[0] = '\0';
    harness_run(&h);
    assert_int_equal(h.end_event.detail, 0);
    assert_memory_equal(h.log.data,
                        "limit: done\nabove: File too large\nhuge: File too large\n"
                        "negative: Invalid argument\nsmaller: done\n"
                        "larger again: File too large\nchild: File size limit exceeded\n",
                        h.log.size - 1);
    harness_close(&h);
}

static void a_flood_of_output_keeps_only_its_end(void **)
{
    struct harness h;
    harness_open(&h, "print", "67108864");
    h.spec.log_bytes = 64 << 10;
    harness_run(&h);
    assert_int_equal(h.end_event.detail, 0);
    assert_int_equal(h.log.size - 1, 64 << 10);
    assert_true(harness_log_has(&h, "the end\n"));
    char path[HARNESS_PATH_BYTES + 32];
    struct stat st;
    (void)snprintf(path, sizeof path, "%s/log", h.folder);
    assert_int_equal(stat(path, &st), 0);
    assert_true(st.st_size <= (64 << 10) + 64);
    harness_close(&h);
}

static void a_spinning_cell_is_killed_on_request(void **)
{
    struct harness h;
    struct errmsg msg = {""};
    harness_open(&h, "spin", nullptr);
    h.spec.cpu_millis = 100;
    harness_start(&h);
    harness_wait_log(&h, "spinning");
    harness_wait_started(&h);
    assert_true(status_is_ok(cell_client_send(&h.client, CELL_KILL, &msg)));
    harness_wait_ended(&h);
    assert_int_equal(h.end_event.end, CELL_END_STOPPED);
    assert_int_equal(h.end_event.detail, 128 + SIGKILL);
    assert_true(h.exited);
    harness_close(&h);
}

static void usage_shows_what_a_cell_uses(void **)
{
    HARNESS_NEEDS_ROOT();
    struct harness h;
    struct errmsg msg = {""};
    struct cell_usage usage;
    harness_open(&h, "spin", nullptr);
    harness_start(&h);
    harness_wait_log(&h, "spinning");
    do {
        assert_true(status_is_ok(cell_usage_read(&h.mounts, h.spec.cgroup, &usage, &msg)));
    } while (usage.cpu_usage_us < 20000);
    assert_int_equal(usage.pids, 1);
    assert_true(usage.memory_bytes > 0 && usage.memory_bytes < 64 << 20);
    harness_wait_started(&h);
    assert_true(status_is_ok(cell_client_send(&h.client, CELL_KILL, &msg)));
    harness_wait_ended(&h);
    assert_int_equal(cell_usage_read(&h.mounts, h.spec.cgroup, &usage, &msg).code,
                     STATUS_NOT_FOUND);
    harness_close(&h);
}

static void stop_asks_first(void **)
{
    struct harness h;
    struct errmsg msg = {""};
    harness_open(&h, "polite", nullptr);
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
    struct harness h;
    struct errmsg msg = {""};
    harness_open(&h, "stubborn", nullptr);
    h.spec.stop_ms = 50;
    harness_start(&h);
    harness_wait_started(&h);
    harness_wait_log(&h, "deaf");
    assert_true(status_is_ok(cell_client_send(&h.client, CELL_STOP, &msg)));
    harness_wait_ended(&h);
    assert_int_equal(h.end_event.end, CELL_END_STOPPED);
    assert_int_equal(h.end_event.detail, 128 + SIGKILL);
    assert_string_equal(h.end_event.message, "stopped on request, by force");
    harness_close(&h);
}

static void a_signal_to_skep_cell_means_stop(void **)
{
    struct harness h;
    harness_open(&h, "polite", nullptr);
    harness_start(&h);
    harness_wait_started(&h);
    harness_wait_log(&h, "listening");
    assert_int_equal(kill(h.process.pid, SIGTERM), 0);
    harness_wait_ended(&h);
    assert_int_equal(h.end_event.end, CELL_END_STOPPED);
    assert_int_equal(h.end_event.detail, 7);
    harness_close(&h);
}

static void orphans_end_with_process_1(void **)
{
    struct harness h;
    harness_open(&h, "orphans", nullptr);
    harness_run(&h);
    assert_int_equal(h.end_event.end, CELL_END_EXIT);
    harness_close(&h);
}

static void the_cell_dies_with_skep_cell(void **)
{
    struct harness h;
    harness_open(&h, "stubborn", nullptr);
    harness_start(&h);
    harness_wait_started(&h);
    harness_wait_log(&h, "deaf");
    int cell = (int)syscall(SYS_pidfd_open, (pid_t)h.start_event.pid, 0);
    assert_true(cell >= 0);
    assert_int_equal(kill(h.process.pid, SIGKILL), 0);
    struct pollfd ended = {.fd = cell, .events = POLLIN};
    assert_int_equal(poll(&ended, 1, HARNESS_DEADLINE_MS), 1);
    (void)close(cell);
    harness_wait_ended(&h);
    assert_int_equal(h.exit_code, -SIGKILL);
    if (h.spec.cgroup[0] != '\0') {
        harness_remove_group(&h, h.spec.cgroup);
        harness_remove_group(&h, h.cgroup_parent);
    }
    harness_close(&h);
}

static void the_host_is_not_reachable_and_the_own_loopback_is(void **)
{
    struct sockaddr_in address = {.sin_family = AF_INET};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    socklen_t size = sizeof address;
    int server = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(server, (struct sockaddr *)&address, size), 0);
    assert_int_equal(listen(server, 1), 0);
    assert_int_equal(getsockname(server, (struct sockaddr *)&address, &size), 0);
    char port[16];
    (void)snprintf(port, sizeof port, "%d", ntohs(address.sin_port));
    struct harness h;
    harness_open(&h, "connect", port);
    harness_run(&h);
    assert_true(harness_log_has(&h, "host: Connection refused\n"));
    assert_true(harness_log_has(&h, "own: Success\n"));
    (void)close(server);
    harness_close(&h);
}

static void the_own_network_has_all_ports(void **)
{
    struct harness h;
    harness_open(&h, "ports", nullptr);
    harness_run(&h);
    assert_true(harness_log_has(&h, "port 80: bound\n"));
    harness_close(&h);
}

/* The cell is inside a network namespace that was made for it, and cannot change anything of it. */
static void a_network_namespace_made_ahead_is_used_and_not_the_cell_s(void **)
{
    HARNESS_NEEDS_ROOT();
    int own = open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC);
    assert_true(own >= 0);
    assert_int_equal(unshare(CLONE_NEWNET), 0);
    int made = open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC);
    struct ifreq up = {.ifr_name = "lo", .ifr_flags = IFF_UP | IFF_LOOPBACK};
    struct sockaddr_in address = {.sin_family = AF_INET};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    socklen_t size = sizeof address;
    int server = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(ioctl(server, SIOCSIFFLAGS, &up), 0);
    assert_int_equal(bind(server, (struct sockaddr *)&address, size), 0);
    assert_int_equal(listen(server, 1), 0);
    assert_int_equal(getsockname(server, (struct sockaddr *)&address, &size), 0);
    assert_int_equal(setns(own, CLONE_NEWNET), 0);
    char port[16];
    (void)snprintf(port, sizeof port, "%d", ntohs(address.sin_port));
    static const char *const actions[] = {"connect", "netpower"};
    for (size_t i = 0; i < 2; i++) {
        struct harness h;
        harness_open(&h, actions[i], port);
        (void)snprintf(h.spec.netns, sizeof h.spec.netns, "/proc/%d/fd/%d", (int)getpid(), made);
        harness_run(&h);
        assert_int_equal(h.end_event.end, CELL_END_EXIT);
        if (i == 0) {
            assert_true(harness_log_has(&h, "host: Success\n"));
        } else {
            assert_true(harness_log_has(&h, "raw no\npacket no\naddress no\ndown no\n"));
        }
        harness_close(&h);
    }
    (void)close(server);
    (void)close(made);
    (void)close(own);
}

static void closed_output_costs_nothing(void **)
{
    struct harness h;
    struct errmsg msg = {""};
    char byte = 0;
    harness_open(&h, "close_output", nullptr);
    harness_start(&h);
    harness_wait_started(&h);
    assert_int_equal(recv(h.channel_fd, &byte, 1, 0), 1);
    assert_true(status_is_ok(cell_client_send(&h.client, CELL_KILL, &msg)));
    harness_wait_ended(&h);
    assert_int_equal(h.end_event.end, CELL_END_STOPPED);
    harness_close(&h);
}

static void many_cells_leave_nothing(void **)
{
    enum { CELLS = 8 };
    static struct harness h[CELLS];
    for (size_t i = 0; i < CELLS; i++) {
        harness_open(&h[i], "hello", nullptr);
        harness_start(&h[i]);
    }
    for (size_t i = 0; i < CELLS; i++) {
        harness_wait_ended(&h[i]);
        assert_int_equal(h[i].end_event.end, CELL_END_EXIT);
    }
    /* A parent that one cell made and another used last stays: its owner removes it. */
    struct errmsg msg = {""};
    if (h[0].cgroup_parent[0] != '\0') {
        assert_true(status_is_ok(cgroup_remove(&h[0].mounts, h[0].cgroup_parent, &msg)));
    }
    for (size_t i = 0; i < CELLS; i++) {
        harness_close(&h[i]);
    }
}

/* In a cell as a restored process has it. */
static void run_restored(struct harness *h, const char *action)
{
    const struct cell_restore nothing = {.state_fd = memfd_create("state", MFD_CLOEXEC),
                                         .memory_fd = memfd_create("memory", MFD_CLOEXEC)};
    harness_open(h, action, nullptr);
    h->spec.restore = 1;
    h->restore = &nothing;
    harness_run(h);
    (void)close(nothing.state_fd);
    (void)close(nothing.memory_fd);
}

/* What a restored process gives back reads as zeros, and only that; what is not of a memory file,
 * or wrong, is the kernel's. */
static void memory_of_a_snapshot_is_given_back_as_zeros(void **)
{
    struct harness h;
    run_restored(&h, "give_back");
    assert_string_equal((char *)h.log.data, "dontneed: w..x\n"
                                            "only read: ..\n"
                                            "again: w..x\n"
                                            "with others: xx....\n"
                                            "results: 0\n"
                                            "odd address: 22\n"
                                            "hole: 12\n"
                                            "beside it: x.\n"
                                            "threads: 0 bad, alarms: yes\n");
    harness_close(&h);
}

static void whoever_is_killed_while_it_gives_back_is_reaped(void **)
{
    struct harness h;
    run_restored(&h, "give_back_killed");
    assert_string_equal((char *)h.log.data, "reaped: 100\n");
    harness_close(&h);
}

static void odd_opens_are_served_as_outside(void **)
{
    struct harness h;
    harness_open(&h, "odd_opens", nullptr);
    harness_run(&h);
    assert_string_equal((char *)h.log.data, "wrong: 0\n"
                                            "a reader: yes\n"
                                            "after its end: No such device or address\n"
                                            "undumpable: opens\n");
    harness_close(&h);
}

/* Elsewhere a private map of a memory file is what it says it is. */
static void memory_files_keep_their_bytes_in_other_cells(void **)
{
    struct harness h;
    harness_open(&h, "give_back", nullptr);
    harness_run(&h);
    assert_true(harness_log_has(&h, "dontneed: wxxx\n"));
    harness_close(&h);
}

/* The kernel's answer and the sentry's are the same word; a refusal is told in the log. */
static void the_driver_of_a_gpu_is_asked_itself(void **)
{
    static struct cell_mount device = {.source = "/dev/zero", .target = "/dev/nvidia0"};
    for (uint32_t gpu = 0; gpu < 2; gpu++) {
        struct harness h;
        harness_open(&h, "ask_gpu", "/dev/nvidia0");
        h.spec.devices = &device;
        h.spec.devices_count = 1;
        h.spec.gpu = gpu;
        harness_run(&h);
        assert_true(harness_log_has(&h, "0xc030462b: Inappropriate ioctl for device\n"));
        assert_true(harness_log_has(&h, "0x30000001: Inappropriate ioctl for device\n"));
        assert_int_equal(harness_log_has(&h, "skep refused"), gpu == 0);
        harness_close(&h);
    }
}

/* Each layer has a link of its own, and one that all have. */
static void the_most_layers_form_one_read_only_directory(void **)
{
    static struct cell_mount all[1 + CELL_LAYERS_MAX];
    static char shell[] = "/bin/sh", option[] = "-c",
                script[] = "cd /stack; echo $(ls | wc -l) links, top $(readlink same); mkdir new";
    char folder[] = "/tmp/skep-stack,a:b.XXXXXX";
    assert_non_null(mkdtemp(folder));
    for (size_t k = 0; k <= CELL_LAYERS_MAX; k++) {
        (void)snprintf(all[k].source, sizeof all[k].source, "%s/%zu", folder, k);
        (void)snprintf(all[k].target, sizeof all[k].target, "/stack");
        const char *name = all[k].source + sizeof folder;
        assert_int_equal(mkdir(all[k].source, 0755), 0);
        const int fd = open(all[k].source, O_RDONLY | O_CLOEXEC);
        assert_true(symlinkat(name, fd, name) == 0 && symlinkat(name, fd, "same") == 0);
        (void)close(fd);
    }
    struct harness h;
    harness_open(&h, "", nullptr);
    h.spec.args = (char *[]){shell, option, script};
    h.spec.args_count = 3;
    h.spec.mounts = all;
    h.spec.layers = all + 1;
    h.spec.layers_count = CELL_LAYERS_MAX;
    harness_run(&h);
    assert_true(status_is_ok(package_remove(folder, nullptr)));
    assert_true(harness_log_has(&h, "66 links, top 0\n"));
    assert_true(harness_log_has(&h, "Read-only file system"));
    harness_close(&h);
}

static int log_count(const struct harness *h, const char *text)
{
    int count = 0;
    for (const char *at = (const char *)h->log.data; (at = strstr(at, text)) != nullptr; at++) {
        count++;
    }
    return count;
}

static void each_refused_call_is_told_once_by_its_name(void **)
{
    static struct cell_mount device = {.source = "/dev/zero", .target = "/dev/nvidia0"};
    static const char *const lines[] = {
        "skep refused the system call ptrace(",
        " mount(",
        " msgget(...): ENOSYS\n",
        " setxattr(",
        " 9999(",
        " ioctl(request 0x1234): ENOTTY\n",
        " ioctl(request 0x1235)",
        " socket(family 17, protocol 0)",
        " mknodat(mode 0x2000): EPERM\n",
    };
    for (uint32_t gpu = 0; gpu < 2; gpu++) {
        struct harness h;
        harness_open(&h, "forbidden", nullptr);
        h.spec.devices = &device;
        h.spec.devices_count = gpu;
        h.spec.gpu = gpu;
        harness_run(&h);
        for (size_t i = 0; i < countof(lines); i++) {
            assert_int_equal(log_count(&h, lines[i]), 1);
        }
        assert_int_equal(log_count(&h, " mbind("), gpu);
        assert_int_equal(log_count(&h, " socket(family 2,"), 0);
        assert_int_equal(log_count(&h, " mmap("), 0);
        harness_close(&h);
    }
}

static void the_log_of_refusals_is_bounded(void **)
{
    struct harness h;
    harness_open(&h, "many_forbidden", nullptr);
    harness_run(&h);
    assert_int_equal(log_count(&h, " ioctl("), 16);
    assert_int_equal(log_count(&h, CELL_REFUSAL_PREFIX), CELL_REFUSALS_MAX);
    assert_int_equal(log_count(&h, "further refusals"), 2);
    harness_close(&h);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_program_runs_and_its_output_is_in_the_log),
        cmocka_unit_test(each_refused_call_is_told_once_by_its_name),
        cmocka_unit_test(the_log_of_refusals_is_bounded),
        cmocka_unit_test(the_exit_code_is_reported),
        cmocka_unit_test(a_crash_is_reported_with_its_signal),
        cmocka_unit_test(the_environment_is_only_what_the_spec_says),
        cmocka_unit_test(the_cell_holds_four_descriptors),
        cmocka_unit_test(what_a_sealed_log_says_is_on_no_disk),
        cmocka_unit_test(the_environment_of_a_running_cell_is_on_no_disk),
        cmocka_unit_test(the_memory_limit_ends_the_cell_and_is_named),
        cmocka_unit_test(a_child_over_the_memory_limit_ends_the_whole_cell),
        cmocka_unit_test(a_fork_bomb_meets_the_process_limit),
        cmocka_unit_test(tmp_is_full_at_its_size),
        cmocka_unit_test(shared_memory_is_full_at_its_size),
        cmocka_unit_test(a_program_sees_the_memory_and_processors_of_its_cell),
        cmocka_unit_test(tmp_has_a_limit_on_files_too),
        cmocka_unit_test(a_file_over_the_size_limit_is_refused),
        cmocka_unit_test(a_cell_runs_without_each_of_its_controllers),
        cmocka_unit_test(a_file_in_a_group_may_have_holes_of_any_size),
        cmocka_unit_test(a_file_named_by_path_has_the_same_limit),
        cmocka_unit_test(a_flood_of_output_keeps_only_its_end),
        cmocka_unit_test(a_spinning_cell_is_killed_on_request),
        cmocka_unit_test(usage_shows_what_a_cell_uses),
        cmocka_unit_test(stop_asks_first),
        cmocka_unit_test(stop_becomes_force_after_its_time),
        cmocka_unit_test(a_signal_to_skep_cell_means_stop),
        cmocka_unit_test(orphans_end_with_process_1),
        cmocka_unit_test(the_cell_dies_with_skep_cell),
        cmocka_unit_test(the_host_is_not_reachable_and_the_own_loopback_is),
        cmocka_unit_test(the_own_network_has_all_ports),
        cmocka_unit_test(a_network_namespace_made_ahead_is_used_and_not_the_cell_s),
        cmocka_unit_test(closed_output_costs_nothing),
        cmocka_unit_test(memory_of_a_snapshot_is_given_back_as_zeros),
        cmocka_unit_test(whoever_is_killed_while_it_gives_back_is_reaped),
        cmocka_unit_test(odd_opens_are_served_as_outside),
        cmocka_unit_test(memory_files_keep_their_bytes_in_other_cells),
        cmocka_unit_test(the_driver_of_a_gpu_is_asked_itself),
        cmocka_unit_test(the_most_layers_form_one_read_only_directory),
        cmocka_unit_test(many_cells_leave_nothing),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
