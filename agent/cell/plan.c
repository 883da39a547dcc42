#include "agent/cell/plan.h"

#include "agent/cell/layer_stack.h"
#include "common/check.h"
#include "common/mem.h"

#include <assert.h>
#include <inttypes.h>
#include <linux/capability.h>
#include <linux/securebits.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>

enum { SHM_INODES_MAX = 65536, SHM_INODES_FEWER = 8, NPROC_SLACK = 16 };
enum { STACK_BYTES = 8 << 20, SIGNALS_MAX = 1024, TMP_MODE = 01777, SECRETS_MODE = 0700 };
enum { TERMINALS_MAX = 16, TERMINAL_GROUP = 5, SHARED_SECRETS_MODE = 0755 };

/* User 0 manages the cell's files, users and processes, and nothing else. */
enum {
    ROOT_CAPABILITIES = 1 << CAP_CHOWN | 1 << CAP_DAC_OVERRIDE | 1 << CAP_FOWNER | 1 << CAP_FSETID |
                        1 << CAP_KILL | 1 << CAP_SETGID | 1 << CAP_SETUID,
    USERS_SECUREBITS = SECBIT_NO_CAP_AMBIENT_RAISE | SECBIT_NO_CAP_AMBIENT_RAISE_LOCKED,
    ONE_USER_SECUREBITS = USERS_SECUREBITS | SECBIT_NOROOT | SECBIT_NOROOT_LOCKED |
                          SECBIT_NO_SETUID_FIXUP | SECBIT_NO_SETUID_FIXUP_LOCKED |
                          SECBIT_KEEP_CAPS_LOCKED,
};

/* Steps, text and words, one behind the other. */
enum {
    STEPS_BYTES = PLAN_STEPS_MAX * sizeof(struct plan_step),
    MEMORY_BYTES = STEPS_BYTES + PLAN_TEXT_BYTES_MAX + PLAN_WORDS_BYTES_MAX,
};

/* A builder keeps the first failure and ignores what comes after, so that a plan reads as a list.
 * */
struct builder {
    struct plan plan;
    struct status status;
    struct errmsg *msg;
};

const char *step_name(enum step_kind kind)
{
    static const char *const names[] = {
#define STEP_NAME_ROW(name, text) [STEP_##name] = text,
        STEP_KINDS(STEP_NAME_ROW)
#undef STEP_NAME_ROW
    };
    CHECK(kind < STEP_KINDS_COUNT_);
    return names[kind];
}

static void add(struct builder *b, struct plan_step step)
{
    if (!status_is_ok(b->status)) {
        return;
    }
    if (b->plan.count == PLAN_STEPS_MAX) {
        b->status = status_fail(b->msg, STATUS_LIMIT, "more than %d steps", PLAN_STEPS_MAX);
        return;
    }
    b->plan.steps[b->plan.count++] = step;
}

__attribute__((format(printf, 2, 3))) static const char *text(struct builder *b, const char *format,
                                                              ...)
{
    char *at = b->plan.text + b->plan.text_size;
    size_t room = PLAN_TEXT_BYTES_MAX - b->plan.text_size;
    va_list args;
    va_start(args, format);
    int size = vsnprintf(at, room, format, args);
    va_end(args);
    if (size < 0 || (size_t)size >= room) {
        if (status_is_ok(b->status)) {
            b->status = status_fail(b->msg, STATUS_LIMIT, "paths take more than %d bytes",
                                    PLAN_TEXT_BYTES_MAX);
        }
        return "";
    }
    b->plan.text_size += (size_t)size + 1;
    return at;
}

static uint32_t add_tree(struct builder *b, const char *source, uint32_t flags)
{
    uint32_t tree = (uint32_t)b->plan.trees_count++;
    add(b,
        (struct plan_step){.kind = STEP_OPEN_TREE, .path = source, .tree = tree, .flags = flags});
    return tree;
}

static uint32_t add_entry(struct builder *b, const struct root_entry *e)
{
    const uint32_t tree = (uint32_t)b->plan.trees_count++;
    add(b, (struct plan_step){.kind = e->layer != nullptr ? STEP_OPEN_COVERED : STEP_OPEN_TREE,
                              .path = e->source,
                              .text = e->layer,
                              .tree = tree,
                              .flags = STEP_ALLOW_EXEC | (e->optional ? STEP_OPTIONAL : 0)});
    return tree;
}

static uint32_t add_mount(struct builder *b, const struct cell_spec *spec, size_t index)
{
    const struct cell_mount *m = &spec->mounts[index];
    if (!layer_stack_is_needed(spec, m)) {
        return add_tree(b, m->source, STEP_ALLOW_EXEC);
    }
    const uint32_t tree = (uint32_t)b->plan.trees_count++;
    add(b, (struct plan_step){.kind = STEP_OPEN_STACK,
                              .path = m->target,
                              .tree = tree,
                              .value = index,
                              .spec = spec});
    return tree;
}

static uint32_t add_volume(struct builder *b, const struct cell_mount *m, int inherited)
{
    const uint32_t tree = (uint32_t)b->plan.trees_count++;
    /* A function that mounts a directory above could put a link into the path after its check. */
    const uint32_t nested = CELL_VOLUME_DIRECTORY | CELL_VOLUME_SUBDIRECTORY;
    const uint32_t flags = ((m->volume & nested) == nested ? (uint32_t)STEP_NO_LINKS : 0) |
                           ((m->volume & CELL_VOLUME_WRITE) != 0 ? (uint32_t)STEP_ALLOW_WRITE : 0) |
                           ((m->volume & CELL_VOLUME_EXEC) != 0 ? (uint32_t)STEP_ALLOW_EXEC : 0);
    add(b, (struct plan_step){.kind = STEP_OPEN_TREE,
                              .path = m->source,
                              .tree = tree,
                              .flags = flags,
                              .resource = inherited});
    return tree;
}

static const char *const devices[] = {"null", "zero", "full", "random", "urandom", "tty"};
enum { DEVICES_COUNT = countof(devices) };
static_assert((int)DEVICES_COUNT + (int)CELL_DEVICES_MAX <= (int)PLAN_DEVICES_MAX,
              "each device has its tree");

/* An agent in a chroot may have no /dev/tty. */
static uint32_t device_flags(size_t i)
{
    return strcmp(devices[i], "tty") == 0 ? STEP_OPTIONAL : 0;
}

struct trees {
    uint32_t entries[PLAN_ENTRIES_MAX];
    uint32_t mounts[CELL_MOUNTS_MAX];
    uint32_t tmp; /* of a workstation */
    uint32_t devices[DEVICES_COUNT];
    uint32_t own_devices[CELL_DEVICES_MAX]; /* of the specification */
};

static bool entry_is_mounted(const struct root_entry *e)
{
    return e->kind == ENTRY_DIR || e->kind == ENTRY_FILE;
}

/* The step fills two slots, for /app and /tmp. */
static uint32_t add_workdir(struct builder *b, const struct cell_spec *spec,
                            const struct plan_facts *facts, struct trees *trees)
{
    const uint32_t app = (uint32_t)b->plan.trees_count++;
    const char *path = workdir_find(spec)->target;
    trees->tmp = (uint32_t)b->plan.trees_count++;
    if (facts->workdir.app <= 0) {
        add(b,
            (struct plan_step){.kind = STEP_OPEN_WORKDIR, .path = path, .tree = app, .spec = spec});
        return app;
    }
    add(b, (struct plan_step){
               .kind = STEP_OPEN_TREE, .path = path, .tree = app, .resource = facts->workdir.app});
    if (facts->workdir.tmp > 0) {
        add(b, (struct plan_step){.kind = STEP_OPEN_TREE,
                                  .path = "/tmp",
                                  .tree = trees->tmp,
                                  .resource = facts->workdir.tmp});
    }
    return app;
}

static void add_sources(struct builder *b, const struct cell_spec *spec,
                        const struct plan_facts *facts, struct trees *trees)
{
    for (size_t i = 0; i < facts->entries_count; i++) {
        const struct root_entry *e = &facts->entries[i];
        if (entry_is_mounted(e)) {
            trees->entries[i] = add_entry(b, e);
        }
    }
    for (size_t i = 0; i < spec->mounts_count; i++) {
        const struct cell_mount *m = &spec->mounts[i];
        trees->mounts[i] = m->volume != 0            ? add_volume(b, m, facts->volumes.fds[i])
                           : m == workdir_find(spec) ? add_workdir(b, spec, facts, trees)
                                                     : add_mount(b, spec, i);
    }
    for (size_t i = 0; i < DEVICES_COUNT; i++) {
        trees->devices[i] =
            add_tree(b, text(b, "/dev/%s", devices[i]), STEP_ALLOW_DEVICE | device_flags(i));
    }
    for (size_t i = 0; i < spec->devices_count; i++) {
        trees->own_devices[i] = add_tree(b, spec->devices[i].source, STEP_ALLOW_DEVICE);
    }
}

static bool has_dir(const struct builder *b, const char *path, size_t size)
{
    for (size_t i = 0; i < b->plan.count; i++) {
        const struct plan_step *s = &b->plan.steps[i];
        if (s->kind == STEP_DIR && strnlen(s->path, size + 1) == size &&
            memcmp(s->path, path, size) == 0) {
            return true;
        }
    }
    return false;
}

/* Every folder above path; those that exist are left alone. */
static void add_parents(struct builder *b, const char *path)
{
    for (const char *slash = strchr(path + 1, '/'); slash != nullptr;
         slash = strchr(slash + 1, '/')) {
        size_t size = (size_t)(slash - path);
        if (!has_dir(b, path, size)) {
            add(b, (struct plan_step){.kind = STEP_DIR, .path = text(b, "%.*s", (int)size, path)});
        }
    }
}

static void add_attach(struct builder *b, const char *path, uint32_t tree, uint32_t flags)
{
    add_parents(b, path);
    add(b, (struct plan_step){.kind = STEP_ATTACH, .path = path, .tree = tree, .flags = flags});
}

static void add_entries(struct builder *b, const struct plan_facts *facts,
                        const struct trees *trees)
{
    for (size_t i = 0; i < facts->entries_count; i++) {
        const struct root_entry *e = &facts->entries[i];
        switch (e->kind) {
        case ENTRY_DIR:
            add_attach(b, e->path, trees->entries[i], e->optional ? STEP_OPTIONAL : 0);
            break;
        case ENTRY_FILE:
            add_attach(b, e->path, trees->entries[i],
                       STEP_TARGET_FILE | (e->optional ? STEP_OPTIONAL : 0));
            break;
        case ENTRY_LINK:
            add_parents(b, e->path);
            add(b, (struct plan_step){.kind = STEP_LINK, .path = e->path, .text = e->source});
            break;
        case ENTRY_MADE_DIR:
            add(b, (struct plan_step){.kind = STEP_DIR, .path = e->path});
            break;
        }
    }
}

static const char *tmpfs_options(struct builder *b, uint64_t bytes, uint64_t inodes, unsigned mode)
{
    return text(b, "size=%" PRIu64 ",nr_inodes=%" PRIu64 ",mode=%o", bytes, inodes, mode);
}

/* A workstation sets little memory aside for these inodes. */
static const char *shm_options(struct builder *b, const struct cell_spec *spec)
{
    const uint64_t bytes = cell_shm_bytes(spec);
    const uint64_t inodes =
        cell_tmpfs_inodes(spec->workstation != 0 ? bytes / SHM_INODES_FEWER : bytes);
    return tmpfs_options(b, bytes, inodes < SHM_INODES_MAX ? inodes : SHM_INODES_MAX, TMP_MODE);
}

static void add_dev(struct builder *b, const struct cell_spec *spec, const struct trees *trees)
{
    static const char *const links[][2] = {
        {"/dev/fd", "/proc/self/fd"},       {"/dev/ptmx", "pts/ptmx"},
        {"/dev/stdin", "/proc/self/fd/0"},  {"/dev/stdout", "/proc/self/fd/1"},
        {"/dev/stderr", "/proc/self/fd/2"},
    };
    add(b, (struct plan_step){.kind = STEP_DIR, .path = "/dev"});
    if (spec->writable_root != 0) {
        add(b, (struct plan_step){.kind = STEP_TMPFS, .path = "/dev", .text = "size=64k,mode=755"});
    }
    for (size_t i = 0; i < DEVICES_COUNT; i++) {
        add(b, (struct plan_step){.kind = STEP_ATTACH,
                                  .path = text(b, "/dev/%s", devices[i]),
                                  .tree = trees->devices[i],
                                  .flags = STEP_TARGET_FILE | device_flags(i)});
    }
    for (size_t i = 0; i < spec->devices_count; i++) {
        add_attach(b, spec->devices[i].target, trees->own_devices[i], STEP_TARGET_FILE);
    }
    for (size_t i = 0; i < countof(links); i++) {
        add(b, (struct plan_step){.kind = STEP_LINK, .path = links[i][0], .text = links[i][1]});
    }
    /* It stays empty without terminals. A blank cell does not know yet whether it gets them. */
    add(b, (struct plan_step){.kind = STEP_DIR, .path = "/dev/pts"});
    add(b, (struct plan_step){.kind = STEP_DIR, .path = "/dev/shm"});
    add(b,
        (struct plan_step){.kind = STEP_TMPFS, .path = "/dev/shm", .text = shm_options(b, spec)});
}

static void add_root(struct builder *b, const struct cell_spec *spec,
                     const struct plan_facts *facts, const struct trees *trees)
{
    const bool writable = spec->writable_root != 0;
    add(b, writable ? (struct plan_step){.kind = STEP_WRITABLE_ROOT, .resource = facts->root_fd}
                    : (struct plan_step){.kind = STEP_NEW_ROOT});
    add(b, (struct plan_step){.kind = STEP_PIVOT});
    /* Mount points are created through the symbolic links of images and volumes. "/.." would lead
     * into the old root, and /proc/self/fd to the host's directories, so neither is there. */
    add(b, (struct plan_step){.kind = STEP_DROP_OLD_ROOT});
    add_entries(b, facts, trees);
    if (spec->root[0] == '\0' && !writable) {
        add(b, (struct plan_step){.kind = STEP_DIR, .path = "/etc"});
        add(b,
            (struct plan_step){.kind = STEP_FILE, .path = "/etc/passwd", .text = CELL_ETC_PASSWD});
        add(b, (struct plan_step){.kind = STEP_FILE, .path = "/etc/group", .text = CELL_ETC_GROUP});
    }
    for (size_t i = 0; i < spec->mounts_count; i++) {
        if (spec->mounts[i].volume == 0) {
            add_attach(b, spec->mounts[i].target, trees->mounts[i],
                       facts->mount_is_file[i] ? STEP_TARGET_FILE : 0);
        }
    }
    if (spec->secret_files != 0) {
        add_parents(b, CELL_SECRETS_FOLDER "/");
        add(b, (struct plan_step){.kind = STEP_SECRETS,
                                  /* secret_links.h needs access times. */
                                  .flags = spec->secrets_watched != 0 ? STEP_ALLOW_WRITE : 0,
                                  .path = CELL_SECRETS_FOLDER,
                                  .text = tmpfs_options(
                                      b, CELL_SECRETS_BYTES, cell_tmpfs_inodes(CELL_SECRETS_BYTES),
                                      cell_has_users(spec) ? SHARED_SECRETS_MODE : SECRETS_MODE)});
    }
    add_dev(b, spec, trees);
    if (!writable && workdir_find(spec) != nullptr) {
        add_attach(b, "/tmp", trees->tmp, 0);
    } else if (!writable) {
        add(b, (struct plan_step){.kind = STEP_DIR, .path = "/tmp"});
        add(b, (struct plan_step){
                   .kind = STEP_TMPFS,
                   .path = "/tmp",
                   .text = tmpfs_options(b, spec->tmp_bytes, cell_tmp_inodes(spec), TMP_MODE)});
    }
    add(b, (struct plan_step){.kind = STEP_DIR, .path = "/proc"});
    add(b, (struct plan_step){.kind = STEP_DIR, .path = "/sys"});
    /* A link in the image must not move a volume: skep-checkpoint reads /tmp and /dev/shm as root,
     * which is safe only while no other cell can change a path there. */
    for (size_t i = 0; i < spec->mounts_count; i++) {
        if (spec->mounts[i].volume != 0) {
            add_attach(b, spec->mounts[i].target, trees->mounts[i], STEP_NO_LINKS);
        }
    }
    add(b, (struct plan_step){.kind = STEP_SYS, .path = "/sys"});
    add(b, (struct plan_step){.kind = STEP_HOSTS, .path = "/etc/hosts", .spec = spec});
    add(b, (struct plan_step){.kind = STEP_PROC, .path = "/proc", .spec = spec});
    add(b, writable ? (struct plan_step){.kind = STEP_READONLY, .path = "/dev"}
                    : (struct plan_step){.kind = STEP_ROOT_READONLY});
}

static void add_rlimit(struct builder *b, int resource, const char *name, uint64_t value)
{
    add(b, (struct plan_step){
               .kind = STEP_RLIMIT, .path = name, .resource = resource, .value = value});
}

static bool needs(const struct cell_spec *spec, wall_set walls)
{
    return (spec->walls_not_needed & walls) == 0;
}

static void add_limits(struct builder *b, const struct cell_spec *spec)
{
    bool has_cgroup = spec->cgroup[0] != '\0';
    /* Not 0, which still feeds a core_pattern that is a pipe to a program of the machine; 1 byte is
     * too small for a file and is taken for "never" there (core(5), fs/coredump.c). */
    add_rlimit(b, RLIMIT_CORE, "core", 1);
    /* skep-restore may need high descriptors. It sets the saved soft limit when it is done. */
    add(b, (struct plan_step){.kind = STEP_RLIMIT,
                              .path = "nofile",
                              .resource = RLIMIT_NOFILE,
                              .value = cell_files_hard(spec),
                              .soft = spec->restore != 0 ? 0 : cell_files_soft(spec)});
    add_rlimit(b, RLIMIT_MEMLOCK, "memlock", 8 << 20);
    add_rlimit(b, RLIMIT_MSGQUEUE, "msgqueue", 64 << 10);
    add_rlimit(b, RLIMIT_RTPRIO, "rtprio", 0);
    add_rlimit(b, RLIMIT_NICE, "nice", 0);
    /* The same layout of memory, whatever the agent was started with: an unlimited stack would turn
     * most of its randomisation off (mmap_base of arch/x86/mm/mmap.c). */
    add_rlimit(b, RLIMIT_STACK, "stack", STACK_BYTES);
    add_rlimit(b, RLIMIT_SIGPENDING, "sigpending", SIGNALS_MAX);
    /* With a cgroup its limit comes first, because it counts and reports what it refused. */
    bool counted = has_cgroup && needs(spec, WALL_BIT(CGROUP_PIDS));
    add_rlimit(b, RLIMIT_NPROC, "nproc", (uint64_t)spec->pids_max + (counted ? NPROC_SLACK : 0));
    if (!has_cgroup || !needs(spec, WALL_BIT(CGROUP_MEMORY))) {
        /* This counts mappings that are never touched: stacks, arenas and mapped weights. */
        const uint64_t untouched = spec->memory_default != 0 ? UINT64_C(4) << 30 : 0;
        add_rlimit(b, RLIMIT_DATA, "data", spec->memory_bytes + untouched);
        /* Memory files are no process's data. Elsewhere the group counts them, and runtimes reserve
         * room in one far beyond what they use (.NET, Java's ZGC). */
        add_rlimit(b, RLIMIT_FSIZE, "fsize", cell_file_bytes(spec));
    }
}

/* A list of texts as execve(2) takes it. */
static char **words(struct builder *b, char *const *list, size_t count)
{
    struct plan *p = &b->plan;
    size_t size = (count + 1) * sizeof *list;
    for (size_t i = 0; i < count; i++) {
        size += strlen(list[i]) + 1;
    }
    size = (size + sizeof *list - 1) / sizeof *list * sizeof *list;
    if (size > PLAN_WORDS_BYTES_MAX - p->words_size) {
        if (status_is_ok(b->status)) {
            b->status = status_fail(b->msg, STATUS_LIMIT, "arguments and environment are too long");
        }
        return nullptr;
    }
    char **out = (char **)(void *)(p->words + p->words_size);
    char *at = (char *)(out + count + 1);
    for (size_t i = 0; i < count; i++) {
        size_t bytes = strlen(list[i]) + 1;
        out[i] = memcpy(at, list[i], bytes);
        at += bytes;
    }
    out[count] = nullptr;
    p->words_size += size;
    return out;
}

/* setcap gives up unless it can raise CAP_SETFCAP. The filter refuses all that it would allow. */
static uint32_t root_capabilities(const struct cell_spec *spec)
{
    return ROOT_CAPABILITIES | (spec->build_step != 0 ? 1U << CAP_SETFCAP : 0);
}

static void add_ahead(struct builder *b, const struct cell_spec *spec,
                      const struct plan_facts *facts, struct trees *trees)
{
    if (needs(spec, WALL_BIT(CGROUP_NAMESPACE))) {
        add(b, (struct plan_step){.kind = STEP_UNSHARE_CGROUP});
    }
    add(b, (struct plan_step){.kind = STEP_PRIVATE_MOUNTS});
    if (!facts->has_netns) { /* while the machine's /proc is there */
        add(b, (struct plan_step){.kind = STEP_LOOPBACK});
    }
    add_sources(b, spec, facts, trees);
    const bool has_users = cell_has_users(spec);
    const struct plan_step identity = {.kind = STEP_IDENTITY,
                                       .value = has_users ? 0 : CELL_INSIDE_UID};
    const struct plan_step keyring = {.kind = STEP_KEYRING};
    /* A user may own 200 keys, which would limit the cells of a namespace. Root may own more. */
    add(b, spec->namespace_user != 0 ? keyring : identity);
    add(b, spec->namespace_user != 0 ? identity : keyring);
    add(b, (struct plan_step){.kind = STEP_OPEN_PROC, .path = "/proc", .spec = spec});
    add_root(b, spec, facts, trees);
    add(b, (struct plan_step){.kind = STEP_STDIO, .path = "/dev/null"});
    add(b, (struct plan_step){.kind = STEP_SECUREBITS,
                              .value = has_users ? USERS_SECUREBITS : ONE_USER_SECUREBITS});
    add(b, (struct plan_step){.kind = STEP_BOUNDING,
                              .value = has_users ? root_capabilities(spec) : 0});
    if (needs(spec, WALL_BIT(LANDLOCK))) {
        add(b, (struct plan_step){.kind = STEP_LANDLOCK_RULES});
        if (spec->writable_root != 0) {
            add(b, (struct plan_step){.kind = STEP_LANDLOCK_WRITE, .path = "/"});
            add(b, (struct plan_step){.kind = STEP_LANDLOCK_EXEC, .path = "/"});
        }
        for (size_t i = 0; i < spec->mounts_count; i++) {
            if ((spec->mounts[i].volume & CELL_VOLUME_WRITE) != 0) {
                add(b, (struct plan_step){.kind = STEP_LANDLOCK_WRITE,
                                          .path = spec->mounts[i].target});
            }
        }
    }
    b->plan.ahead = b->plan.count;
}

static void add_credentials(struct builder *b, const struct cell_spec *spec)
{
    if (cell_has_users(spec)) {
        b->plan.user = (struct plan_user){
            .uid = spec->user, .gid = spec->group, .groups_count = spec->groups_count};
        memcpy(b->plan.user.groups, spec->groups, sizeof spec->groups);
        add(b, (struct plan_step){.kind = STEP_USER});
    }
    const bool is_root = cell_has_users(spec) && spec->user == 0;
    add(b, (struct plan_step){.kind = STEP_CAPABILITIES,
                              .flags = spec->restore != 0 ? (uint32_t)STEP_RESTORED : 0,
                              .value = is_root ? root_capabilities(spec) : 0});
}

static bool has_directories(const struct cell_spec *spec)
{
    uint32_t all = 0;
    for (size_t i = 0; i < spec->mounts_count; i++) {
        all |= spec->mounts[i].volume;
    }
    return (all & CELL_VOLUME_DIRECTORY) != 0;
}

static uint32_t cpu_seen_millis(const struct cell_spec *spec)
{
    return spec->cpu_seen_millis != 0 ? spec->cpu_seen_millis : spec->cpu_millis;
}

/* After SNAPSHOT, which sets the clocks through /proc. */
static void add_proc_finish(struct builder *b, const struct cell_spec *spec)
{
    const bool gpu = spec->gpu != 0 || spec->gpu_simulated != 0;
    add(b, (struct plan_step){.kind = STEP_PROC_FINISH,
                              .path = "/proc",
                              .flags = gpu ? STEP_GPU : 0,
                              .cpu_millis = cpu_seen_millis(spec)});
    if (gpu && needs(spec, WALL_BIT(LANDLOCK))) {
        add(b, (struct plan_step){.kind = STEP_LANDLOCK_WRITE, .path = "/proc"});
    }
}

static void add_workstation(struct builder *b, const struct cell_spec *spec)
{
    const struct cell_mount *app = workdir_find(spec);
    if (app != nullptr && needs(spec, WALL_BIT(LANDLOCK))) {
        add(b, (struct plan_step){.kind = STEP_LANDLOCK_WRITE, .path = text(b, "%s", app->target)});
        add(b, (struct plan_step){.kind = STEP_LANDLOCK_WRITE, .path = "/tmp"});
    }
    add(b, (struct plan_step){.kind = STEP_WORKSTATION});
}

/* These are all writable mounts but the operator's directories. */
static void add_own_mounts(struct builder *b, const struct cell_spec *spec)
{
    add(b, (struct plan_step){.kind = STEP_OWN_MOUNT,
                              .path = spec->writable_root != 0 ? "/" : "/tmp"});
    add(b, (struct plan_step){.kind = STEP_OWN_MOUNT, .path = "/dev/shm"});
    for (const struct cell_mount *m = spec->mounts; m < spec->mounts + spec->mounts_count; m++) {
        if (m->volume != 0 ? (m->volume & CELL_VOLUME_DIRECTORY) == 0 : m == workdir_find(spec)) {
            add(b, (struct plan_step){.kind = STEP_OWN_MOUNT, .path = text(b, "%s", m->target)});
        }
    }
}

static void add_program(struct builder *b, const struct cell_spec *spec)
{
    if (spec->writable_root != 0) {
        add_parents(b, text(b, "%s/", spec->workdir[0] != '\0' ? spec->workdir : "/"));
    } else if (spec->tmp_exec != 0) { /* after RESIZE, which sets noexec again */
        add(b, (struct plan_step){.kind = STEP_TMP_EXEC, .path = "/tmp"});
    }
    if (spec->workstation != 0) {
        add_workstation(b, spec);
    }
    if (spec->terminal != 0) { /* All mounts share the host's kernel.pty.max. */
        add(b, (struct plan_step){
                   .kind = STEP_TERMINALS,
                   .path = "/dev/pts",
                   .text = cell_has_users(spec)
                               ? text(b, "ptmxmode=0666,mode=0620,gid=%d,max=%d", TERMINAL_GROUP,
                                      TERMINALS_MAX)
                               : text(b, "ptmxmode=0600,mode=0600,max=%d", TERMINALS_MAX)});
    }
    add(b, (struct plan_step){
               .kind = STEP_HOSTNAME,
               .text = text(b, "%s", spec->hostname[0] != '\0' ? spec->hostname : "cell")});
    add(b,
        (struct plan_step){.kind = STEP_WORKDIR,
                           .path = text(b, "%s", spec->workdir[0] != '\0' ? spec->workdir : "/")});
    if (spec->restore != 0) {
        add(b, (struct plan_step){.kind = STEP_SNAPSHOT});
    }
    add_proc_finish(b, spec);
    if (volume_directory_is_written(spec)) {
        add_own_mounts(b, spec);
    }
    add_credentials(b, spec);
    add(b, (struct plan_step){.kind = STEP_NO_NEW_PRIVILEGES});
    add(b, (struct plan_step){.kind = STEP_PARENT_DEATH});
    if (needs(spec, WALL_BIT(LANDLOCK))) {
        add(b, (struct plan_step){.kind = STEP_LANDLOCK});
    }
    if (spec->args[0][0] != '/') {
        add(b, (struct plan_step){.kind = STEP_SEARCH, .path = text(b, "%s", spec->args[0])});
    }
    /* After what may still need memory of this process. */
    add_limits(b, spec);
    add(b, (struct plan_step){
               .kind = STEP_FILTER,
               .flags = (spec->gpu != 0 ? (uint32_t)STEP_GPU : 0) |
                        (spec->interfaces != 0 ? (uint32_t)STEP_INTERFACES : 0) |
                        (spec->build_step != 0 ? (uint32_t)STEP_OF_BUILD : 0) |
                        (spec->terminal != 0 ? (uint32_t)STEP_TERMINAL : 0) |
                        (volume_directory_is_written(spec) ? (uint32_t)STEP_NO_SET_ID : 0) |
                        (spec->restore != 0 ? (uint32_t)STEP_RESTORED : 0) |
                        (spec->notes_lookups != 0 ? (uint32_t)STEP_LOOKUPS : 0) |
                        (has_directories(spec) ? (uint32_t)STEP_DIRECTORIES : 0),
               .value = spec->memory_bytes,
               .cpu_millis = cpu_seen_millis(spec)});
    b->plan.args = words(b, spec->args, spec->args_count);
    b->plan.env = words(b, spec->env, spec->env_count);
    add(b, (struct plan_step){.kind = STEP_EXEC, .path = text(b, "%s", spec->args[0])});
}

static bool memory_open(struct plan *p)
{
    void *memory =
        mmap(nullptr, MEMORY_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (memory == MAP_FAILED) {
        return false;
    }
    p->steps = memory;
    p->text = (char *)memory + STEPS_BYTES;
    p->words = p->text + PLAN_TEXT_BYTES_MAX;
    return true;
}

struct status plan_build(const struct cell_spec *spec, const struct plan_facts *facts,
                         struct plan *out, struct errmsg *msg)
{
    CHECK(spec->args_count > 0);
    CHECK(spec->mounts_count <= CELL_MOUNTS_MAX);
    CHECK(spec->devices_count <= CELL_DEVICES_MAX);
    if (facts->entries_count > PLAN_ENTRIES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "the root has more than %d entries",
                           PLAN_ENTRIES_MAX);
    }
    struct builder b = {.status = status_ok(), .msg = msg};
    struct trees *trees = mem_zalloc(1, sizeof *trees);
    if (trees == nullptr || !memory_open(&b.plan)) {
        b.status = status_of(STATUS_NOMEM);
    } else {
        add_ahead(&b, spec, facts, trees);
        add_program(&b, spec);
    }
    mem_free(trees);
    if (!status_is_ok(b.status)) {
        plan_close(&b.plan);
        return b.status;
    }
    CHECK(b.plan.steps[b.plan.count - 1].kind == STEP_EXEC);
    *out = b.plan;
    return status_ok();
}

struct status plan_change(struct plan *p, const struct cell_spec *blank,
                          const struct cell_spec *spec, const size_t *covers, size_t covers_count,
                          struct errmsg *msg)
{
    CHECK(covers_count <= PLAN_COVERS_MAX);
    struct builder b = {.plan = *p, .status = status_ok(), .msg = msg};
    b.plan.count = p->ahead;
    b.plan.words_size = 0; /* Process 1 may still be at work on the first part: texts stay. */
    for (size_t i = 0; i < covers_count; i++) {
        const char *target = text(&b, "%s", spec->mounts[covers[i]].target);
        if (spec->writable_root != 0) {
            add(&b,
                (struct plan_step){.kind = STEP_MOUNT_POINT, .path = target, .tree = (uint32_t)i});
        }
        add(&b, (struct plan_step){.kind = STEP_COVER, .path = target, .tree = (uint32_t)i});
    }
    if (workdir_find(spec) != nullptr && blank->workstation == 0) {
        add(&b,
            (struct plan_step){.kind = STEP_COVER, .path = "/tmp", .tree = (uint32_t)covers_count});
    } else if (spec->writable_root == 0 && spec->tmp_bytes != blank->tmp_bytes) {
        add(&b, (struct plan_step){
                    .kind = STEP_RESIZE,
                    .path = "/tmp",
                    .text = tmpfs_options(&b, spec->tmp_bytes, cell_tmp_inodes(spec), TMP_MODE)});
    }
    if (cell_shm_bytes(spec) != cell_shm_bytes(blank)) {
        add(&b, (struct plan_step){
                    .kind = STEP_RESIZE, .path = "/dev/shm", .text = shm_options(&b, spec)});
    }
    add_program(&b, spec);
    *p = b.plan;
    return b.status;
}

struct bytes plan_memory(const struct plan *p)
{
    return bytes_of(p->steps, MEMORY_BYTES);
}

void plan_close(struct plan *p)
{
    if (p->steps != nullptr) {
        (void)munmap(p->steps, MEMORY_BYTES);
    }
    *p = (struct plan){};
}
