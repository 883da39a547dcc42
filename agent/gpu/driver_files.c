#include "agent/gpu/driver_files.h"

#include "agent/cell/filter/arch.h"

#include <dirent.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* Most libraries end in the driver's version. These have versions of their own. */
static const char *const other_libraries[] = {"libnvidia-nvvm70.so.*", "libnvidia-egl-*.so.*.*"};

static const char *const programs[] = {"nvidia-smi", "nvidia-debugdump", "nvidia-cuda-mps-control",
                                       "nvidia-cuda-mps-server"};

/* A host keeps these below any of several directories. A cell gets them below `inside`. */
static const struct {
    const char *inside, *name;
} settings[] = {
    {"/etc", "OpenCL/vendors/nvidia.icd"},
    {"/etc", "vulkan/icd.d/nvidia_icd.json"},
    {"/etc", "vulkan/icd.d/nvidia_icd.x86_64.json"},
    {"/etc", "vulkan/icd.d/nvidia_icd.aarch64.json"},
    {"/etc", "vulkan/implicit_layer.d/nvidia_layers.json"},
    {"/usr/share", "glvnd/egl_vendor.d/10_nvidia.json"},
    {"/usr/share", "nvidia/nvoptix.bin"},
};

static const char *const sockets[] = {"/run/nvidia-persistenced/socket",
                                      "/run/nvidia-fabricmanager/socket"};

struct driver_files_search {
    struct driver_place place;
    char prefix[PATH_MAX]; /* the parent of its directory, such as /usr/local/nvidia */
    struct arena *arena;
    struct cdi_edits *edits;
    struct errmsg *msg;
    bool has_libcuda;
};

/* The first file for a path in the cell counts. */
static struct status mount_add(struct driver_files_search *s, const char *outside,
                               const char *inside)
{
    struct cdi_path mount = {outside, inside};
    const struct cdi_edits one = {.mounts = &mount, .mounts_count = 1};
    return cdi_edits_add(s->arena, s->edits, &one, s->msg);
}

/* Mounts DIRECTORY/name, if it exists, at INSIDE/name. */
static struct status file_add(struct driver_files_search *s, const char *directory,
                              const char *name, const char *inside_directory)
{
    char outside[PATH_MAX], inside[PATH_MAX];
    const bool fits = snprintf(outside, sizeof outside, "%s/%s", directory, name) < PATH_MAX &&
                      snprintf(inside, sizeof inside, "%s/%s", inside_directory, name) < PATH_MAX;
    return fits && access(outside, F_OK) == 0 ? mount_add(s, outside, inside) : status_ok();
}

static bool has_version(const char *name, const char *version)
{
    const char *ending = strstr(name, ".so.");
    return ending != nullptr && strcmp(ending + strlen(".so."), version) == 0;
}

static bool is_library(const struct driver_files_search *s, const char *name)
{
    for (size_t i = 0; i < countof(other_libraries); i++) {
        if (fnmatch(other_libraries[i], name, 0) == 0) {
            return true;
        }
    }
    return has_version(name, s->place.version);
}

static struct status libraries_add(struct driver_files_search *s, const char *directory)
{
    DIR *list = opendir(directory);
    if (list == nullptr) {
        return status_ok();
    }
    struct status status = status_ok();
    const struct dirent *e;
    while (status_is_ok(status) && (e = readdir(list)) != nullptr) {
        if (is_library(s, e->d_name)) {
            status = file_add(s, directory, e->d_name, "/usr/lib");
            s->has_libcuda = s->has_libcuda || fnmatch("libcuda.so.*", e->d_name, 0) == 0;
        }
    }
    (void)closedir(list);
    return status;
}

/* Debian keeps some of the libraries beside NVML, and the others in the system's directory. */
static struct status all_libraries_add(struct driver_files_search *s)
{
    static const char *const usual[] = {ARCH_LIBRARY_DIRECTORY, "/usr/lib64"};
    TRY(libraries_add(s, s->place.directory));
    for (size_t i = 0; i < countof(usual); i++) {
        if (strcmp(usual[i], s->place.directory) != 0) {
            TRY(libraries_add(s, usual[i]));
        }
    }
    return status_ok();
}

static struct status programs_add(struct driver_files_search *s)
{
    char own[PATH_MAX + sizeof "/bin"];
    (void)snprintf(own, sizeof own, "%s/bin", s->prefix);
    const char *const directories[] = {own, "/usr/bin", "/usr/local/bin"};
    for (size_t i = 0; i < countof(programs); i++) {
        for (size_t k = 0; k < countof(directories); k++) {
            TRY(file_add(s, directories[k], programs[i], "/usr/bin"));
        }
    }
    return status_ok();
}

static struct status settings_add(struct driver_files_search *s)
{
    char own[PATH_MAX + sizeof "/share"];
    (void)snprintf(own, sizeof own, "%s/share", s->prefix);
    const char *const directories[] = {"/etc", "/usr/local/share", "/usr/share", own, s->prefix};
    for (size_t i = 0; i < countof(settings); i++) {
        for (size_t k = 0; k < countof(directories); k++) {
            TRY(file_add(s, directories[k], settings[i].name, settings[i].inside));
        }
    }
    return status_ok();
}

struct status driver_files_add(struct driver_place place, struct arena *a, struct cdi_edits *to,
                               struct errmsg *msg)
{
    struct driver_files_search s = {.place = place, .arena = a, .edits = to, .msg = msg};
    const char *last = cdi_base_name(place.directory);
    const int prefix_bytes = last > place.directory ? (int)(last - place.directory) - 1 : 0;
    (void)snprintf(s.prefix, sizeof s.prefix, "%.*s", prefix_bytes, place.directory);
    TRY(all_libraries_add(&s));
    if (!s.has_libcuda) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "%.150s has no libcuda.so.%.24s; fix: install the driver's library for "
                           "CUDA, or reboot after an upgrade of the driver",
                           place.directory, place.version);
    }
    TRY(programs_add(&s));
    TRY(settings_add(&s));
    /* A socket whose daemon does not run is left out later, as from a CDI file. */
    for (size_t i = 0; i < countof(sockets); i++) {
        TRY(mount_add(&s, sockets[i], sockets[i]));
    }
    to->cuda_compat = true;
    return status_ok();
}
