#include "cli/dev/dev_folder.h"

#include "common/cleanup.h"
#include "common/function/package.h"
#include "common/process_stat.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <libgen.h>
#include <poll.h>
#include <signal.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

enum {
    SEGMENT_MIB = 32, /* what a scheduler's log takes at once */
    REMOVE_TRIES = 50,
    REMOVE_AGAIN_MS = 20,
};

/* ---- Where things are ---- */

struct status dev_find(struct dev *d, const char *given, struct errmsg *msg)
{
    const char *state = getenv("XDG_STATE_HOME"), *home = getenv("HOME");
    char path[sizeof d->data];
    int used;
    if (given != nullptr && given[0] == '/') {
        used = snprintf(path, sizeof path, "%s", given);
    } else if (given != nullptr) {
        char *here = getcwd(nullptr, 0);
        used = snprintf(path, sizeof path, "%s/%s", here == nullptr ? "" : here, given);
        free(here);
    } else if (state != nullptr && state[0] == '/') {
        used = snprintf(path, sizeof path, "%s/skep/dev", state);
    } else if (home != nullptr && home[0] == '/') {
        used = snprintf(path, sizeof path, "%s/.local/state/skep/dev", home);
    } else {
        return status_fail(msg, STATUS_INVALID, "HOME is not set: give --data DIR");
    }
    if (used < 0 || (size_t)used >= sizeof path) {
        return status_fail(msg, STATUS_INVALID, "the path of the data directory is too long");
    }
    memcpy(d->data, path, sizeof path);
    return status_ok();
}

struct status dev_find_run(struct dev *d, struct errmsg *msg)
{
    TRY(dev_find(d, nullptr, msg));
    char *name = strrchr(d->data, '/');
    size_t left = sizeof d->data - (size_t)(name - d->data);
    if ((size_t)snprintf(name, left, "/run/dev") >= left) {
        return status_fail(msg, STATUS_LIMIT, "the path of the data directory is too long");
    }
    return status_ok();
}

struct status dev_find_programs(struct dev *d, struct errmsg *msg)
{
    char path[sizeof d->bin];
    ssize_t size = readlink("/proc/self/exe", path, sizeof path - 1);
    if (size <= 0) {
        return status_fail(msg, STATUS_IO, "/proc/self/exe: %s", strerror(errno));
    }
    path[size] = '\0';
    (void)snprintf(d->bin, sizeof d->bin, "%s", dirname(path));
    return status_ok();
}

void dev_path(const struct dev *d, const char *name, const char *file,
              char out[CONFIG_PATH_BYTES_MAX + 1])
{
    (void)snprintf(out, CONFIG_PATH_BYTES_MAX + 1, "%s/%s%s%s", d->data, name,
                   file[0] == '\0' ? "" : "/", file);
}

struct status dev_make_folder(const char *path, struct errmsg *msg)
{
    char each[CONFIG_PATH_BYTES_MAX + 1];
    (void)snprintf(each, sizeof each, "%s", path);
    for (char *at = strchr(each + 1, '/'); at != nullptr; at = strchr(at + 1, '/')) {
        *at = '\0';
        (void)mkdir(each, 0700);
        *at = '/';
    }
    if (mkdir(path, 0700) != 0 && errno != EEXIST) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
    }
    return status_ok();
}

struct status dev_check_empty(const struct dev *d, struct errmsg *msg)
{
    DIR *dir = opendir(d->data);
    if (dir == nullptr && errno != ENOENT) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", d->data, strerror(errno));
    }
    struct status s = status_ok();
    for (const struct dirent *e = dir == nullptr ? nullptr : readdir(dir); e != nullptr;
         e = readdir(dir)) {
        if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0) {
            s = status_fail(msg, STATUS_EXISTS, "%s is not empty: give --data an empty directory",
                            d->data);
            break;
        }
    }
    if (dir != nullptr) {
        (void)closedir(dir);
    }
    return s;
}

struct status dev_make(struct dev *d, struct errmsg *msg)
{
    char path[sizeof d->data];
    (void)snprintf(path, sizeof path, "%s", d->data);
    while (strlen(path) > 1 && access(path, F_OK) != 0 && errno == ENOENT) {
        *strrchr(path, '/') = '\0';
    }
    d->path_found = strlen(path);
    return dev_make_folder(d->data, msg);
}

struct status dev_check_space(const struct dev *d, struct errmsg *msg)
{
    struct statvfs disk;
    uint64_t needed =
        CONFIG_FREE_BYTES_MIN_DEFAULT + (uint64_t)d->schedulers * ((uint64_t)SEGMENT_MIB << 20);
    if (statvfs(d->data, &disk) != 0) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", d->data, strerror(errno));
    }
    uint64_t has = (uint64_t)disk.f_bavail * disk.f_frsize;
    return has >= needed ? status_ok()
                         : status_fail(msg, STATUS_FAILED,
                                       "the disk of %s has %" PRIu64
                                       " MiB free, and the cluster needs %" PRIu64
                                       "; --data puts it elsewhere",
                                       d->data, has >> 20, needed >> 20);
}

void dev_tidy(const char *path)
{
    static const char own[] = "/skep";
    char folder[CONFIG_PATH_BYTES_MAX + 1];
    (void)snprintf(folder, sizeof folder, "%s", path);
    char *slash = strrchr(folder, '/');
    size_t size = slash != nullptr ? (size_t)(slash - folder) : 0;
    if (size >= sizeof own && strncmp(slash - (sizeof own - 1), own, sizeof own - 1) == 0) {
        *slash = '\0';
        (void)rmdir(folder);
    }
}

/* A cell that was just ended may still write its last file into the folder of its agent. */
static struct status remove_folder(const char *path, struct errmsg *msg)
{
    struct status s = package_remove(path, msg);
    for (int tries = 0; tries < REMOVE_TRIES && !status_is_ok(s); tries++) {
        (void)poll(nullptr, 0, REMOVE_AGAIN_MS);
        s = package_remove(path, msg);
    }
    return s;
}

/* What the cluster has in its folder. */
static struct status remove_content(const struct dev *d, struct errmsg *msg)
{
    static const char *const folders[] = {"ca", "user", DEV_SUPERVISOR, DEV_VOLUMES, DEV_STAGE};
    /* The state last: until then `skep dev stop` can be asked again. */
    static const char *const files[] = {"cluster.key", DEV_ROOT_LINK, "dev.state.new", "dev.state"};
    char path[CONFIG_PATH_BYTES_MAX + 1];
    for (size_t i = 0; i < d->count; i++) {
        dev_path(d, d->daemons[i].name, "", path);
        TRY(remove_folder(path, msg));
    }
    dev_path(d, DEV_VOLUMES, "", path);
    (void)umount2(path, MNT_DETACH | UMOUNT_NOFOLLOW); /* Without root, nothing is mounted. */
    for (size_t i = 0; i < countof(folders); i++) {
        dev_path(d, folders[i], "", path);
        TRY(package_remove(path, msg));
    }
    for (size_t i = 0; i < countof(files); i++) {
        dev_path(d, files[i], "", path);
        if (unlink(path) != 0 && errno != ENOENT) {
            return status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
        }
    }
    return status_ok();
}

struct status dev_remove(const struct dev *d, struct errmsg *msg)
{
    char path[sizeof d->data];
    if (d->ours) {
        TRY(remove_content(d, msg));
    }
    if (strlen(d->data) > d->path_found) {
        (void)rmdir(d->data); /* It stays when somebody has put something else there. */
    }
    dev_tidy(d->data);
    (void)snprintf(path, sizeof path, "%s", d->data);
    for (char *slash = strrchr(path, '/'); d->path_found != 0 && slash != nullptr;
         slash = strrchr(path, '/')) {
        *slash = '\0';
        if (strlen(path) <= d->path_found || (rmdir(path) != 0 && errno != ENOENT)) {
            break;
        }
    }
    return status_ok();
}

/* ---- The state file ---- */

struct status dev_state_write(struct dev *d, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1], state[CONFIG_PATH_BYTES_MAX + 1];
    dev_path(d, "dev.state", "", state);
    /* The first write claims the directory. Later ones replace the file whole, for its readers. */
    dev_path(d, d->ours ? "dev.state.new" : "dev.state", "", path);
    /* lint: allow private-replace: the first write creates the file under its final name. */
    AUTO_FILE FILE *f = fopen(path, d->ours ? "we" : "wxe");
    if (f == nullptr && errno == EEXIST) {
        return status_fail(msg, STATUS_EXISTS, "another skep dev is starting a cluster at %s",
                           d->data);
    }
    if (f == nullptr) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
    }
    d->ours = true;
    for (size_t i = 0; i < d->count; i++) {
        const struct daemon *k = &d->daemons[i];
        (void)fprintf(f, "%s %s %d %" PRIu64 " %d\n", k->kind, k->name, (int)k->pid, k->started,
                      k->port);
    }
    return fflush(f) == 0 && rename(path, state) == 0
               ? status_ok()
               : status_fail(msg, STATUS_IO, "%s: %s", path, strerror(errno));
}

static struct status daemons_read(struct dev *d, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    dev_path(d, "dev.state", "", path);
    AUTO_FILE FILE *f = fopen(path, "re");
    if (f == nullptr && errno == EACCES) {
        return status_fail(
            msg, STATUS_DENIED,
            "the development cluster at %s belongs to another user; if that is root: "
            "sudo skep dev stop --data %s",
            d->data, d->data);
    }
    if (f == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "no development cluster is at %s; start one with skep dev --detach",
                           d->data);
    }
    d->ours = true;
    int pid;
    for (d->count = 0; d->count < DEV_DAEMONS_MAX; d->count++) {
        struct daemon *k = &d->daemons[d->count];
        /* A name is a folder's, which dev_remove removes: it leads nowhere else. */
        if (fscanf(f, "%15s %15[0-9a-z] %d %" SCNu64 " %d", k->kind, k->name, &pid, &k->started,
                   &k->port) != 5) {
            break;
        }
        k->pid = pid;
    }
    return status_ok();
}

/* Root removes the link's target, so it must be directly in DEV_ROOTS. */
static struct status root_find(struct dev *d, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1], target[sizeof d->root] = "";
    int end = 0;
    dev_path(d, DEV_ROOT_LINK, "", path);
    if (readlink(path, target, sizeof target - 1) > 0) {
        (void)sscanf(target, DEV_ROOTS "/%*16[0-9a-f]%n", &end);
    }
    if (target[end] != '\0') {
        return status_fail(msg, STATUS_INVALID, "%s: not a link to a directory in " DEV_ROOTS,
                           path);
    }
    memcpy(d->root, target, sizeof target);
    return status_ok();
}

struct status dev_state_read(struct dev *d, struct errmsg *msg)
{
    TRY(daemons_read(d, msg));
    TRY(root_find(d, msg));
    if (d->root[0] == '\0') {
        return status_ok();
    }
    /* Root's state has the agents in the same order. Without it, none of them runs. */
    struct dev root = {.count = 0};
    memcpy(root.data, d->root, sizeof d->root);
    (void)!status_is_ok(daemons_read(&root, nullptr));
    const struct daemon *next = root.daemons;
    for (struct daemon *k = d->daemons; k < d->daemons + d->count; k++) {
        k->as_root = strcmp(k->kind, "agent") == 0;
        if (k->as_root) {
            k->pid = next->pid;
            k->started = next++->started;
        }
    }
    return status_ok();
}

bool dev_alive(const struct daemon *k)
{
    uint64_t started = 0;
    if (k->as_root && k->pid > 0 && access("/proc/1/stat", R_OK) != 0) {
        return kill(k->pid, 0) != 0 && errno == EPERM; /* hidepid hides root's processes */
    }
    return k->pid > 0 && status_is_ok(process_start_time(k->pid, &started)) &&
           started == k->started;
}
