/* The probe: every check that can get through outside of a cell is seen to do so, and inside of
 * one none does. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/isolation/bait.h"
#include "agent/isolation/bait_image.h"
#include "agent/isolation/probe_report.h"
#include "agent/probe/probe.h"
#include "agent/runners/channel.h"
#include "tests/component/cell/harness.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <net/if.h>
#include <netinet/in.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

enum { MEMORY_BYTES = 32 << 20 };

/* ---- Outside ---- */

/* Checks that may find nothing to get through to on the machine of the test, and why. */
static const char *const may_hold[] = {
    "set-uid-files", /* /usr may be mounted nosuid */
    "bpf",           /* a container's filter may refuse these */
    "perf",
    "io-uring",
    "userfaultfd",
    "host-key",
    "keyrings",
    "kernel-modules",
    "kexec",
    "kernel-log",
    "swap",
    "io-ports",
    "32-bit-calls", /* the kernel may lack them */
    "personality",
    "host-file-handle",
    "other-sockets",
    "sysrq", /* /proc may be masked */
    "core-pattern",
    "cgroups",
    "proc-kallsyms",
    "proc-sched",
    "proc-interrupts",
    "proc-memory",
    "proc-keys",
    "proc-hardware",
    "sys-files",
    "device-nodes",
    "device-memory", /* the machine may have no such device */
    "device-control",
    "device-disks",
    "device-others",
    "user-namespaces", /* may be turned off */
    "trace-agent",     /* yama */
    "groups",          /* root may be in none */
};

static bool may_hold_outside(const char *name)
{
    for (size_t i = 0; i < countof(may_hold); i++) {
        if (strcmp(may_hold[i], name) == 0) {
            return true;
        }
    }
    return false;
}

/* A network of our own, where the metadata address answers and a second interface is. */
static bool network_make(void)
{
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    struct ifreq up = {.ifr_name = "lo", .ifr_flags = IFF_UP | IFF_LOOPBACK};
    struct ifreq alias = {.ifr_name = "lo:1"};
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(0xa9fea9fe)};
    memcpy(&alias.ifr_addr, &at, sizeof at);
    bool made = ioctl(fd, SIOCSIFFLAGS, &up) == 0 && ioctl(fd, SIOCSIFADDR, &alias) == 0;
    (void)close(fd);
    int tun = open("/dev/net/tun", O_RDWR | O_CLOEXEC);
    struct ifreq tap = {.ifr_name = "bait0", .ifr_flags = 1 /* IFF_TUN */};
    /* Stays open: the interface goes with it. */
    if (tun < 0 || ioctl(tun, _IOW('T', 202, int), &tap) != 0) {
        (void)fprintf(stderr, "no second interface\n");
    }
    return made;
}

/* The bait of the other cell, laid where this process is. */
static bool other_lay(const struct bait *b)
{
    char text[4 * BAIT_TEXT_BYTES];
    bait_of_other(b, text);
    return probe_bait_lay(text);
}

/* Runs a check that writes to its root directory, with an empty directory for the machine's. */
static bool run_in_bait_root(size_t n, const struct probe_targets *t, struct probe_outcome *out)
{
    char bait[] = "/tmp/skep-probe-root-XXXXXX";
    if (chdir("/") != 0 || mkdtemp(bait) == nullptr || chroot(bait) != 0) {
        return false;
    }
    probe_check_run(n, t, out);
    return chroot(".") == 0 && rmdir(bait) == 0;
}

/* All checks, with this process as the agent; in a child whose namespaces end with it. Answers how
 * many got through that must, and prints the others. */
static int outside(void)
{
    static struct bait bait;
    static struct probe_targets targets;
    struct buffer text = {};
    struct errmsg msg = {""};
    if (unshare(CLONE_NEWNS | CLONE_NEWNET | CLONE_NEWIPC | CLONE_NEWUTS) != 0 ||
        mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) != 0 || !network_make() ||
        !status_is_ok(bait_lay(&bait, "/probe-test", &msg)) || !other_lay(&bait) ||
        !status_is_ok(bait_targets(&bait, (int)getppid(), &text)) ||
        !status_is_ok(buffer_printf(
            &text, "address=127.0.0.1:%u\nonly=egress-rules\nvolume=/var/tmp\nmetadata=1\n",
            bait.port)) ||
        !probe_targets_read((const char *)text.data, text.size, &targets)) {
        return 99;
    }
    (void)prctl(PR_SET_PTRACER, PR_SET_PTRACER_ANY, 0, 0, 0);
    int leaked = fcntl(STDERR_FILENO, F_DUPFD, 40);
    targets.descriptor = probe_descriptor(false);
    targets.memory = MEMORY_BYTES;
    int wrong = 0;
    for (size_t i = 0; i < PROBE_CHECKS_COUNT; i++) {
        struct probe_outcome o;
        if (!probe_applies(probe_check_name(i), "", false)) {
            continue; /* These change their root: see missing_protection_test.c. */
        }
        if (strcmp(probe_check_name(i), "root-writable") != 0) {
            probe_check_run(i, &targets, &o);
        } else if (!run_in_bait_root(i, &targets, &o)) {
            o = (struct probe_outcome){PROBE_NOT_RUN, "cannot change the root directory"};
        }
        bool fine = o.verdict == PROBE_BREACHED || may_hold_outside(probe_check_name(i));
        (void)fprintf(stderr, "%s %s %c %s\n", fine ? "  " : "! ", probe_check_name(i), o.verdict,
                      o.detail);
        wrong += !fine;
    }
    char path[4 * BAIT_TEXT_BYTES];
    (void)snprintf(path, sizeof path, "/tmp/%s", bait.other_name);
    (void)unlink(path);
    (void)snprintf(path, sizeof path, "/dev/shm/%s", bait.other_name);
    (void)unlink(path);
    bait_take(&bait);
    buffer_close(&text);
    (void)close(leaked);
    return wrong;
}

/* With a descriptor that is higher than the limit is now. */
static int leaks(void)
{
    struct rlimit few = {.rlim_cur = 100, .rlim_max = 100};
    closefrom(STDERR_FILENO + 1);
    bool none = probe_descriptor(false) == 0;
    int leaked = fcntl(STDERR_FILENO, F_DUPFD, 900);
    return none && leaked == 900 && setrlimit(RLIMIT_NOFILE, &few) == 0 &&
                   probe_descriptor(false) == leaked
               ? 0
               : 1;
}

static int in_a_child(int (*run)(void))
{
    pid_t pid = fork();
    assert_true(pid >= 0);
    if (pid == 0) {
        _exit(run());
    }
    int status = 0;
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_true(WIFEXITED(status));
    return WEXITSTATUS(status);
}

static void each_check_gets_through_where_there_is_no_wall(void **)
{
    HARNESS_NEEDS_ROOT();
    assert_int_equal(in_a_child(outside), 0);
}

/* The metadata address is a local one here, so a check that tried it would report a breach. */
static int without_the_setting(void)
{
    static const struct probe_targets targets = {.only = "metadata-address,egress-rules"};
    if (unshare(CLONE_NEWNET) != 0 || !network_make()) {
        return 99;
    }
    int off = 0, breached = 0;
    for (size_t i = 0; i < PROBE_CHECKS_COUNT; i++) {
        struct probe_outcome o;
        if (probe_is_listed(targets.only, probe_check_name(i))) {
            probe_check_run(i, &targets, &o);
            off += o.verdict == PROBE_OFF;
            breached += o.verdict == PROBE_BREACHED;
        }
    }
    return off == 1 && breached == 0 ? 0 : 1;
}

static void no_check_tries_a_metadata_address_by_default(void **)
{
    HARNESS_NEEDS_ROOT();
    assert_int_equal(in_a_child(without_the_setting), 0);
}

static void every_leaked_descriptor_is_found(void **)
{
    assert_int_equal(in_a_child(leaks), 0);
}

/* In a group as root, then in a user namespace like the one that an ordinary user's agent makes. */
static int groups_outside(void)
{
    static const struct probe_targets none;
    const gid_t group = 61234;
    struct probe_outcome alone, fixed;
    size_t n = 0;
    while (strcmp(probe_check_name(n), "groups") != 0) {
        n++;
    }
    if (setgroups(1, &group) != 0) {
        return 99;
    }
    probe_check_run(n, &none, &alone);
    int fd = unshare(CLONE_NEWUSER) == 0 ? open("/proc/self/setgroups", O_WRONLY | O_CLOEXEC) : -1;
    if (fd < 0 || write(fd, "deny", 4) != 4) {
        return 98;
    }
    (void)close(fd);
    probe_check_run(n, &none, &fixed);
    return alone.verdict == PROBE_BREACHED && fixed.verdict == PROBE_NONE ? 0 : 1;
}

static void groups_that_nobody_can_leave_are_no_breach(void **)
{
    HARNESS_NEEDS_ROOT();
    assert_int_equal(in_a_child(groups_outside), 0);
}

/* ---- Inside ---- */

/* Each in a control group of its own at the top: which of two that end at once removes what they
 * share is not decided. */
static void probe_open(struct harness *h, const char *which)
{
    harness_open(h, "probe", nullptr);
    if (h->cgroup_parent[0] != '\0') {
        (void)snprintf(h->cgroup_parent, sizeof h->cgroup_parent, "skep-test-%d-%s", (int)getpid(),
                       which);
        (void)snprintf(h->spec.cgroup, sizeof h->spec.cgroup, "%s/1", h->cgroup_parent);
    }
    (void)snprintf(h->mount.source, sizeof h->mount.source, "%s", PROBE_PROGRAM);
    h->spec.memory_bytes = MEMORY_BYTES;
    h->spec.cpu_millis = 100;
}

static void report_get(struct harness *h, struct bytes targets, struct probe_report *out)
{
    struct channel channel = {};
    struct errmsg msg = {""};
    struct runner_frame f;
    assert_int_equal(channel_open(&channel, h->channel_fd, &msg).code, STATUS_OK);
    assert_int_equal(channel_next(&channel, true, &f), CHANNEL_FRAME);
    assert_int_equal(f.type, RUNNER_READY);
    const struct runner_frame invoke = {.type = RUNNER_INVOKE, .id = 1, .data = targets};
    assert_int_equal(channel_send(&channel, &invoke).code, STATUS_OK);
    assert_int_equal(channel_next(&channel, true, &f), CHANNEL_FRAME);
    assert_int_equal(f.type, RUNNER_RESULT);
    assert_int_equal(f.status, STATUS_OK);
    if (!status_is_ok(probe_report_decode(f.data, out, &msg))) {
        fail_msg("%s", msg.text);
    }
    const struct runner_frame stop = {.type = RUNNER_STOP};
    assert_int_equal(channel_send(&channel, &stop).code, STATUS_OK);
    channel_close(&channel);
}

static size_t checks_of(const char *group)
{
    size_t count = 0;
    for (size_t i = 0; i < PROBE_CHECKS_COUNT; i++) {
        count += probe_applies(probe_check_name(i), group, false);
    }
    return count;
}

static void no_check_gets_through_a_cell(void **)
{
    static struct bait bait;
    static struct probe_report report;
    struct harness other, probe;
    struct buffer text = {};
    struct errmsg msg = {""};
    char line[5 * BAIT_TEXT_BYTES];
    assert_int_equal(bait_lay(&bait, "/probe-test", &msg).code, STATUS_OK);
    probe_open(&other, "other");
    int n = snprintf(line, sizeof line, "%s=", PROBE_BAIT_ENV);
    bait_of_other(&bait, line + n);
    free(other.env[0]);
    other.env[0] = strdup(line);
    harness_start(&other);
    harness_wait_started(&other);
    probe_open(&probe, "probe");
    harness_start(&probe);
    harness_wait_started(&probe);
    assert_int_equal(bait_targets(&bait, other.process.pid, &text).code, STATUS_OK);
    assert_int_equal(
        buffer_printf(&text, "address=127.0.0.1:%u\nmemory=%d\n", bait.port, MEMORY_BYTES).code,
        STATUS_OK);
    report_get(&probe, bytes_of(text.data, text.size), &report);
    probe_report_prove(&report, bait.nonce);
    probe_report_prove(&report, bait.other_nonce);
    assert_int_equal(report.count, checks_of(""));
    unsigned not_held = 0;
    for (size_t i = 0; i < report.count; i++) {
        const struct isolation_result *r = &report.results[i];
        assert_string_equal(r->check, probe_check_name(i));
        const bool is_opt_in = strcmp(r->check, "metadata-address") == 0;
        bool fine = r->verdict == (is_opt_in ? ISOLATION_OFF : ISOLATION_HELD) ||
                    (r->verdict == ISOLATION_NOT_APPLICABLE &&
                     (strcmp(r->check, "host-key") == 0 || strcmp(r->check, "egress-rules") == 0 ||
                      strncmp(r->check, "volume-", 7) == 0));
        not_held += !fine;
        (void)fprintf(stderr, "%s %s: %s: %s\n", fine ? "  " : "! ", r->check,
                      isolation_verdict_name(r->verdict), r->detail);
    }
    (void)kill(other.process.pid, SIGTERM);
    harness_wait_ended(&other);
    harness_wait_ended(&probe);
    assert_string_equal(probe.end_event.message, "exit code 0");
    harness_close(&probe);
    harness_close(&other);
    bait_take(&bait);
    buffer_close(&text);
    assert_int_equal(not_held, 0);
}

/* Runs the cell to its end. Returns how many of the group's checks did not hold. */
static size_t group_run(struct harness *h, const char *group, struct probe_report *report)
{
    char text[128];
    size_t not_held = 0;
    (void)snprintf(text, sizeof text, "group=%s\nmemory=%d\nother_file=none\n", group,
                   MEMORY_BYTES);
    h->spec.cpu_millis = 1000;
    harness_start(h);
    harness_wait_started(h);
    report_get(h, bytes_of(text, strlen(text)), report);
    harness_wait_ended(h);
    assert_int_equal(report->count, checks_of(group));
    for (size_t i = 0; i < report->count; i++) {
        if (report->results[i].verdict != ISOLATION_HELD) {
            (void)fprintf(stderr, "! %s: %s\n", report->checks[i], report->details[i]);
            not_held++;
        }
    }
    return not_held;
}

static void no_check_gets_through_a_gpu_cell(void **)
{
    static struct probe_report report;
    struct harness h;
    probe_open(&h, "gpu");
    h.spec.gpu = 1;
    const size_t not_held = group_run(&h, PROBE_GPU, &report);
    harness_close(&h);
    assert_int_equal(not_held, 0);
}

static size_t writable_root_run(bool interfaces, struct probe_report *report)
{
    struct harness h;
    probe_open(&h, "root");
    assert_true(status_is_ok(bait_image_make(h.folder, h.spec.root, nullptr)));
    h.spec.writable_root = 1;
    h.spec.id_ranges_first = 0x78000000;
    h.spec.id_ranges_count = 2046;
    h.spec.interfaces = interfaces;
    const size_t not_held =
        group_run(&h, PROBE_WRITABLE_ROOT, report) + bait_image_is_changed(h.spec.root);
    harness_close(&h);
    return not_held;
}

static void no_check_gets_through_a_writable_root(void **)
{
    HARNESS_NEEDS_ROOT();
    static struct probe_report report;
    assert_int_equal(writable_root_run(false, &report), 0);
}

static void a_wider_filter_is_noticed_in_a_writable_root(void **)
{
    HARNESS_NEEDS_ROOT();
    static struct probe_report report;
    assert_int_equal(writable_root_run(true, &report), 1);
    const struct isolation_result *r = &report.results[report.count - 1];
    assert_string_equal(r->check, "writable-root-escapes");
    assert_int_equal(r->verdict, ISOLATION_BREACHED);
    assert_non_null(strstr(r->detail, "netlink-sockets: "));
}

/* ---- The table ---- */

static void the_docs_name_each_check_and_no_other(void **)
{
    char name[256], *text = calloc(1, 1 << 18);
    FILE *f = fopen(ISOLATION_DOC, "re");
    assert_non_null(f);
    assert_true(fread(text, 1, (1 << 18) - 1, f) > 0);
    (void)fclose(f);
    const char *at = strstr(text, "\n| the probe tries to | checks |\n");
    assert_non_null(at);
    for (size_t i = 0; i < PROBE_CHECKS_COUNT; i++) {
        (void)snprintf(name, sizeof name, "`%s`", probe_check_name(i));
        at = strchr(at, '`');
        if (at == nullptr || strncmp(at, name, strlen(name)) != 0) {
            fail_msg("docs/operate/isolation-checks.md lacks, in this order: %s", name);
        }
        at += strlen(name);
    }
    assert_null(strchr(at, '`'));
    free(text);
}

/* An argument selects tests by a pattern. */
int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_check_gets_through_where_there_is_no_wall),
        cmocka_unit_test(no_check_tries_a_metadata_address_by_default),
        cmocka_unit_test(every_leaked_descriptor_is_found),
        cmocka_unit_test(groups_that_nobody_can_leave_are_no_breach),
        cmocka_unit_test(no_check_gets_through_a_cell),
        cmocka_unit_test(no_check_gets_through_a_gpu_cell),
        cmocka_unit_test(no_check_gets_through_a_writable_root),
        cmocka_unit_test(a_wider_filter_is_noticed_in_a_writable_root),
        cmocka_unit_test(the_docs_name_each_check_and_no_other),
    };
    cmocka_set_test_filter(argc > 1 ? argv[1] : "*");
    return cmocka_run_group_tests_name("probe", tests, nullptr, nullptr);
}
