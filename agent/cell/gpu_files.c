#include "agent/cell/gpu_files.h"

#include "common/file.h"
#include "common/folders.h"
#include "common/mem.h"

#include <errno.h>
#include <fnmatch.h>
#include <net/if.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { FILE_BYTES_MAX = 64 << 10, PATH_BYTES = 512, VALUES_MAX = 128, VALUE_BYTES_MAX = 160 };

/* The capabilities to configure and to monitor MIG, and to manage the fabric, are left out. */
static const char *const patterns[] = {
    "/proc/devices",
    "/proc/driver/nvidia/*",
    "/proc/driver/nvidia/capabilities/gpu*/mig/gi*/access",
    "/proc/driver/nvidia/capabilities/gpu*/mig/gi*/ci*/access",
    "/proc/driver/nvidia/gpus/*/*",
    "/proc/driver/nvidia-nvlink/permissions",
    "/proc/driver/nvidia-nvswitch/permissions",
    "/proc/sys/vm/mmap_min_addr",
    "/sys/bus/pci/devices",
    "/sys/class/pci_bus",
    "/sys/devices/system/memory/auto_online_blocks",
    "/sys/devices/system/memory/block_size_bytes",
    "/sys/devices/system/node/*",
    "/sys/devices/system/node/node*/cpu*",
    "/sys/devices/system/node/node*/distance",
    "/sys/devices/system/node/node*/meminfo",
    "/sys/module/nvidia*/initstate",
    "/sys/module/nvidia*/version",
    "/sys/module/nvidia*/parameters/*",
};

/* The topology of a PCI device or bus. Everything else there is a device's configuration space,
 * memory or ROM, or belongs to a disk, a network interface or a USB device, with its serial number,
 * address and counters. */
static const char *const pci_names[] = {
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
};

/* A server has thousands of these files, with few different values. Each would take a page of the
 * cell's memory, so equal ones are hard links. */
struct value {
    char text[VALUE_BYTES_MAX];
    size_t size;
    char path[PATH_BYTES];
};

struct copy {
    int sys_fd;
    const char *parent;
    int error; /* of the first write that failed */
    size_t values_count;
    struct value values[VALUES_MAX];
    char text[FILE_BYTES_MAX + 1];
};

static bool path_join(char out[PATH_BYTES], const char *directory, const char *name)
{
    return snprintf(out, PATH_BYTES, "%s/%s", directory, name) < PATH_BYTES;
}

static bool file_create(struct copy *c, const char *path, size_t size)
{
    for (const struct value *v = c->values; v < c->values + c->values_count; v++) {
        if (v->size == size && memcmp(v->text, c->text, size) == 0) {
            return linkat(c->sys_fd, v->path, c->sys_fd, path, 0) == 0;
        }
    }
    if (!file_write_path(c->sys_fd, path, O_CREAT | O_EXCL, 0444, bytes_of(c->text, size))) {
        return false;
    }
    if (size <= VALUE_BYTES_MAX && c->values_count < VALUES_MAX) {
        struct value *v = &c->values[c->values_count++];
        v->size = size;
        memcpy(v->text, c->text, size);
        (void)snprintf(v->path, sizeof v->path, "%s", path);
    }
    return true;
}

static bool entry_create(struct copy *c, const char *path, mode_t type, size_t size)
{
    if (S_ISDIR(type)) {
        return mkdirat(c->sys_fd, path, 0755) == 0;
    }
    c->text[size] = '\0';
    return S_ISLNK(type) ? symlinkat(c->text, c->sys_fd, path) == 0 : file_create(c, path, size);
}

/* Creates the copy of the host's `source` from c->text, and its parents. */
static void entry_put(struct copy *c, const char *source, mode_t type, size_t size)
{
    char path[PATH_BYTES];
    const bool fits = path_is_below(source, "/sys") ? path_join(path, ".", source + sizeof "/sys")
                                                    : path_join(path, c->parent, source + 1);
    if (!fits || c->error != 0 || entry_create(c, path, type, size)) {
        return;
    }
    for (char *slash = strchr(path, '/'); slash != nullptr; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        (void)mkdirat(c->sys_fd, path, 0755);
        *slash = '/';
    }
    c->error = entry_create(c, path, type, size) || errno == EEXIST ? 0 : errno;
}

/* In a cell the device nodes do not belong to root, so libcuda would try to repair each before it
 * opens it, also by running nvidia-modprobe. This parameter of the driver turns that off. */
static void device_repair_disable(char *bytes, size_t size)
{
    static const char setting[] = "ModifyDeviceFiles: 1";
    char *found = memmem(bytes, size, setting, sizeof setting - 1);
    if (found != nullptr) {
        found[sizeof setting - 2] = '0';
    }
}

/* A directory is copied without its entries. */
static void entry_copy(struct copy *c, const char *path)
{
    mode_t type = S_IFREG;
    ssize_t size = file_read_path(AT_FDCWD, path, O_NOFOLLOW, c->text, FILE_BYTES_MAX);
    if (size < 0 && errno == ELOOP) {
        type = S_IFLNK;
        size = readlink(path, c->text, FILE_BYTES_MAX);
    } else if (size < 0 && errno == EISDIR) {
        type = S_IFDIR;
        size = 0;
    }
    if (size >= 0) {
        device_repair_disable(c->text, (size_t)size);
        entry_put(c, path, type, (size_t)size);
    }
}

/* A PCI root need not be directly in /sys/devices: Hyper-V has one below each VMBus device. */
static void pci_copy(struct copy *c, const char *link)
{
    char directory[PATH_MAX];
    char path[PATH_BYTES];
    if (realpath(link, directory) == nullptr) {
        return;
    }
    entry_copy(c, link);
    for (size_t i = 0; i < countof(pci_names); i++) {
        if (path_join(path, directory, pci_names[i])) {
            entry_copy(c, path);
        }
    }
}

typedef void visitor(struct copy *c, const char *path);

/* Visits what the pattern, which is empty or begins with a slash, matches below the directory.
 * glob(3) cannot be linked statically. */
static void matches_visit(struct copy *c, const char *directory, const char *pattern,
                          visitor *visit)
{
    char name[NAME_MAX + 1];
    char path[PATH_BYTES];
    if (pattern[0] == '\0') {
        visit(c, directory);
        return;
    }
    const char *rest = strchrnul(pattern + 1, '/');
    (void)snprintf(name, sizeof name, "%.*s", (int)(rest - pattern - 1), pattern + 1);
    if (strchr(name, '*') == nullptr) {
        if (path_join(path, directory, name)) {
            matches_visit(c, path, rest, visit);
        }
        return;
    }
    DIR *list = folders_list(AT_FDCWD, directory);
    if (list == nullptr) {
        return;
    }
    for (const struct dirent *e = readdir(list); e != nullptr; e = readdir(list)) {
        if (fnmatch(name, e->d_name, FNM_PERIOD) == 0 && path_join(path, directory, e->d_name)) {
            matches_visit(c, path, rest, visit);
        }
    }
    (void)closedir(list);
}

/* libcuda looks for its kernel modules here. The host's file would name all other modules too, and
 * on some hosts their addresses. */
static void modules_put(struct copy *c)
{
    static const char *const names[] = {"nvidia", "nvidia_uvm", "nvidia_modeset"};
    size_t size = 0;
    for (size_t i = 0; i < countof(names); i++) {
        char path[PATH_BYTES];
        if (path_join(path, "/sys/module", names[i]) && access(path, F_OK) == 0) {
            size += (size_t)snprintf(c->text + size, sizeof c->text - size,
                                     "%s 0 0 - Live 0x0000000000000000\n", names[i]);
        }
    }
    entry_put(c, "/proc/modules", S_IFREG, size);
}

/* NCCL and UCX tell machines apart by it. The host's own would show that two cells share a host. */
static void boot_id_put(struct copy *c)
{
    const ssize_t size =
        file_read_path(AT_FDCWD, "/proc/sys/kernel/random/uuid", 0, c->text, FILE_BYTES_MAX);
    if (size > 0) {
        entry_put(c, "/proc/sys/kernel/random/boot_id", S_IFREG, (size_t)size);
    }
}

/* UCX finds the interfaces of the cell's network here, and takes only links for interfaces. */
static void interface_put(struct copy *c, const struct if_nameindex *interface)
{
    char path[PATH_BYTES];
    const char *name = interface->if_name;
    (void)snprintf(path, sizeof path, "/sys/devices/virtual/net/%s/ifindex", name);
    int size = snprintf(c->text, sizeof c->text, "%u\n", interface->if_index);
    entry_put(c, path, S_IFREG, (size_t)size);
    (void)snprintf(path, sizeof path, "/sys/class/net/%s", name);
    size = snprintf(c->text, sizeof c->text, "../../devices/virtual/net/%s", name);
    entry_put(c, path, S_IFLNK, (size_t)size);
}

static void interfaces_put(struct copy *c)
{
    struct if_nameindex *all = if_nameindex();
    if (all == nullptr) {
        return;
    }
    for (const struct if_nameindex *each = all; each->if_index != 0; each++) {
        interface_put(c, each);
    }
    if_freenameindex(all);
}

int gpu_files_copy(int sys_fd, const char *parent)
{
    struct copy *c = mem_zalloc(1, sizeof *c);
    if (c == nullptr) {
        return ENOMEM;
    }
    c->sys_fd = sys_fd;
    c->parent = parent;
    matches_visit(c, "/sys/bus/pci/devices", "/*", pci_copy);
    matches_visit(c, "/sys/class/pci_bus", "/*", pci_copy);
    for (size_t i = 0; i < countof(patterns); i++) {
        matches_visit(c, "", patterns[i], entry_copy);
    }
    modules_put(c);
    boot_id_put(c);
    interfaces_put(c);
    const int error = c->error;
    mem_free(c);
    return error;
}
