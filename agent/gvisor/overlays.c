#include "agent/gvisor/overlays.h"

#include "agent/cell/hosts_file.h"
#include "agent/cell/plan.h"
#include "agent/cell/workdir.h"
#include "agent/cell/writable_root.h"
#include "agent/gvisor/identity.h"
#include "common/cleanup.h"
#include "common/file.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* A checkpoint includes the files of runsc's own overlay, even deleted ones that are still open.
 * Other sandboxes write to the host's overlay, which has a size and can become a layer. */
static bool changes_stay_in_runsc(const struct cell_spec *spec)
{
    return spec->writable_root != 0 && (spec->park != 0 || spec->restore != 0);
}

const char *overlays_flag(const struct cell_spec *spec)
{
    return changes_stay_in_runsc(spec) ? "--overlay2=root:memory" : "--overlay2=none";
}

/* After chroot, the image's links cannot lead to the host. Returns 0 or an errno. */
static int files_write(int root_fd, const struct cell_spec *spec)
{
    struct hosts_file hosts;
    char path[sizeof spec->workdir + 1];
    const int error =
        fchdir(root_fd) == 0 && chroot(".") == 0 ? hosts_file_open(&hosts, spec, -1, 0) : errno;
    if (error != 0) {
        return error;
    }
    hosts_file_finish(&hosts, identity_hostname(spec));
    (void)snprintf(path, sizeof path, "%s/", spec->workdir);
    for (char *at = strchr(path + 1, '/'); at != nullptr; at = strchr(at + 1, '/')) {
        *at = '\0';
        (void)mkdir(path, 0755); /* The launcher reports a missing working directory. */
        *at = '/';
    }
    return 0;
}

static struct status root_complete(int root_fd, const struct cell_spec *spec, struct errmsg *msg)
{
    int how = 0;
    const pid_t pid = fork();
    if (pid == 0) {
        _exit(files_write(root_fd, spec));
    }
    if (pid > 0 && TEMP_FAILURE_RETRY(waitpid(pid, &how, 0)) == pid) {
        errno = WIFEXITED(how) ? WEXITSTATUS(how) : ECANCELED;
    }
    return errno == 0 ? status_ok() : file_error(msg, "step writable root: write", HOSTS_FILE);
}

struct status overlays_open(struct overlays *o, const struct cell_spec *spec, struct errmsg *msg)
{
    if (spec->writable_root != 0) {
        TRY(writable_root_open(spec, 0, -1, &o->root, msg));
        TRY(root_complete(o->root, spec, msg));
    }
    const struct cell_mount *code = workdir_find(spec);
    if (code != nullptr) {
        struct workdir_trees trees;
        errno = workdir_open(spec, identity_host_user(spec), identity_host_group(spec), &trees);
        if (errno != 0) {
            return file_error(msg, "step mount", code->target);
        }
        o->app = trees.app;
        o->tmp = trees.tmp;
    }
    return status_ok();
}

static bool entry_protect(const char *name)
{
    char path[sizeof OVERLAYS_ROOT + NAME_MAX + 1];
    struct stat st;
    if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0) {
        return true;
    }
    (void)snprintf(path, sizeof path, OVERLAYS_ROOT "/%s", name);
    if (lstat(path, &st) != 0) {
        return false;
    }
    if (S_ISDIR(st.st_mode)) {
        return mount(path, path, nullptr, MS_BIND, nullptr) == 0;
    }
    return S_ISREG(st.st_mode) || S_ISLNK(st.st_mode) || unlink(path) == 0;
}

/* Below its own overlay, Debian 12's runsc remounts the root without nodev. A compromised gVisor
 * could then have the gofer open an image's device files. Mounts below the root keep nodev. */
static bool devices_disable(void)
{
    DIR *top = opendir(OVERLAYS_ROOT);
    if (top == nullptr) {
        return false;
    }
    const struct dirent *e;
    size_t count = 0;
    do {
        errno = 0;
        e = readdir(top);
    } while (e != nullptr && ++count <= PLAN_ENTRIES_MAX && entry_protect(e->d_name));
    const int error = count > PLAN_ENTRIES_MAX ? EMLINK : errno;
    (void)closedir(top);
    errno = error;
    return error == 0;
}

static bool tree_attach(int tree, const char *path)
{
    return tree < 0 || move_mount(tree, "", AT_FDCWD, path, MOVE_MOUNT_F_EMPTY_PATH) == 0;
}

bool overlays_attach(const struct overlays *o, const struct cell_spec *spec)
{
    return tree_attach(o->root, OVERLAYS_ROOT) && tree_attach(o->app, OVERLAYS_APP) &&
           tree_attach(o->tmp, OVERLAYS_TMP) && (!changes_stay_in_runsc(spec) || devices_disable());
}

void overlays_close(struct overlays *o)
{
    cleanup_close(&o->root);
    cleanup_close(&o->app);
    cleanup_close(&o->tmp);
    *o = OVERLAYS_NONE;
}
