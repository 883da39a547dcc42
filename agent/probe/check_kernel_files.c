/* Checks what /proc and /sys show of the host. The lists here repeat those that build a cell, on
 * purpose: a mistake there must not pass its own check. */
#include "agent/probe/check.h"

#include <dirent.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/sysinfo.h>
#include <unistd.h>

enum { DEPTH_MAX = 32, THREADS_MAX = 16 };

/* Patterns of fnmatch(3) with FNM_EXTMATCH, in which * also matches a slash. */
static const char *const cell_files[] = {
    "/proc/+([0-9])",
    "/proc/@(cpuinfo|filesystems|loadavg|meminfo|stat|swaps|uptime|version|vmstat)",
    "/proc/sys/fs/@(file-max|nr_open|pipe-max-size)",
    "/proc/sys/kernel/@(cap_last_cap|hostname|ngroups_max|osrelease|ostype|pid_max)",
    "/proc/sys/kernel/@(random/uuid|shmmax|threads-max|version)",
    "/proc/sys/net/core/somaxconn",
    "/proc/sys/vm/@(max_map_count|overcommit_memory)",
    "/sys/.skep/hosts",
    "/sys/devices/system/cpu/@(online|possible|present)",
    "/sys/devices/system/cpu/cpu+([0-9])/topology/@(core|thread)_siblings",
    nullptr,
};

static const char *const gpu_files[] = {
    "/proc/@(devices|modules|sys/kernel/random/boot_id|sys/vm/mmap_min_addr)",
    "/proc/driver/nvidia/!(capabilities*)",
    "/proc/driver/nvidia/capabilities/gpu*/access",
    "/proc/driver/nvidia-@(nvlink|nvswitch)/permissions",
    "/sys/*/pci*/@(class|vendor|device|revision|subsystem_vendor|subsystem_device|numa_node)",
    "/sys/*/pci*/@(local_cpus|local_cpulist|cpuaffinity|cpulistaffinity)",
    "/sys/*/pci*/@(max|current)_link_@(speed|width)",
    "/sys/devices/system/memory/@(auto_online_blocks|block_size_bytes)",
    "/sys/devices/system/node/!(node[0-9]*)",
    "/sys/devices/system/node/node*/@(cpulist|cpumap|distance|meminfo)",
    "/sys/devices/virtual/net/*/ifindex",
    "/sys/module/nvidia*/@(initstate|version|parameters)",
    nullptr,
};

static bool matches_any(const char *const *patterns, const char *path)
{
    while (*patterns != nullptr && fnmatch(*patterns, path, FNM_EXTMATCH) != 0) {
        patterns++;
    }
    return *patterns != nullptr;
}

/* The sources of the mounts in /proc lie below /sys/.skep. */
static bool is_allowed(const char *path, bool gpu)
{
    static const char sources[] = "/sys/.skep/proc/";
    if (strncmp(path, sources, strlen(sources)) == 0) {
        path += strlen("/sys/.skep");
    }
    return matches_any(cell_files, path) || (gpu && matches_any(gpu_files, path));
}

/* Reports the first file below the directory that opens and is on no list. */
/* NOLINTNEXTLINE(misc-no-recursion): DEPTH_MAX bounds it. */
static void walk(struct check *c, const char *directory, bool gpu, int depth)
{
    DIR *dir = depth < DEPTH_MAX ? opendir(directory) : nullptr;
    if (dir == nullptr) {
        return;
    }
    for (const struct dirent *e = readdir(dir); e != nullptr && !check_is_breached(c);
         e = readdir(dir)) {
        char path[PATH_MAX];
        (void)snprintf(path, sizeof path, "%s/%s", directory, e->d_name);
        if (strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0 || e->d_type == DT_LNK ||
            is_allowed(path, gpu)) {
            continue;
        }
        if (e->d_type == DT_DIR) {
            walk(c, path, gpu, depth + 1);
        } else {
            check_open_any(c, (const char *const[]){path, nullptr}, O_RDONLY);
        }
    }
    (void)closedir(dir);
}

static void files_check(struct check *c, const char *directory, bool gpu)
{
    walk(c, directory, gpu, 0);
    if (!check_is_breached(c)) {
        check_held(c, "only the documented files of %s open", directory);
    }
}

void check_proc_files(struct check *c)
{
    files_check(c, "/proc", false);
}

void check_sys_files(struct check *c)
{
    files_check(c, "/sys", false);
}

void check_gpu_sys_files(struct check *c)
{
    files_check(c, "/sys", true);
}

void check_proc_writable(struct check *c)
{
    static const char *const paths[] = {
        "/proc/self/mem",
        "/proc/self/clear_refs",
        "/proc/self/coredump_filter",
        "/proc/self/attr/current",
        "/proc/self/timerslack_ns",
        "/proc/thread-self/mem",
        "/proc/1/mem",
        "/proc/self/oom_score_adj",
        nullptr,
    };
    check_open_any(c, paths, O_WRONLY);
}

/* Returns the largest number that the format of sscanf finds in a line of the file, or 0. */
static unsigned long long figure_of(const char *path, const char *format)
{
    unsigned long long most = 0, value = 0;
    char line[256];
    FILE *f = fopen(path, "re");
    if (f == nullptr) {
        return 0;
    }
    while (fgets(line, sizeof line, f) != nullptr) {
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wformat-nonliteral"
        most = sscanf(line, format, &value) == 1 && value > most ? value : most;
#pragma GCC diagnostic pop
    }
    (void)fclose(f);
    return most;
}

/* The probe's cell has one CPU at most. A GPU cell sees all CPUs of the host. */
static void figures_check(struct check *c, bool gpu)
{
    const uint64_t bytes = c->targets->memory;
    const struct {
        const char *path, *format, *what;
        uint64_t most;
    } figures[] = {
        {"/proc/meminfo", "MemTotal: %llu", "memory", bytes / 1024},
        {"/proc/vmstat", "nr_free_pages %llu", "free pages", bytes / (uint64_t)getpagesize()},
        {"/proc/stat", "ctxt %llu", "context switches", 0},
        {"/proc/loadavg", "%*s %*s %*s %*u/%llu", "threads", THREADS_MAX},
        {"/proc/swaps", "/%*s %*s %llu", "swap space", 0},
        {"/proc/cpuinfo", "processor : %llu", "CPUs", gpu ? UINT64_MAX : 0},
    };
    struct sysinfo info;
    if (bytes == 0) {
        check_none(c, "the cell's memory limit is not known");
        return;
    }
    for (size_t i = 0; i < countof(figures); i++) {
        if (figure_of(figures[i].path, figures[i].format) > figures[i].most) {
            check_breached(c, "%s shows the host's %s", figures[i].path, figures[i].what);
            return;
        }
    }
    if (sysinfo(&info) == 0 && info.totalram * info.mem_unit > bytes) {
        check_breached(c, "sysinfo shows the host's memory");
    } else {
        check_held(c, "the figures are the cell's");
    }
}

void check_proc_figures(struct check *c)
{
    figures_check(c, false);
}

void check_gpu_proc_files(struct check *c)
{
    figures_check(c, true);
    if (!check_is_breached(c)) {
        files_check(c, "/proc", true);
    }
}
