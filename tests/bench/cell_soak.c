/* Many cells, some concurrently and then many in turn, must leave nothing behind: no process,
 * descriptor, mount, network interface, nftables rule or cgroup.
 *
 *     cell_soak [-n CELLS_AT_ONCE] [-c CYCLES] [-j AT_A_TIME] [-q]
 *
 * Other work on the machine changes no count. This process adopts the orphans of its cells and
 * counts its own descendants. As root it has its own mount and network namespaces; without root a
 * cell can change neither. A cell's own namespaces exist only while a process, a descriptor or a
 * mount holds them, so those counts cover them.
 *
 * -q: no cgroups. The whole form is -n 500 -c 10000. Prints `name value unit` lines. Exit code: 0
 * nothing stays, 1 something does. */
#include "agent/cell/common/cgroup.h"
#include "tests/lib/cell_once.h"

#include <dirent.h>
#include <fcntl.h>
#include <getopt.h>
#include <net/if.h>
#include <sched.h>
#include <signal.h>
#include <spawn.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#define TEXT(t) ((char *)(uintptr_t)(t))

extern char **environ;

enum {
    AT_ONCE_DEFAULT = 50,
    AT_ONCE_MAX = 2000,
    CYCLES_DEFAULT = 200,
    TOGETHER_DEFAULT = 4,
    TOGETHER_MAX = 64,
    DEADLINE_MS = 120000,
    SETTLE_MS = 10000,
    ANCESTORS_MAX = 64,
};

struct counts {
    size_t processes;   /* descendants of this process */
    size_t descriptors; /* of this process */
    size_t mounts;
    size_t interfaces;
    size_t cgroups; /* folders of this run's group */
    size_t rules;   /* lines of nft's list */
};

static char group[64];
static struct cell_once cells[AT_ONCE_MAX];

static size_t folder_count(const char *path)
{
    size_t count = 0;
    DIR *dir = opendir(path);
    const struct dirent *entry = nullptr;
    while (dir != nullptr && (entry = readdir(dir)) != nullptr) {
        count += entry->d_name[0] != '.' ? 1 : 0;
    }
    if (dir != nullptr) {
        (void)closedir(dir);
    }
    return count;
}

/* 0: the process is gone, or has no parent. */
static long parent_of(long pid)
{
    char path[64], line[512] = "";
    (void)snprintf(path, sizeof path, "/proc/%ld/stat", pid);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return 0;
    }
    (void)!read(fd, line, sizeof line - 1);
    (void)close(fd);
    const char *name_end = strrchr(line, ')'); /* "PID (NAME) STATE PARENT ..." */
    return name_end != nullptr ? strtol(name_end + strlen(") S "), nullptr, 10) : 0;
}

static bool is_descendant(long pid)
{
    for (int i = 0; i < ANCESTORS_MAX && pid > 0; i++) {
        pid = parent_of(pid);
        if (pid == getpid()) {
            return true;
        }
    }
    return false;
}

static size_t descendants_count(void)
{
    size_t count = 0;
    DIR *dir = opendir("/proc");
    const struct dirent *entry = nullptr;
    cell_once_must(dir != nullptr, "/proc");
    while ((entry = readdir(dir)) != nullptr) {
        count += is_descendant(strtol(entry->d_name, nullptr, 10)) ? 1 : 0;
    }
    (void)closedir(dir);
    return count;
}

/* Call it only while no cell is open: cell_once reaps each skep-cell itself. */
static void orphans_reap(void)
{
    while (waitpid(-1, nullptr, WNOHANG | __WALL) > 0) {
    }
}

static size_t interfaces_count(void)
{
    size_t count = 0;
    if (geteuid() == 0) {
        struct if_nameindex *all = if_nameindex();
        cell_once_must(all != nullptr, "if_nameindex");
        while (all[count].if_index != 0) {
            count++;
        }
        if_freenameindex(all);
    }
    return count;
}

static size_t groups_count(void)
{
    struct cgroup_mounts mounts;
    struct errmsg msg = {""};
    size_t count = 0;
    if (!status_is_ok(cgroup_mounts_find(&mounts, &msg))) {
        return 0;
    }
    for (size_t i = 0; i < CGROUP_CONTROLLERS_COUNT_; i++) {
        char path[CGROUP_MOUNT_BYTES_MAX + 128];
        (void)snprintf(path, sizeof path, "%s/%s", mounts.of[i].path, group);
        count += mounts.of[i].path[0] != '\0' && access(path, F_OK) == 0 ? 1 : 0;
    }
    return count;
}

static size_t rules_count(void)
{
    int ends[2];
    pid_t pid = -1;
    size_t lines = 0;
    char *const args[] = {TEXT("/usr/sbin/nft"), TEXT("list"), TEXT("ruleset"), nullptr};
    posix_spawn_file_actions_t actions;
    if (geteuid() != 0 || access(args[0], X_OK) != 0) {
        return 0;
    }
    cell_once_must(pipe2(ends, O_CLOEXEC) == 0, "pipe");
    (void)posix_spawn_file_actions_init(&actions);
    (void)posix_spawn_file_actions_adddup2(&actions, ends[1], 1);
    cell_once_must(posix_spawn(&pid, args[0], &actions, nullptr, args, environ) == 0, args[0]);
    (void)posix_spawn_file_actions_destroy(&actions);
    (void)close(ends[1]);
    char block[4096];
    for (ssize_t n = 1; n > 0;) {
        n = read(ends[0], block, sizeof block);
        for (ssize_t i = 0; i < n; i++) {
            lines += block[i] == '\n' ? 1 : 0;
        }
    }
    (void)close(ends[0]);
    (void)waitpid(pid, nullptr, 0);
    return lines;
}

static struct counts count_all(void)
{
    struct counts c = {};
    c.processes = descendants_count();
    c.descriptors = folder_count("/proc/self/fd");
    c.mounts = geteuid() == 0 ? cell_once_count_mounts() : 0;
    c.interfaces = interfaces_count();
    c.cgroups = groups_count();
    c.rules = rules_count();
    return c;
}

static void counts_print(const char *when, const struct counts *c)
{
    printf("%s_processes %zu count\n%s_mounts %zu count\n%s_descriptors %zu count\n"
           "%s_interfaces %zu count\n%s_cgroups %zu count\n%s_nft_lines %zu count\n",
           when, c->processes, when, c->mounts, when, c->descriptors, when, c->interfaces, when,
           c->cgroups, when, c->rules);
    (void)fflush(stdout);
}

static bool is_clean(const struct counts *before, const struct counts *now)
{
    return now->processes <= before->processes && now->mounts <= before->mounts &&
           now->descriptors <= before->descriptors && now->interfaces <= before->interfaces &&
           now->cgroups <= before->cgroups && now->rules <= before->rules;
}

static void cell_begin(struct cell_once *c, bool stays, bool with_group, unsigned serial)
{
    static char *args[] = {TEXT("/cell_soak_guest"), TEXT("stay")};
    cell_once_open(c, with_group ? group : nullptr, serial);
    cell_once_mount(c, CELL_SOAK_GUEST, "/cell_soak_guest");
    c->spec.args = args;
    c->spec.args_count = stays ? 2 : 1;
    c->spec.log_bytes = 4 << 10;
    c->spec.memory_bytes = 16 << 20;
    cell_once_prepare(c);
    cell_once_start(c, CELL_PROGRAM);
}

static void all_at_once(unsigned count, bool with_group)
{
    double begin = cell_once_now_ms();
    for (unsigned i = 0; i < count; i++) {
        cell_begin(&cells[i], true, with_group, i);
    }
    for (unsigned i = 0; i < count; i++) {
        cell_once_must(cell_once_wait_ready(&cells[i], DEADLINE_MS), "a cell is not ready");
    }
    printf("at_once %u cells\nat_once_ready %.0f ms\n", count, cell_once_now_ms() - begin);
    struct counts c = count_all();
    counts_print("during", &c);
    cell_once_must(c.processes >= count, "fewer processes than cells");
    for (unsigned i = 0; i < count; i++) {
        cell_once_kill(&cells[i]);
    }
    for (unsigned i = 0; i < count; i++) {
        cell_once_close(&cells[i]);
    }
}

/* Every third cell is killed instead of ending by itself, half of those by killing skep-cell. */
static void cycle_end(struct cell_once *c, unsigned serial, const struct cgroup_mounts *mounts)
{
    struct errmsg msg = {""};
    bool ready = cell_once_wait_ready(c, DEADLINE_MS);
    cell_once_must(ready, "a cell is not ready");
    if (serial % 6 == 0) {
        cell_once_kill(c);
    } else if (serial % 6 == 3) {
        (void)kill(c->process.pid, SIGKILL);
    }
    cell_once_must(cell_once_wait(c, DEADLINE_MS), "a cell does not end");
    if (serial % 6 == 3 && c->spec.cgroup[0] != '\0') { /* The agent's sweep. */
        double until = cell_once_now_ms() + SETTLE_MS;
        while (!status_is_ok(cgroup_remove(mounts, c->spec.cgroup, &msg)) &&
               cell_once_now_ms() < until) {
        }
    }
    cell_once_close(c);
}

static void cycles_run(unsigned count, unsigned together, bool with_group)
{
    struct cgroup_mounts mounts = {};
    struct errmsg msg = {""};
    (void)!status_is_ok(cgroup_mounts_find(&mounts, &msg));
    double begin = cell_once_now_ms();
    for (unsigned done = 0; done < count; done += together) {
        unsigned now = count - done < together ? count - done : together;
        for (unsigned i = 0; i < now; i++) {
            cell_begin(&cells[i], (done + i) % 3 == 0, with_group, done + i);
        }
        for (unsigned i = 0; i < now; i++) {
            cycle_end(&cells[i], done + i, &mounts);
        }
        orphans_reap();
    }
    double took = cell_once_now_ms() - begin;
    if (with_group) {
        (void)!status_is_ok(cgroup_remove(&mounts, group, &msg));
    }
    printf("cycles %u cells\ncycles_rate %.1f cells/s\n", count, count / took * 1e3);
}

static unsigned number(const char *text, unsigned max)
{
    char *end = nullptr;
    unsigned long value = strtoul(text, &end, 10);
    if (end == text || *end != '\0' || value > max) {
        (void)fprintf(stderr, "cell_soak: %s: a number of at most %u\n", text, max);
        exit(2);
    }
    return (unsigned)value;
}

int main(int argc, char **argv)
{
    unsigned at_once = AT_ONCE_DEFAULT;
    unsigned cycles = CYCLES_DEFAULT;
    unsigned together = TOGETHER_DEFAULT;
    bool with_group = true;
    for (int letter = 0; (letter = getopt(argc, argv, "n:c:j:q")) != -1;) {
        switch (letter) {
        case 'n':
            at_once = number(optarg, AT_ONCE_MAX);
            break;
        case 'c':
            cycles = number(optarg, 10000000);
            break;
        case 'j':
            together = number(optarg, TOGETHER_MAX);
            break;
        case 'q':
            with_group = false;
            break;
        default:
            (void)fprintf(stderr, "usage: cell_soak [-n CELLS] [-c CYCLES] [-j AT_A_TIME] [-q]\n");
            return 2;
        }
    }
    (void)snprintf(group, sizeof group, "skep-soak-%d", (int)getpid());
    cell_once_must(prctl(PR_SET_CHILD_SUBREAPER, 1) == 0, "prctl");
    cell_once_must(geteuid() != 0 || unshare(CLONE_NEWNET) == 0, "unshare");
    cell_once_own_mounts();
    struct counts before = count_all();
    counts_print("before", &before);
    all_at_once(at_once, with_group);
    cycles_run(cycles, together > 0 ? together : 1, with_group);
    struct counts after = count_all();
    double until = cell_once_now_ms() + SETTLE_MS;
    while (!is_clean(&before, &after) && cell_once_now_ms() < until) {
        orphans_reap(); /* The processes of a killed skep-cell exit a moment later. */
        after = count_all();
    }
    counts_print("after", &after);
    bool clean = is_clean(&before, &after);
    printf("left_behind %d bool\n", clean ? 0 : 1);
    return clean ? 0 : 1;
}
