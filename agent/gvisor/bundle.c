#include "agent/gvisor/bundle.h"

#include "agent/cell/layer_stack.h"
#include "agent/cell/root_scan.h"
#include "agent/cell/workdir.h"
#include "agent/gvisor/identity.h"
#include "agent/gvisor/launcher.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/json_buffer.h"
#include "common/rootfs/accounts.h"
#include "common/rootfs/root_open.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <jansson.h>
#include <limits.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* ---- The folder of mount points ---- */

static struct status point_fail(struct errmsg *msg, const char *path, int error)
{
    return status_fail(msg, status_from_errno(error), "step root: %s: %s", path, strerror(error));
}

/* Opens the folder above path below root_fd, making what is missing; *name is what remains. A link
 * is never followed: it would lead out of the root, onto the machine. */
static struct status parent_open(int root_fd, const char *path, int *out, const char **name,
                                 struct errmsg *msg)
{
    AUTO_CLOSE int fd = fcntl(root_fd, F_DUPFD_CLOEXEC, 0);
    const char *at = path + 1;
    for (const char *slash = strchr(at, '/'); slash != nullptr; slash = strchr(at, '/')) {
        char part[NAME_MAX + 1];
        if ((size_t)(slash - at) >= sizeof part) {
            return point_fail(msg, path, ENAMETOOLONG);
        }
        memcpy(part, at, (size_t)(slash - at));
        part[slash - at] = '\0';
        if (mkdirat(fd, part, 0755) != 0 && errno != EEXIST) {
            return point_fail(msg, path, errno);
        }
        int next = openat(fd, part, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
        if (next < 0) {
            return errno == ELOOP || errno == ENOTDIR
                       ? status_fail(msg, STATUS_INVALID,
                                     "step root: %s: is behind a symbolic link in the image", path)
                       : point_fail(msg, path, errno);
        }
        (void)close(fd);
        fd = next;
        at = slash + 1;
    }
    *name = at;
    *out = fd_steal(&fd);
    return status_ok();
}

/* Does nothing if root_fd is -1: a writable root has its mount points already. */
static struct status point_make(int root_fd, const char *path, enum entry_kind kind,
                                const char *link, struct errmsg *msg)
{
    AUTO_CLOSE int parent = -1;
    const char *name = nullptr;
    if (root_fd < 0) {
        return status_ok();
    }
    TRY(parent_open(root_fd, path, &parent, &name, msg));
    int rc = 0;
    if (kind == ENTRY_LINK) {
        rc = symlinkat(link, parent, name);
    } else if (kind == ENTRY_FILE) {
        rc = mknodat(parent, name, S_IFREG | 0444, 0);
    } else {
        rc = mkdirat(parent, name, 0755);
    }
    return rc == 0 || errno == EEXIST ? status_ok() : point_fail(msg, path, errno);
}

/* ---- config.json ---- */

/* jansson's answers, gathered: any that failed for want of memory shows at the end. */
struct config {
    const struct overlays *overlays;
    json_t *mounts;
    json_t *annotations;
    struct buffer *binds;
    bool failed;
};

static void mount_add(struct config *c, const char *type, const char *source, const char *target,
                      const char *options)
{
    json_t *list = json_array();
    char word[64];
    for (const char *at = options; *at != '\0';) {
        size_t size = strcspn(at, ",");
        (void)snprintf(word, sizeof word, "%.*s", (int)size, at);
        c->failed = c->failed || json_array_append_new(list, json_string(word)) != 0;
        at += size + (at[size] == ',' ? 1 : 0);
    }
    json_t *mount = json_pack("{ss ss ss so}", "destination", target, "type", type, "source",
                              source, "options", list);
    c->failed = c->failed || mount == nullptr || json_array_append_new(c->mounts, mount) != 0;
}

static void bind_add(struct config *c, const char *source, const char *target)
{
    mount_add(c, "bind", source, target, "rbind,ro,nosuid,nodev");
}

static void tmpfs_add(struct config *c, const char *target, uint64_t bytes, bool exec)
{
    char options[128];
    (void)snprintf(options, sizeof options, "nosuid,nodev,%smode=1777,size=%" PRIu64,
                   exec ? "" : "noexec,", bytes);
    mount_add(c, "tmpfs", "tmpfs", target, options);
}

/* Takes the list, and returns it with the texts appended. */
static json_t *texts_append(json_t *list, char *const *texts, size_t count)
{
    bool failed = list == nullptr;
    for (size_t i = 0; i < count && !failed; i++) {
        failed = json_array_append_new(list, json_string(texts[i])) != 0;
    }
    if (failed) {
        json_decref(list);
        return nullptr;
    }
    return list;
}

static json_t *limit_of(const char *type, uint64_t soft, uint64_t hard)
{
    return json_pack("{ss sI sI}", "type", type, "soft", (json_int_t)soft, "hard",
                     (json_int_t)hard);
}

static json_t *user_of(const struct cell_spec *spec)
{
    json_t *groups = json_array();
    for (size_t i = 0; cell_has_users(spec) && i < spec->groups_count; i++) {
        if (json_array_append_new(groups, json_integer(spec->groups[i])) != 0) {
            json_decref(groups);
            return nullptr;
        }
    }
    return json_pack("{sI sI so}", "uid", (json_int_t)identity_user(spec), "gid",
                     (json_int_t)identity_group(spec), "additionalGids", groups);
}

static json_t *capabilities_of(const struct cell_spec *spec)
{
    json_t *set = !identity_has_capabilities(spec)
                      ? json_array()
                      : json_pack("[sssssss]", "CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_FOWNER",
                                  "CAP_FSETID", "CAP_KILL", "CAP_SETGID", "CAP_SETUID");
    if (spec->build_step != 0 && json_array_size(set) > 0) { /* for setcap: see statx_preload.c */
        (void)json_array_append_new(set, json_string("CAP_SETFCAP"));
    }
    json_t *all = json_pack("{sO sO s[] sO s[]}", "bounding", set, "effective", set, "inheritable",
                            "permitted", set, "ambient");
    json_decref(set);
    return all;
}

static json_t *process_of(const struct cell_spec *spec)
{
    json_t *limits =
        json_pack("[o o o]", limit_of("RLIMIT_CORE", 0, 0),
                  limit_of("RLIMIT_NOFILE", cell_files_soft(spec), cell_files_hard(spec)),
                  limit_of("RLIMIT_FSIZE", cell_file_bytes(spec), cell_file_bytes(spec)));
    /* runsc would create the directory as the host's root, even through a link into a volume. */
    const bool by_launcher = spec->writable_root != 0;
    const char *workdir = spec->workdir[0] != '\0' ? spec->workdir : "/";
    const char *program = spec->build_step != 0 ? BUNDLE_STEP_LAUNCHER : BUNDLE_LAUNCHER;
    json_t *launcher = by_launcher ? json_pack("[sss]", program, LAUNCHER_DIRECTORY, workdir)
                                   : json_pack("[s]", program);
    return json_pack("{so so so ss sb so so}", "user", user_of(spec), "args",
                     texts_append(launcher, spec->args, spec->args_count), "env",
                     texts_append(json_array(), spec->env, spec->env_count), "cwd",
                     by_launcher ? "/" : workdir, "noNewPrivileges", 1, "capabilities",
                     capabilities_of(spec), "rlimits", limits);
}

static json_t *mapping_of(uint32_t inside, uint32_t host, uint32_t count)
{
    return json_pack("{sI sI sI}", "containerID", (json_int_t)inside, "hostID", (json_int_t)host,
                     "size", (json_int_t)count);
}

/* The user namespace is that of identity.h. */
static json_t *linux_of(const struct cell_spec *spec)
{
    const char *netns = spec->netns[0] != '\0' ? spec->netns : nullptr;
    const uint32_t id = spec->namespace_user;
    json_auto_t *namespaces =
        json_pack("[{ss} {ss ss*} {ss} {ss} {ss}]", "type", "pid", "type", "network", "path", netns,
                  "type", "ipc", "type", "uts", "type", "mount");
    if (id == 0) {
        return json_pack("{sO}", "namespaces", namespaces);
    }
    json_auto_t *map =
        json_pack("[o o o]", mapping_of(0, id, 1), mapping_of(1, 1, id - 1), mapping_of(id, 0, 1));
    return json_array_append_new(namespaces, json_pack("{ss}", "type", "user")) == 0
               ? json_pack("{sO sO sO}", "namespaces", namespaces, "uidMappings", map,
                           "gidMappings", map)
               : nullptr;
}

static json_t *config_of(const struct cell_spec *spec, const char *root, const struct config *c)
{
    return json_pack("{ss so s{ss sb} ss sO sO so}", "ociVersion", "1.0.2", "process",
                     process_of(spec), "root", "path", root, "readonly", spec->writable_root == 0,
                     "hostname", identity_hostname(spec), "mounts", c->mounts, "annotations",
                     c->annotations, "linux", linux_of(spec));
}

static struct status config_put(const struct cell_spec *spec, const struct config *c,
                                struct buffer *out, struct errmsg *msg)
{
    char folder[CELL_STRING_BYTES_MAX];
    char root[CELL_STRING_BYTES_MAX + sizeof "/rootfs"];
    if (getcwd(folder, sizeof folder) == nullptr) {
        return status_fail(msg, status_from_errno(errno), "step bundle: %s", strerror(errno));
    }
    (void)snprintf(root, sizeof root, "%s/rootfs", folder);
    json_t *config = c->failed ? nullptr : config_of(spec, root, c);
    struct status s = config == nullptr ? status_of(STATUS_NOMEM)
                                        : buffer_append_json(out, config, JSON_INDENT(1));
    json_decref(config);
    return status_is_ok(s)
               ? s
               : status_fail(msg, s.code, "step bundle: out of memory, or a string is not UTF-8");
}

/* ---- Both ---- */

static struct status entry_put(int root_fd, const struct root_entry *e, struct config *c,
                               struct errmsg *msg)
{
    TRY(point_make(root_fd, e->path, e->kind, e->source, msg));
    if (e->extra && (e->kind == ENTRY_DIR || e->kind == ENTRY_FILE)) {
        return buffer_append(c->binds, e->path, strlen(e->path) + 1);
    }
    if (e->kind == ENTRY_DIR || e->kind == ENTRY_FILE) {
        bind_add(c, e->source, e->path);
    }
    return status_ok();
}

/* The sandbox's first process attaches the volume or stack to this directory (sandbox.c). */
static struct status volume_put(int root_fd, const struct cell_mount *m, size_t index,
                                struct config *c, struct errmsg *msg)
{
    char name[32], source[PATH_MAX], options[64];
    (void)snprintf(name, sizeof name, BUNDLE_VOLUME, index);
    if ((mkdir(name, 0700) != 0 && errno != EEXIST) || realpath(name, source) == nullptr) {
        return point_fail(msg, name, errno);
    }
    (void)snprintf(options, sizeof options, "bind,%s,nosuid,nodev%s",
                   (m->volume & CELL_VOLUME_WRITE) != 0 ? "rw" : "ro",
                   m->volume == 0 || (m->volume & CELL_VOLUME_EXEC) != 0 ? "" : ",noexec");
    mount_add(c, "bind", source, m->target, options);
    return point_make(root_fd, m->target, ENTRY_DIR, nullptr, msg);
}

/* The annotations tell runsc that nobody else changes these files, so that it caches them. */
static struct status overlay_put(int root_fd, const char *name, const char *target,
                                 struct config *c, struct errmsg *msg)
{
    char source[PATH_MAX], key[64];
    if ((mkdir(name, 0700) != 0 && errno != EEXIST) || realpath(name, source) == nullptr) {
        return point_fail(msg, name, errno);
    }
    const char *const hints[][2] = {{"source", source}, {"type", "bind"}, {"share", "container"}};
    for (size_t i = 0; i < countof(hints); i++) {
        (void)snprintf(key, sizeof key, "dev.gvisor.spec.mount.%s.%s", name, hints[i][0]);
        c->failed =
            c->failed || json_object_set_new(c->annotations, key, json_string(hints[i][1])) != 0;
    }
    mount_add(c, "bind", source, target, "bind,rw,nosuid,nodev");
    return point_make(root_fd, target, ENTRY_DIR, nullptr, msg);
}

static struct status mounts_put(int root_fd, const struct cell_spec *spec, struct config *c,
                                struct errmsg *msg)
{
    for (size_t i = 0; i < spec->mounts_count; i++) {
        const struct cell_mount *m = &spec->mounts[i];
        struct stat st;
        if (c->overlays->app >= 0 && m == workdir_find(spec)) {
            TRY(overlay_put(root_fd, OVERLAYS_APP, m->target, c, msg));
            continue;
        }
        if (m->volume != 0 || layer_stack_is_needed(spec, m)) {
            TRY(volume_put(root_fd, m, i, c, msg));
            continue;
        }
        if (stat(m->source, &st) != 0) {
            return point_fail(msg, m->source, errno);
        }
        TRY(point_make(root_fd, m->target, S_ISDIR(st.st_mode) ? ENTRY_DIR : ENTRY_FILE, nullptr,
                       msg));
        bind_add(c, m->source, m->target);
    }
    return status_ok();
}

/* gVisor makes /dev and its devices itself; all of /proc and /sys is its own. */
static struct status ours_put(int root_fd, const struct cell_spec *spec, struct config *c,
                              struct errmsg *msg)
{
    static const char *const points[] = {"/proc", "/dev", "/sys", "/tmp"};
    for (size_t i = 0; i < countof(points); i++) {
        TRY(point_make(root_fd, points[i], ENTRY_MADE_DIR, nullptr, msg));
    }
    mount_add(c, "proc", "proc", "/proc", "nosuid,nodev,noexec");
    if (spec->writable_root != 0) {
        /* runsc skips a type that it does not know. Without this entry, it would mount a tmpfs of
         * unlimited size. */
        mount_add(c, "part-of-root", "none", "/tmp", "");
    } else if (c->overlays->tmp >= 0) {
        TRY(overlay_put(root_fd, OVERLAYS_TMP, "/tmp", c, msg));
    } else {
        tmpfs_add(c, "/tmp", spec->tmp_bytes, spec->tmp_exec != 0);
    }
    tmpfs_add(c, "/dev/shm", cell_shm_bytes(spec), false);
    return status_ok();
}

static struct status file_put(int root_fd, const char *path, const char *text, struct errmsg *msg)
{
    AUTO_CLOSE int parent = -1;
    const char *name = nullptr;
    TRY(parent_open(root_fd, path, &parent, &name, msg));
    return file_write_path(parent, name, O_CREAT | O_TRUNC | O_NOFOLLOW, 0644,
                           bytes_of(text, strlen(text)))
               ? status_ok()
               : point_fail(msg, path, errno);
}

/* What a cell without an image has, too. */
static struct status etc_put(int root_fd, const struct cell_spec *spec, struct errmsg *msg)
{
    char hosts[sizeof CELL_ETC_HOSTS + sizeof "127.0.0.1 \n" + NAME_BYTES_MAX];
    if (spec->root[0] != '\0' || spec->writable_root != 0) {
        return status_ok();
    }
    (void)snprintf(hosts, sizeof hosts, CELL_ETC_HOSTS "127.0.0.1 %s\n", identity_hostname(spec));
    const bool is_0 = spec->namespace_user != 0;
    TRY(file_put(root_fd, "/etc/passwd", is_0 ? "cell:x:0:0:cell:/tmp:/bin/sh\n" : CELL_ETC_PASSWD,
                 msg));
    TRY(file_put(root_fd, "/etc/group", is_0 ? "cell:x:0:\n" : CELL_ETC_GROUP, msg));
    return file_put(root_fd, "/etc/hosts", hosts, msg);
}

/* Whether a mount can cover the image's file, or take the place of a missing file. */
static bool can_cover(int image_fd, const char *path)
{
    struct stat st;
    AUTO_CLOSE int fd = root_open_path(image_fd, path, 0, RESOLVE_NO_SYMLINKS);
    if (fd < 0) {
        return errno == ENOENT;
    }
    return fstat(fd, &st) == 0 && S_ISREG(st.st_mode);
}

/* An account file that cannot be read stays as it is. */
static struct status account_put(int root_fd, int image_fd, const char *path, const char *line,
                                 struct config *c, struct errmsg *msg)
{
    const char *copy = strrchr(path, '/') + 1;
    struct buffer text = {};
    const bool needs_copy =
        can_cover(image_fd, path) &&
        status_is_ok(accounts_complete(image_fd, path, CELL_INSIDE_UID, line, &text, nullptr)) &&
        text.size > 0;
    if (!needs_copy) {
        buffer_close(&text);
        return status_ok();
    }
    const bool written = file_write_path(AT_FDCWD, copy, O_CREAT | O_TRUNC | O_NOFOLLOW, 0644,
                                         bytes_of(text.data, text.size));
    buffer_close(&text);
    char source[PATH_MAX];
    if (!written || realpath(copy, source) == nullptr) {
        return point_fail(msg, path, errno);
    }
    bind_add(c, source, path);
    return point_make(root_fd, path, ENTRY_FILE, nullptr, msg);
}

/* Names the user in a read-only image, as agent/cell/hosts_file.h does. */
static struct status user_name_put(int root_fd, const struct cell_spec *spec, struct config *c,
                                   struct errmsg *msg)
{
    if (spec->root[0] == '\0' || spec->writable_root != 0) {
        return status_ok();
    }
    AUTO_CLOSE int image_fd = open(spec->root, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (image_fd < 0) {
        return point_fail(msg, spec->root, errno);
    }
    TRY(account_put(root_fd, image_fd, "/etc/passwd", CELL_ETC_PASSWD, c, msg));
    return account_put(root_fd, image_fd, "/etc/group", CELL_ETC_GROUP, c, msg);
}

/* Of what is bound runsc looks at the machine's file at each use, so it sees a new version. */
static struct status secrets_put(int root_fd, const struct cell_spec *spec, struct config *c,
                                 struct errmsg *msg)
{
    char source[PATH_MAX];
    if (spec->secret_files == 0) {
        return status_ok();
    }
    if (realpath(BUNDLE_SECRETS, source) == nullptr) {
        return point_fail(msg, BUNDLE_SECRETS, errno);
    }
    bind_add(c, source, CELL_SECRETS_FOLDER);
    return point_make(root_fd, CELL_SECRETS_FOLDER, ENTRY_DIR, nullptr, msg);
}

static struct status all_put(int root_fd, const struct cell_spec *spec, struct config *c,
                             struct errmsg *msg)
{
    struct root_scan scan;
    TRY(status_prefix(msg, root_scan(spec, "", &scan, msg), "step root"));
    struct status s = ours_put(root_fd, spec, c, msg);
    for (size_t i = 0; i < scan.count && status_is_ok(s); i++) {
        s = entry_put(root_fd, &scan.entries[i], c, msg);
    }
    root_scan_close(&scan);
    TRY(s);
    TRY(etc_put(root_fd, spec, msg));
    TRY(user_name_put(root_fd, spec, c, msg));
    TRY(secrets_put(root_fd, spec, c, msg));
    return mounts_put(root_fd, spec, c, msg);
}

struct status bundle_make(const struct cell_spec *spec, const struct overlays *overlays,
                          struct buffer *config, struct buffer *binds, struct errmsg *msg)
{
    if (mkdir("rootfs", 0755) != 0 && errno != EEXIST) {
        return point_fail(msg, "rootfs", errno);
    }
    AUTO_CLOSE int root_fd = open("rootfs", O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (root_fd < 0) {
        return point_fail(msg, "rootfs", errno);
    }
    struct config c = {
        .overlays = overlays, .mounts = json_array(), .annotations = json_object(), .binds = binds};
    c.failed = c.mounts == nullptr || c.annotations == nullptr;
    struct status s = all_put(spec->writable_root != 0 ? -1 : root_fd, spec, &c, msg);
    if (status_is_ok(s)) {
        s = config_put(spec, &c, config, msg);
    }
    json_decref(c.mounts);
    json_decref(c.annotations);
    return s;
}
