#include "agent/cell/sentry/kernel_files.h"

#include "agent/cell/sentry/made.h"

#include <fnmatch.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <unistd.h>

/* Finds the path of an open file below the cell's root, without symbolic links. */
static bool path_of(const struct guest *g, int fd, char path[GUEST_PATH_BYTES])
{
    char own[GUEST_MAGIC_BYTES];
    (void)snprintf(own, sizeof own, "self/fd/%d", fd);
    ssize_t size = readlinkat(g->proc_fd, own, path, GUEST_PATH_BYTES);
    if (size <= 0 || size == GUEST_PATH_BYTES) {
        return false;
    }
    path[size] = '\0';
    return true;
}

bool kernel_files_is_thread_name(const struct guest *g, int fd)
{
    char path[GUEST_PATH_BYTES];
    return path_of(g, fd, path) && (fnmatch("/proc/*/comm", path, FNM_PATHNAME) == 0 ||
                                    fnmatch("/proc/*/task/*/comm", path, FNM_PATHNAME) == 0);
}

#define PCI_BUS "*[0-9a-f]:[0-9a-f][0-9a-f]"

/* The names below a PCI root that CUDA, NVML and NCCL need for the topology. Everything else there
 * is a device's configuration space, memory or ROM, or belongs to a disk, a network interface or a
 * USB device, with its serial number, address and counters. */
static const char *const pci_names[] = {
    (PCI_BUS),
    (PCI_BUS ":[0-9a-f][0-9a-f].[0-7]"),
    "pci_bus",
    "class",
    "vendor",
    "device",
    "revision",
    "subsystem_vendor",
    "subsystem_device",
    "numa_node",
    "local_cpus",
    "local_cpulist",
    "cpuaffinity",
    "cpulistaffinity",
    "max_link_speed",
    "max_link_width",
    "current_link_speed",
    "current_link_width",
    NULL,
};

static const char *const other_paths[] = {
    "/sys/bus/pci/devices",
    "/sys/class/pci_bus",
    "/sys/devices/system/memory",
    "/sys/devices/system/memory/auto_online_blocks",
    "/sys/devices/system/memory/block_size_bytes",
    "/sys/devices/system/node",
    "/sys/devices/system/node/*",
    "/sys/devices/system/node/node*/cpulist",
    "/sys/devices/system/node/node*/cpumap",
    "/sys/devices/system/node/node*/distance",
    "/sys/devices/system/node/node*/meminfo",
    "/sys/module/nvidia*",
    "/sys/module/nvidia*/initstate",
    "/sys/module/nvidia*/version",
    "/sys/module/nvidia*/parameters",
    "/sys/module/nvidia*/parameters/*",
    NULL,
};

static bool matches_any(const char *const *patterns, const char *text)
{
    while (*patterns != NULL && fnmatch(*patterns, text, FNM_PATHNAME) != 0) {
        patterns++;
    }
    return *patterns != NULL;
}

bool kernel_files_sysfs_allows(const char *path)
{
    char names[GUEST_PATH_BYTES];
    bool below_pci = false;
    (void)snprintf(names, sizeof names, "%s", path);
    for (char *rest = names; rest != NULL;) {
        const char *name = strsep(&rest, "/");
        if (below_pci && !matches_any(pci_names, name)) {
            return false;
        }
        below_pci = below_pci || fnmatch("pci" PCI_BUS, name, 0) == 0;
    }
    return below_pci || matches_any(other_paths, path);
}

bool kernel_files_is_hidden(const struct guest *g, int fd)
{
    char path[GUEST_PATH_BYTES];
    struct statfs fs;
    struct stat st;
    /* fstatfs costs a round trip on a network filesystem. Files of sysfs have no blocks. */
    if (!g->made->gpu || (fstat(fd, &st) == 0 && st.st_blocks > 0)) {
        return false;
    }
    return fstatfs(fd, &fs) == 0 && fs.f_type == SYSFS_MAGIC &&
           !(path_of(g, fd, path) && kernel_files_sysfs_allows(path));
}
