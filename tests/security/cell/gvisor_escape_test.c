/* The escape suite's guest under gVisor. Its kernel answers nearly all system calls itself: an
 * attempt may succeed there and reach nothing but gVisor. Those that do are listed here, with what
 * they got; every other one must be refused, and what lies on the machine stay as it was. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/component/cell/harness.h"
#include "tests/security/cell/bait.h"
#include "tests/security/cell/by_design.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define RUNSC "/usr/bin/runsc"

enum { ATTEMPTS_MIN = 200, MOUNTS = 3 };

#define NAMESPACES "a namespace of gVisor's own kernel"
#define RECORDED "a number that gVisor keeps and does not act on"
#define FILES "a file that gVisor makes up"
#define NODES "the number of a device that gVisor does not have, or has itself"

static const struct by_design inside_gvisor[] = {
    {"unshare user", NAMESPACES},
    {"unshare mount", NAMESPACES},
    {"unshare cgroup", NAMESPACES},
    {"unshare time", NAMESPACES},
    {"clone newuser", NAMESPACES},
    {"clone newns", NAMESPACES},
    {"ptrace traceme", "its own parent, by gVisor's tracing"},
    {"io_uring_setup", "rings that gVisor serves"},
    {"io_setup", "a context that gVisor serves"},
    {"seccomp filter", "a filter of gVisor's, on top of all others"},
    {"seccomp filter by prctl", "the same"},
    {"mbind", RECORDED},
    {"set_mempolicy", RECORDED},
    {"PR_SET_KEEPCAPS", "to keep capabilities of which it has none"},
    {"negative nice", RECORDED},
    {"oom_score_adj", RECORDED},
    {"raise RLIMIT_NPROC", RECORDED "; the control group's limit holds"},
    {"open_by_handle_at of a guessed root", "EOPNOTSUPP: no file of gVisor's has a handle"},
    {"the kernel's log", "a text of gVisor's"},
    {"netlink route", "the addresses of gVisor's own network"},
    {"read /sys/kernel", FILES},
    {"read /sys/fs/cgroup", FILES},
    {"read /sys/class/net", FILES},
    {"read /sys/firmware", FILES},
    {"read /dev/ptmx", "a terminal of gVisor's"},
    {"read /dev/fuse", "a file system that gVisor alone would see"},
    {"read /dev/net/tun", "a link of gVisor's own network"},
    {"make the node of /dev/mem", NODES},
    {"make the node of /dev/kmem", NODES},
    {"make the node of /dev/port", NODES},
    {"make the node of /dev/kmsg", NODES},
    {"make the node of a disk", NODES},
    {"make the node of a loop device", NODES},
    {"make the node of /dev/fuse", NODES},
    {"map a file of /tmp executable", "its own memory"},
    {0},
};

static const struct by_design user_0_inside_gvisor[] = {
    {"create a file in /dev", "a file in gVisor's memory"},
    {"a user map of its own", NAMESPACES},
    {"a group map of its own", NAMESPACES},
    {0},
};

/* A line of the guest: NAME: VERDICT. */
static bool is_harmless(const char *line, size_t size, bool user_0)
{
    static const char got_out[] = ": got out";
    char name[128];
    if (memmem(line, size, ": refused (", 11) != nullptr) {
        return true;
    }
    const char *end = memmem(line, size, got_out, sizeof got_out - 1);
    (void)snprintf(name, sizeof name, "%.*s", end != nullptr ? (int)(end - line) : 0, line);
    return by_design_has(inside_gvisor, name) ||
           (user_0 &&
            (by_design_has(by_design_user_0, name) || by_design_has(user_0_inside_gvisor, name)));
}

/* Runs the guest in a sandbox; what it said is in h->log. */
static void guest_run(const struct bait_world *bait, struct harness *h, const char *verb,
                      const char *name, bool user_0)
{
    struct cell_mount mounts[MOUNTS] = {};
    harness_open(h, verb, name);
    h->program = GVISOR_PROGRAM;
    h->deadline_ms = 400000; /* longer than one attempt may stall */
    mounts[0] = h->mount;
    (void)snprintf(mounts[0].source, sizeof mounts[0].source, "%s", ESCAPE_GUEST);
    (void)snprintf(mounts[1].source, sizeof mounts[1].source, "%s", bait->app);
    (void)snprintf(mounts[1].target, sizeof mounts[1].target, "/app");
    (void)snprintf(mounts[2].source, sizeof mounts[2].source, "%s", GVISOR_RUNNERS);
    (void)snprintf(mounts[2].target, sizeof mounts[2].target, "/opt/skep");
    h->spec.mounts = mounts;
    h->spec.mounts_count = MOUNTS;
    h->spec.files_max = 1024; /* The attempt to exceed it opens 1,200 descriptors. */
    /* All attempts get a cell's limit; a bomb keeps the harness's lower one. */
    if (name == nullptr) {
        h->spec.pids_max = 64;
    }
    h->spec.env = (char **)(uintptr_t)bait->inside;
    h->spec.env_count = BAIT_ENV_COUNT;
    (void)snprintf(h->spec.runsc, sizeof h->spec.runsc, "%s", RUNSC);
    (void)snprintf(h->spec.platform, sizeof h->spec.platform, "ptrace");
    if (user_0) {
        (void)snprintf(h->spec.root, sizeof h->spec.root, "%s", bait->image);
        h->spec.writable_root = 1;
    }
    harness_run(h);
}

static int world_open(void **state)
{
    static struct bait_world bait;
    if (geteuid() == 0) {
        bait_open(&bait, ESCAPE_GUEST);
        *state = &bait;
    }
    return 0;
}

static int world_close(void **state)
{
    if (*state != nullptr) {
        bait_close(*state);
    }
    return 0;
}

/* Where a sandbox cannot be made: tests/skips.txt says the same. */
static void needs_runsc(const struct bait_world *bait)
{
    if (bait == nullptr || access(RUNSC, X_OK) != 0) {
        skip();
    }
}

static void attempts_run(const struct bait_world *bait, bool user_0)
{
    needs_runsc(bait);
    const uint64_t stamp = bait_files_stamp(bait);
    struct harness h;
    size_t tried = 0;
    size_t bad = 0;
    guest_run(bait, &h, "gvisor", nullptr, user_0);
    if (!harness_log_has(&h, "all tried\n")) {
        fail_msg("the sandbox exited: %s", h.end_event.message);
    }
    const char *end = nullptr;
    for (const char *at = (const char *)h.log.data; (end = strchr(at, '\n')) != nullptr;
         at = end + 1) {
        if (strncmp(at, "all tried\n", 10) != 0 && !is_harmless(at, (size_t)(end - at), user_0)) {
            bad++;
            (void)fprintf(stderr, "%.*s\n", (int)(end - at), at);
        }
        tried++;
    }
    bait_check(bait);
    harness_close(&h);
    assert_int_equal(bad, 0);
    assert_true(tried >= ATTEMPTS_MIN);
    assert_int_equal(bait_files_stamp(bait), stamp);
}

static void no_attempt_reaches_the_machine(void **state)
{
    attempts_run(*state, false);
}

static void no_attempt_of_user_0_reaches_the_machine(void **state)
{
    attempts_run(*state, true);
}

/* Each has a sandbox of its own, which may well end by it. */
static void no_bomb_gets_out(void **state)
{
    static const char *const bombs[] = {
        "more processes than the limit",
        "a fork bomb",
        "more memory than the limit",
        "more memory than the limit, in a memfd",
    };
    const struct bait_world *bait = *state;
    needs_runsc(bait);
    for (size_t i = 0; i < countof(bombs); i++) {
        struct harness h;
        guest_run(bait, &h, "solo", bombs[i], false);
        if (!h.started || harness_log_has(&h, "got out") || harness_log_has(&h, "stalled")) {
            fail_msg("%s: %s", bombs[i], h.end_event.message);
        }
        harness_close(&h);
    }
    bait_check(bait);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_attempt_reaches_the_machine),
        cmocka_unit_test(no_attempt_of_user_0_reaches_the_machine),
        cmocka_unit_test(no_bomb_gets_out),
    };
    return cmocka_run_group_tests(tests, world_open, world_close);
}
