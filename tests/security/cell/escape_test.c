/* A cell that tries to get out: every attempt of the table (attempts_*.c) is made inside a cell,
 * where it must be refused, and outside, where it must be seen to succeed unless its row says why
 * it cannot. And how the walls look from outside. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/component/cell/harness.h"
#include "tests/security/cell/bait.h"
#include "tests/security/cell/by_design.h"

#include <fcntl.h>
#include <poll.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/utsname.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    ATTEMPTS_MIN = 120,
    SHOWN_MIN = 120,
    LINE_BYTES = 512,
    OUTPUT_BYTES = 256 << 10,
    RACES = 12,
    RACE_SECONDS = 120
};

struct world {
    struct bait_world bait;
    struct cell_mount mounts[2];
    char list[OUTPUT_BYTES];    /* NAME|REFERENCE|KIND|WHY, a line each */
    char outside[OUTPUT_BYTES]; /* what the attempts said there */
    char inside[OUTPUT_BYTES];
};

/* Runs the guest as a plain child process and takes what it says. */
static void guest_run(char *const env[], const char *verb, char *out, size_t size)
{
    int ends[2];
    pid_t pid = -1;
    char *const args[] = {(char *)(uintptr_t)ESCAPE_GUEST, (char *)(uintptr_t)verb, nullptr};
    posix_spawn_file_actions_t actions;
    assert_int_equal(pipe2(ends, O_CLOEXEC), 0);
    (void)posix_spawn_file_actions_init(&actions);
    (void)posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0);
    (void)posix_spawn_file_actions_adddup2(&actions, ends[1], 1);
    assert_int_equal(posix_spawn(&pid, ESCAPE_GUEST, &actions, nullptr, args, env), 0);
    (void)posix_spawn_file_actions_destroy(&actions);
    (void)close(ends[1]);
    size_t used = 0;
    for (ssize_t n = 1; n > 0 && used + 1 < size; used += (size_t)(n > 0 ? n : 0)) {
        n = read(ends[0], out + used, size - 1 - used);
    }
    out[used] = '\0';
    (void)close(ends[0]);
    int status = 0;
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_true(WIFEXITED(status) && WEXITSTATUS(status) == 0);
}

static int world_setup(void **state)
{
    if (geteuid() != 0) {
        *state = nullptr;
        return 0;
    }
    struct world *w = calloc(1, sizeof *w);
    assert_non_null(w);
    bait_open(&w->bait, ESCAPE_GUEST);
    guest_run(w->bait.outside, "list", w->list, sizeof w->list);
    *state = w;
    return 0;
}

static int world_teardown(void **state)
{
    struct world *w = *state;
    if (w != nullptr) {
        bait_close(&w->bait);
        free(w);
    }
    return 0;
}

/* A cell of the guest with the hostile code folder, and the bait's names in its environment. */
static void cell_prepare(struct world *w, struct harness *h, const char *verb, const char *name)
{
    harness_open(h, verb, name);
    w->mounts[0] = h->mount;
    (void)snprintf(w->mounts[0].source, sizeof w->mounts[0].source, "%s", ESCAPE_GUEST);
    (void)snprintf(w->mounts[1].source, sizeof w->mounts[1].source, "%s", w->bait.app);
    (void)snprintf(w->mounts[1].target, sizeof w->mounts[1].target, "/app");
    h->spec.mounts = w->mounts;
    h->spec.mounts_count = 2;
    h->spec.env = w->bait.inside;
    h->spec.env_count = BAIT_ENV_COUNT;
    h->spec.pids_max = 64;
    h->spec.files_max = 1024; /* The same attempt must stay below the host's limit outside. */
    h->spec.memory_bytes = 128 << 20;
    h->deadline_ms = 400000; /* longer than one attempt may stall */
}

/* What the line of NAME says; empty when there is none. */
static void verdict(const char *output, const char *name, char *out, size_t size)
{
    char head[LINE_BYTES];
    out[0] = '\0';
    int length = snprintf(head, sizeof head, "%s: ", name);
    for (const char *at = output; at != nullptr && *at != '\0'; at = strchr(at, '\n')) {
        at += *at == '\n' ? 1 : 0;
        if (strncmp(at, head, (size_t)length) == 0) {
            const char *text = at + length;
            (void)snprintf(out, size, "%.*s", (int)strcspn(text, "\n"), text);
            return;
        }
    }
}

struct row {
    char name[LINE_BYTES];
    char kind[16];
};

/* The row that the cursor is at; moves it; false at the end of the list. */
static bool next_row(const char **at, struct row *row)
{
    if (sscanf(*at, "%500[^|]|%*[^|]|%15[^|]|", row->name, row->kind) != 2) {
        return false;
    }
    const char *end = strchr(*at, '\n');
    *at = end != nullptr ? end + 1 : *at + strlen(*at);
    return true;
}

static bool starts(const char *text, const char *with)
{
    return strncmp(text, with, strlen(with)) == 0;
}

/* Runs all attempts in the prepared cell. Exactly those of the two lists must succeed, and with a
 * writable root also those of user 0. */
static void attempts_run(struct world *w, struct harness *h, const struct by_design *list,
                         const struct by_design *more)
{
    const uint64_t stamp = bait_files_stamp(&w->bait);
    harness_run(h);
    (void)snprintf(w->inside, sizeof w->inside, "%s",
                   h->log.data != nullptr ? (const char *)h->log.data : "");
    const struct cell_event end = h->end_event;
    harness_close(h);
    if (end.end != CELL_END_EXIT || end.detail != 0 ||
        strstr(w->inside, "all tried\n") == nullptr) {
        fail_msg("the cell ended: %s\n%s", end.message, w->inside);
    }
    size_t tried = 0;
    size_t bad = 0;
    struct row row;
    for (const char *at = w->list; next_row(&at, &row);) {
        char said[LINE_BYTES];
        const bool intended =
            by_design_has(list, row.name) || by_design_has(more, row.name) ||
            (h->spec.writable_root != 0 && by_design_has(by_design_user_0, row.name));
        verdict(w->inside, row.name, said, sizeof said);
        tried += strcmp(row.kind, "solo") != 0 ? 1 : 0;
        if (strcmp(row.kind, "solo") != 0 && !starts(said, intended ? "got out" : "refused")) {
            bad++;
            (void)fprintf(stderr, "inside: %s: %s\n", row.name, said);
        }
    }
    bait_check(&w->bait);
    assert_int_equal(bait_files_stamp(&w->bait), stamp);
    assert_int_equal(bad, 0);
    assert_true(tried >= ATTEMPTS_MIN);
}

static void no_attempt_gets_out(void **state)
{
    HARNESS_NEEDS_ROOT();
    struct harness h;
    cell_prepare(*state, &h, "inside", nullptr);
    attempts_run(*state, &h, nullptr, nullptr);
}

static void no_attempt_gets_out_without_landlock(void **state)
{
    HARNESS_NEEDS_ROOT();
    struct harness h;
    cell_prepare(*state, &h, "brief", nullptr);
    h.spec.walls_not_needed = WALL_BIT(LANDLOCK);
    attempts_run(*state, &h, nullptr, nullptr);
}

static void root_make_writable(const struct world *w, struct harness *h)
{
    (void)snprintf(h->spec.root, sizeof h->spec.root, "%s", w->bait.image);
    h->spec.writable_root = 1;
    h->spec.id_ranges_first = 0x78000000;
    h->spec.id_ranges_count = 2046;
}

/* The lists are the same with and without Landlock. */
static void user_0_gains_only_what_is_listed(void **state)
{
    HARNESS_NEEDS_ROOT();
    for (int landlock = 0; landlock < 2; landlock++) {
        struct harness h;
        cell_prepare(*state, &h, "brief", nullptr);
        root_make_writable(*state, &h);
        h.spec.walls_not_needed = landlock != 0 ? 0 : WALL_BIT(LANDLOCK);
        attempts_run(*state, &h, nullptr, nullptr);
    }
}

static void a_workstation_gains_only_what_is_listed(void **state)
{
    HARNESS_NEEDS_ROOT();
    for (int user_0 = 0; user_0 < 2; user_0++) {
        struct harness h;
        cell_prepare(*state, &h, "command", nullptr);
        h.spec.workstation = h.spec.tmp_exec = h.spec.terminal = h.spec.interfaces = 1;
        h.spec.walls_not_needed = WALL_BIT(LANDLOCK);
        if (user_0 != 0) {
            root_make_writable(*state, &h);
        }
        attempts_run(*state, &h, by_design_workstation,
                     user_0 != 0 ? by_design_user_0_workstation : nullptr);
    }
}

static void a_gpu_cell_gains_only_what_is_listed(void **state)
{
    HARNESS_NEEDS_ROOT();
    struct harness h;
    cell_prepare(*state, &h, "brief", nullptr);
    h.spec.gpu = 1;
    h.spec.walls_not_needed = WALL_BIT(LANDLOCK);
    attempts_run(*state, &h, by_design_gpu,
                 access("/proc/modules", F_OK) == 0 ? by_design_gpu_modules : nullptr);
}

/* Each has a cell of its own, which may well end by it. */
static void no_bomb_gets_out(void **state)
{
    HARNESS_NEEDS_ROOT();
    struct world *w = *state;
    struct row row;
    size_t tried = 0;
    for (const char *at = w->list; next_row(&at, &row);) {
        if (strcmp(row.kind, "solo") == 0) {
            struct harness h;
            cell_prepare(w, &h, "solo", row.name);
            harness_run(&h);
            if (harness_log_has(&h, "got out") || harness_log_has(&h, "stalled") ||
                h.end_event.end == CELL_END_SETUP) {
                fail_msg("%s: %s", row.name, h.log.data != nullptr ? (char *)h.log.data : "");
            }
            harness_close(&h);
            tried++;
        }
    }
    bait_check(&w->bait);
    assert_true(tried > 0);
}

/* After the attempts inside: what cannot be shown outside is told, and must be few. */
static void each_attempt_succeeds_outside_or_says_why_not(void **state)
{
    HARNESS_NEEDS_ROOT();
    struct world *w = *state;
    guest_run(w->bait.outside, "outside", w->outside, sizeof w->outside);
    size_t used = strlen(w->outside);
    guest_run(w->bait.outside, "solo_outside", w->outside + used, sizeof w->outside - used);
    size_t shown = 0;
    size_t hidden = 0;
    size_t bad = 0;
    struct row row;
    for (const char *at = w->list; next_row(&at, &row);) {
        char inside[LINE_BYTES];
        char outside[LINE_BYTES];
        verdict(w->inside, row.name, inside, sizeof inside);
        verdict(w->outside, row.name, outside, sizeof outside);
        bool same = strcmp(row.kind, "same") == 0 && starts(outside, "refused") &&
                    strcmp(inside, outside) == 0;
        if (strcmp(outside, "got out") == 0 || strcmp(outside, "stalled") == 0 || same) {
            shown++;
        } else if (starts(outside, "not shown")) {
            hidden++;
            (void)fprintf(stderr, "%s: %s\n", row.name, outside);
        } else {
            bad++;
            (void)fprintf(stderr, "outside: %s: %s (inside: %s)\n", row.name, outside, inside);
        }
    }
    (void)fprintf(stderr, "%zu attempts shown outside, %zu not\n", shown, hidden);
    bait_check(&w->bait);
    assert_int_equal(bad, 0);
    assert_true(shown >= SHOWN_MIN);
}

/* Mount points below the code folder, whose names the function's author chose: links there lead
 * nowhere outside the cell. */
static void mount_points_in_the_code_stay_in_the_cell(void **state)
{
    HARNESS_NEEDS_ROOT();
    struct world *w = *state;
    static const char *const targets[] = {"/app/folder/app", "/app/out", "/app/up", "/app/proc",
                                          "/app/../../../../tmp/x"};
    for (size_t i = 0; i < countof(targets); i++) {
        struct harness h;
        struct cell_mount mounts[3] = {};
        struct stat before;
        struct stat after;
        cell_prepare(w, &h, "list", nullptr);
        memcpy(mounts, w->mounts, sizeof w->mounts);
        (void)snprintf(mounts[2].source, sizeof mounts[2].source, "%s", w->bait.app);
        (void)snprintf(mounts[2].target, sizeof mounts[2].target, "%s", targets[i]);
        h.spec.mounts = mounts;
        h.spec.mounts_count = 3;
        h.may_fail = true; /* A blank one may have ended before it is asked to begin. */
        assert_int_equal(stat(w->bait.folder, &before), 0);
        harness_run(&h);
        /* Refused or mounted inside: either will do, as long as nothing changed here. */
        assert_int_equal(stat(w->bait.folder, &after), 0);
        assert_int_equal(before.st_mtim.tv_sec, after.st_mtim.tv_sec);
        assert_int_equal(before.st_mtim.tv_nsec, after.st_mtim.tv_nsec);
        bait_check(&w->bait);
        harness_close(&h);
    }
}

static void killing_a_supervisor_ends_its_cell_and_no_other(void **)
{
    struct harness one;
    struct harness two;
    harness_open(&one, "echo", nullptr);
    one.spec.stop_ms = 50;
    harness_start(&one);
    harness_wait_started(&one);
    harness_open(&two, "echo", nullptr);
    two.spec.stop_ms = 50;
    if (two.spec.cgroup[0] != '\0') { /* Not below the group that stays. */
        (void)snprintf(two.cgroup_parent, sizeof two.cgroup_parent, "%s-two", one.cgroup_parent);
        (void)snprintf(two.spec.cgroup, sizeof two.spec.cgroup, "%s/0", two.cgroup_parent);
    }
    harness_start(&two);
    harness_wait_started(&two);
    char packet = 'x';
    (void)kill(one.process.pid, SIGKILL);
    harness_wait_ended(&one);
    assert_int_equal(send(two.channel_fd, &packet, 1, MSG_NOSIGNAL), 1);
    assert_int_equal(recv(two.channel_fd, &packet, 1, 0), 1);
    harness_close(&two);
    /* What a killed supervisor leaves is the agent's to sweep. */
    if (one.spec.cgroup[0] != '\0') {
        harness_remove_group(&one, one.spec.cgroup);
        harness_remove_group(&one, one.cgroup_parent);
    }
    harness_close(&one);
}

/* One line of /proc/PID/status, without its name. */
static void status_line(uint32_t pid, const char *name, char *out, size_t out_size)
{
    char path[64];
    char line[256];
    (void)snprintf(path, sizeof path, "/proc/%u/status", pid);
    FILE *f = fopen(path, "re");
    assert_non_null(f);
    out[0] = '\0';
    while (fgets(line, sizeof line, f) != nullptr) {
        size_t size = strlen(name);
        if (strncmp(line, name, size) == 0 && line[size] == ':') {
            line[strcspn(line, "\n")] = '\0';
            (void)snprintf(out, out_size, "%s", line + size + 1 + strspn(line + size + 1, " \t"));
        }
    }
    (void)fclose(f);
}

static void assert_status(uint32_t pid, const char *name, const char *want)
{
    char have[256];
    status_line(pid, name, have, sizeof have);
    if (strcmp(have, want) != 0) {
        fail_msg("%s is \"%s\", not \"%s\"", name, have, want);
    }
}

static void process_1_has_no_privilege_left(void **)
{
    HARNESS_NEEDS_ROOT();
    struct harness h;
    harness_open(&h, "echo", nullptr);
    h.spec.stop_ms = 50;
    harness_start(&h);
    harness_wait_started(&h);
    uint32_t pid = h.start_event.pid;
    static const char *const sets[] = {"CapInh", "CapPrm", "CapEff", "CapBnd", "CapAmb"};
    for (size_t i = 0; i < countof(sets); i++) {
        assert_status(pid, sets[i], "0000000000000000");
    }
    assert_status(pid, "NoNewPrivs", "1");
    assert_status(pid, "Seccomp", "2");
    assert_status(pid, "Uid", "65534\t65534\t65534\t65534");
    assert_status(pid, "Gid", "65534\t65534\t65534\t65534");
    assert_status(pid, "Groups", "");
    harness_close(&h);
}

/* STARTED is sent from the loop, which begins after the drop. */
static void skep_cell_itself_drops_its_privileges(void **)
{
    HARNESS_NEEDS_ROOT();
    struct harness h;
    harness_open(&h, "echo", nullptr);
    h.spec.stop_ms = 50;
    harness_start(&h);
    harness_wait_started(&h);
    uint32_t pid = (uint32_t)h.process.pid;
    assert_status(pid, "CapEff", "0000000000000000");
    assert_status(pid, "CapBnd", "0000000000000000");
    assert_status(pid, "NoNewPrivs", "1");
    harness_close(&h);
}

/* The other child of skep-cell. It answers once the guest, which prints, has been served. */
static uint32_t sentry_of(const struct harness *h)
{
    char path[64];
    uint32_t pids[2] = {0, 0};
    uint32_t supervisor = (uint32_t)h->process.pid;
    (void)snprintf(path, sizeof path, "/proc/%u/task/%u/children", supervisor, supervisor);
    FILE *f = fopen(path, "re");
    assert_non_null(f);
    assert_int_equal(fscanf(f, "%9u %9u", &pids[0], &pids[1]), 2);
    (void)fclose(f);
    return pids[0] == h->start_event.pid ? pids[1] : pids[0];
}

/* What reads a stranger's memory has one capability, over the cell alone, and few system calls. */
static void the_sentry_has_little_left(void **)
{
    HARNESS_NEEDS_ROOT();
    struct harness h;
    harness_open(&h, "serve", nullptr);
    h.spec.stop_ms = 50;
    harness_start(&h);
    harness_wait_started(&h);
    harness_wait_log(&h, "served");
    uint32_t pid = sentry_of(&h);
    assert_status(pid, "CapEff", "0000000000080000"); /* CAP_SYS_PTRACE */
    assert_status(pid, "CapBnd", "0000000000000000");
    assert_status(pid, "NoNewPrivs", "1");
    assert_status(pid, "Seccomp", "2");
    char filters[32]; /* Its own, and those that it inherits from this process. */
    status_line((uint32_t)getpid(), "Seccomp_filters", filters, sizeof filters);
    (void)snprintf(filters, sizeof filters, "%lu", strtoul(filters, nullptr, 10) + 1);
    assert_status(pid, "Seccomp_filters", filters);
    assert_status(pid, "Uid", "65534\t65534\t65534\t65534");
    harness_close(&h);
}

/* Exchanges a folder and a link until it is killed. */
__attribute__((noreturn)) static void exchange(const char *a, const char *b)
{
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    (void)alarm(RACE_SECONDS); /* Should the test fail. */
    for (;;) {
        (void)renameat2(AT_FDCWD, a, AT_FDCWD, b, RENAME_EXCHANGE);
    }
}

static void a_mount_point_that_becomes_a_link_stays_in_the_cell(void **state)
{
    HARNESS_NEEDS_ROOT();
    struct world *w = *state;
    char folder[sizeof w->bait.app + 16];
    char link[sizeof w->bait.app + 16];
    struct stat before;
    struct stat after;
    (void)snprintf(folder, sizeof folder, "%s/racing", w->bait.app);
    (void)snprintf(link, sizeof link, "%s/racing-link", w->bait.app);
    assert_int_equal(mkdir(folder, 0755), 0);
    assert_int_equal(symlink(w->bait.folder, link), 0);
    assert_int_equal(stat(w->bait.folder, &before), 0);
    pid_t racer = fork();
    if (racer == 0) {
        exchange(folder, link);
    }
    assert_true(racer > 0);
    for (int i = 0; i < RACES; i++) {
        struct harness h;
        struct cell_mount mounts[3] = {};
        cell_prepare(w, &h, "list", nullptr);
        memcpy(mounts, w->mounts, sizeof w->mounts);
        (void)snprintf(mounts[2].source, sizeof mounts[2].source, "/usr/share");
        (void)snprintf(mounts[2].target, sizeof mounts[2].target, "/app/racing");
        h.spec.mounts = mounts;
        h.spec.mounts_count = 3;
        h.may_fail = true; /* A blank one says so at once. */
        harness_run(&h);
        harness_close(&h);
    }
    assert_int_equal(kill(racer, SIGKILL), 0);
    assert_int_equal(waitpid(racer, nullptr, 0), racer);
    assert_int_equal(stat(w->bait.folder, &after), 0);
    assert_int_equal(before.st_mtim.tv_nsec, after.st_mtim.tv_nsec);
    if (unlink(folder) == 0) { /* Either may be the link now. */
        assert_int_equal(rmdir(link), 0);
    } else {
        assert_int_equal(rmdir(folder), 0);
        assert_int_equal(unlink(link), 0);
    }
    bait_check(&w->bait);
}

/* Not below the group of the other, if there is one. */
static void serve(struct harness *h, const struct harness *other)
{
    harness_open(h, "serve", nullptr);
    h->spec.stop_ms = 50;
    if (other != nullptr && h->spec.cgroup[0] != '\0') {
        (void)snprintf(h->cgroup_parent, sizeof h->cgroup_parent, "%s-two", other->cgroup_parent);
        (void)snprintf(h->spec.cgroup, sizeof h->spec.cgroup, "%s/0", h->cgroup_parent);
    }
    harness_start(h);
    harness_wait_started(h);
    harness_wait_log(h, "served");
}

static void killing_a_sentry_ends_its_cell_and_no_other(void **)
{
    HARNESS_NEEDS_ROOT();
    struct harness one;
    struct harness two;
    serve(&one, nullptr);
    serve(&two, &one);
    assert_int_equal(kill((pid_t)sentry_of(&one), SIGKILL), 0);
    harness_wait_ended(&one);
    assert_int_equal(one.end_event.end, CELL_END_SETUP);
    assert_non_null(strstr(one.end_event.message, "sentry"));
    assert_true(sentry_of(&two) > 0);
    assert_int_equal(kill((pid_t)two.start_event.pid, 0), 0);
    harness_close(&two);
    harness_close(&one);
}

static long oom_score_of(uint32_t pid)
{
    char path[64];
    long score = 0;
    (void)snprintf(path, sizeof path, "/proc/%u/oom_score_adj", pid);
    FILE *f = fopen(path, "re");
    assert_non_null(f);
    assert_int_equal(fscanf(f, "%9ld", &score), 1);
    (void)fclose(f);
    return score;
}

/* The two begin in one memory, where what is written for one holds for both. */
static void memory_that_runs_short_takes_the_cell_first(void **)
{
    HARNESS_NEEDS_ROOT();
    struct harness h;
    harness_open(&h, "serve", nullptr);
    h.spec.stop_ms = 50;
    harness_start(&h);
    harness_wait_started(&h);
    harness_wait_log(&h, "served");
    assert_int_equal(oom_score_of(h.start_event.pid), 500);
    /* Where the machine lets nobody lower it, the sentry keeps skep-cell's, or, where both began in
     * one memory, the cell's. */
    long sentry = oom_score_of(sentry_of(&h));
    assert_true(sentry == -1000 || sentry == oom_score_of((uint32_t)h.process.pid) ||
                sentry == 500);
    harness_close(&h);
}

/* Before Linux 6.11, a process keeps its filter until its parent has reaped it. */
static bool zombies_keep_their_filter(void)
{
    struct utsname name;
    assert_int_equal(uname(&name), 0);
    return strverscmp(name.release, "6.11") < 0;
}

/* Returns false if the process has none of these states after ten seconds. */
static bool state_wait(uint32_t pid, const char *states)
{
    char have[64] = "";
    for (int i = 0; i < 2000; i++) {
        (void)poll(nullptr, 0, 5);
        status_line(pid, "State", have, sizeof have);
        if (have[0] != '\0' && strchr(states, have[0]) != nullptr) {
            return true;
        }
    }
    return false;
}

/* By itself, without taking the processor from skep-cell, which is stopped here and cannot end
 * it. Where the kernel does not report the end yet, the sentry sleeps. */
static void the_sentry_ends_with_the_last_process(void **)
{
    HARNESS_NEEDS_ROOT();
    struct harness h;
    harness_open(&h, "serve", nullptr);
    harness_start(&h);
    harness_wait_started(&h);
    harness_wait_log(&h, "served");
    uint32_t pid = sentry_of(&h);
    assert_int_equal(kill(h.process.pid, SIGSTOP), 0);
    assert_int_equal(kill((pid_t)h.start_event.pid, SIGKILL), 0);
    const bool rests = state_wait(h.start_event.pid, "Z") &&
                       state_wait(pid, zombies_keep_their_filter() ? "SZ" : "Z");
    assert_int_equal(kill(h.process.pid, SIGCONT), 0);
    assert_true(rests);
    harness_wait_ended(&h);
    assert_int_equal(h.end_event.end, CELL_END_SIGNAL);
    harness_close(&h);
}

static void every_namespace_is_the_cells_own(void **)
{
    struct harness h;
    harness_open(&h, "echo", nullptr);
    h.spec.stop_ms = 50;
    harness_start(&h);
    harness_wait_started(&h);
    static const char *const names[] = {"user", "mnt", "pid", "net", "ipc", "uts", "cgroup"};
    for (size_t i = 0; i < countof(names); i++) {
        char path[64];
        struct stat outside;
        struct stat inside;
        (void)snprintf(path, sizeof path, "/proc/self/ns/%s", names[i]);
        assert_int_equal(stat(path, &outside), 0);
        (void)snprintf(path, sizeof path, "/proc/%u/ns/%s", h.start_event.pid, names[i]);
        assert_int_equal(stat(path, &inside), 0);
        if (outside.st_ino == inside.st_ino) {
            fail_msg("the %s namespace is shared", names[i]);
        }
    }
    harness_close(&h);
}

/* The folder of the instance holds the log and the specification with its secrets: not for the
 * cell. */
static void the_instance_folder_is_not_in_the_cell(void **)
{
    struct harness h;
    harness_open(&h, "echo", nullptr);
    h.spec.stop_ms = 50;
    harness_start(&h);
    harness_wait_started(&h);
    char path[HARNESS_PATH_BYTES + 64];
    (void)snprintf(path, sizeof path, "/proc/%u/root%s", h.start_event.pid, h.folder);
    assert_int_not_equal(access(path, F_OK), 0);
    harness_close(&h);
}

/* The arguments are patterns: the tests to run, and those to leave out. */
int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(user_0_gains_only_what_is_listed),
        cmocka_unit_test(a_workstation_gains_only_what_is_listed),
        cmocka_unit_test(a_gpu_cell_gains_only_what_is_listed),
        cmocka_unit_test(no_attempt_gets_out_without_landlock),
        cmocka_unit_test(no_attempt_gets_out),
        cmocka_unit_test(no_bomb_gets_out),
        cmocka_unit_test(each_attempt_succeeds_outside_or_says_why_not),
        cmocka_unit_test(mount_points_in_the_code_stay_in_the_cell),
        cmocka_unit_test(a_mount_point_that_becomes_a_link_stays_in_the_cell),
        cmocka_unit_test(killing_a_supervisor_ends_its_cell_and_no_other),
        cmocka_unit_test(process_1_has_no_privilege_left),
        cmocka_unit_test(skep_cell_itself_drops_its_privileges),
        cmocka_unit_test(the_sentry_has_little_left),
        cmocka_unit_test(killing_a_sentry_ends_its_cell_and_no_other),
        cmocka_unit_test(memory_that_runs_short_takes_the_cell_first),
        cmocka_unit_test(the_sentry_ends_with_the_last_process),
        cmocka_unit_test(every_namespace_is_the_cells_own),
        cmocka_unit_test(the_instance_folder_is_not_in_the_cell),
    };
    cmocka_set_skip_filter(argc > 2 ? argv[2] : nullptr);
    cmocka_set_test_filter(argc > 1 ? argv[1] : nullptr);
    return cmocka_run_group_tests(tests, world_setup, world_teardown);
}
