/* Decides, without doing anything, how a cell is built: turns its specification and a few facts
 * about the machine into a list of steps, which walls.h executes in order and checks one by one.
 *
 * The order carries the safety: sources are opened while the process still has the caller's file
 * rights, then it becomes the cell's user, then the old root is let go, then the new one is built
 * from what was opened, and only then do capabilities and system calls fall away.
 *
 * A plan has two parts. The steps that do not depend on the program come first, then process 1
 * waits. A blank cell waits there until its function is known, and then gets another second part.
 * The plan lies in memory that skep-cell and process 1 share, at the same place in both; they take
 * turns.
 *
 * Thread: any; no shared state, no I/O. */
#ifndef AGENT_CELL_PLAN_H
#define AGENT_CELL_PLAN_H

#include "agent/cell/common/cell.h"
#include "agent/cell/volume_tree.h"
#include "agent/cell/workdir.h"
#include "common/function/manifest_limits.h"

enum {
    PLAN_STEPS_MAX = 8192,
    PLAN_ENTRIES_MAX = 2048,
    PLAN_DEVICES_MAX = 8 + CELL_DEVICES_MAX,
    PLAN_TREES_MAX = PLAN_ENTRIES_MAX + CELL_MOUNTS_MAX + PLAN_DEVICES_MAX,
    PLAN_TEXT_BYTES_MAX = 256 << 10,
    PLAN_WORDS_BYTES_MAX = CELL_SPEC_BYTES_MAX + (CELL_ARGS_MAX + CELL_ENV_MAX + 2) * 8 +
                           MANIFEST_SECRETS_MAX * (SECRET_VARIABLE_BYTES_MAX + 256),
    PLAN_COVERS_MAX = 2,
};

/* One row a kind: name (also the text in messages). */
#define STEP_KINDS(X)                                                                              \
    X(UNSHARE_CGROUP, "cgroup namespace")                                                          \
    X(PRIVATE_MOUNTS, "private mounts")                                                            \
    X(OPEN_TREE, "open_tree")                                                                      \
    X(OPEN_STACK, "mount the overlay of")                                                          \
    X(OPEN_COVERED, "open_tree")                                                                   \
    X(OPEN_WORKDIR, "prepare the writable")                                                        \
    X(IDENTITY, "become the cell's user")                                                          \
    X(KEYRING, "session keyring")                                                                  \
    X(NEW_ROOT, "new root")                                                                        \
    X(WRITABLE_ROOT, "writable root")                                                              \
    X(PIVOT, "pivot_root")                                                                         \
    X(DIR, "mkdir")                                                                                \
    X(LINK, "symlink")                                                                             \
    X(FILE, "write file")                                                                          \
    X(ATTACH, "mount")                                                                             \
    X(TMPFS, "mount tmpfs")                                                                        \
    X(SECRETS, "mount tmpfs")                                                                      \
    X(OPEN_PROC, "mount proc")                                                                     \
    X(SYS, "mount")                                                                                \
    X(HOSTS, "complete")                                                                           \
    X(PROC_FINISH, "read-only")                                                                    \
    X(PROC, "mount proc")                                                                          \
    X(DROP_OLD_ROOT, "detach old root")                                                            \
    X(ROOT_READONLY, "read-only root")                                                             \
    X(READONLY, "read-only mount")                                                                 \
    X(LOOPBACK, "loopback up")                                                                     \
    X(STDIO, "standard descriptors")                                                               \
    X(SECUREBITS, "securebits")                                                                    \
    X(BOUNDING, "bounding set")                                                                    \
    X(LANDLOCK_RULES, "landlock")                                                                  \
    X(LANDLOCK_WRITE, "allow writes in")                                                           \
    X(LANDLOCK_EXEC, "allow programs in")                                                          \
    X(MOUNT_POINT, "create the mount point")                                                       \
    X(COVER, "mount")                                                                              \
    X(RESIZE, "resize tmpfs")                                                                      \
    X(TMP_EXEC, "allow programs in")                                                               \
    X(TERMINALS, "mount devpts")                                                                   \
    X(WORKSTATION, "the runner's descriptors")                                                     \
    X(OWN_MOUNT, "allow set-ID bits in")                                                           \
    X(HOSTNAME, "hostname")                                                                        \
    X(WORKDIR, "working directory")                                                                \
    X(SNAPSHOT, "snapshot")                                                                        \
    X(RLIMIT, "resource limit")                                                                    \
    X(USER, "become the image's user")                                                             \
    X(CAPABILITIES, "capabilities")                                                                \
    X(NO_NEW_PRIVILEGES, "no_new_privs")                                                           \
    X(PARENT_DEATH, "parent death signal")                                                         \
    X(LANDLOCK, "landlock")                                                                        \
    X(SEARCH, "search")                                                                            \
    X(FILTER, "seccomp filter")                                                                    \
    X(EXEC, "exec")

enum step_kind {
#define STEP_ENUM_ROW(name, text) STEP_##name,
    STEP_KINDS(STEP_ENUM_ROW)
#undef STEP_ENUM_ROW
        STEP_KINDS_COUNT_,
};

/* A step of the plan. The meaning of the fields depends on the kind; unused ones are zero. Texts
 * are borrowed from the specification, the facts or the plan. */
struct plan_step {
    enum step_kind kind;
    /* what is made or mounted, inside the cell; of OPEN_TREE: the source outside */
    const char *path;
    /* link target, file content, tmpfs options, host name; OPEN_COVERED: the layer above */
    const char *text;
    uint32_t tree;  /* OPEN_TREE fills this slot, ATTACH empties it; COVER: of what was given */
    uint32_t flags; /* enum step_flags */
    int resource;   /* RLIMIT; OPEN_TREE, WRITABLE_ROOT: an inherited mount, or 0 */
    /* RLIMIT: the hard limit; FILTER: the cell's memory; IDENTITY: the ID; SECUREBITS: the bits;
     * BOUNDING, CAPABILITIES: the capabilities that stay */
    uint64_t value;
    uint32_t cpu_millis;          /* FILTER, PROC_FINISH: the cell's quota */
    uint32_t soft;                /* RLIMIT: the soft limit; 0: the same as the hard limit */
    const struct cell_spec *spec; /* OPEN_STACK, where `value` is the index of the mount */
};

enum step_flags {
    STEP_OPTIONAL = 1,     /* OPEN_TREE: a missing source is no error; its ATTACH is skipped then */
    STEP_ALLOW_EXEC = 2,   /* the mount may hold programs */
    STEP_ALLOW_DEVICE = 4, /* the mount is a device node */
    STEP_TARGET_FILE = 8,  /* ATTACH: the mount point is a file, not a folder */
    STEP_GPU = 16,         /* FILTER, PROC_FINISH: for a cell with GPUs */
    STEP_RESTORED = 32,    /* FILTER: for a restored process */
    STEP_DIRECTORIES = 64, /* FILTER: the cell mounts an operator's directory */
    STEP_ALLOW_WRITE = 128, /* OPEN_TREE, SECRETS: the mount stays writable */
    STEP_INTERFACES = 256,  /* FILTER: as in cell_spec */
    STEP_NO_LINKS = 512,    /* OPEN_TREE, ATTACH: the path must not contain a symbolic link */
    STEP_NO_SET_ID = 1024,  /* FILTER: with volume_set_id_filter */
    STEP_TERMINAL = 2048,   /* FILTER: as in cell_spec */
    STEP_OF_BUILD = 4096,   /* FILTER: the cell runs build steps */
    STEP_LOOKUPS = 8192,    /* FILTER: with lookups_filter */
};

/* One name in the cell's root, as the scan of the image (or of the machine) found it. */
enum entry_kind { ENTRY_DIR, ENTRY_FILE, ENTRY_LINK, ENTRY_MADE_DIR };
struct root_entry {
    enum entry_kind kind;
    bool optional;
    char *path;   /* inside the cell */
    char *source; /* outside; of a link: what it points to; NULL for MADE_DIR */
    char *layer;  /* of a DIR: a directory outside that lies above the source, or NULL */
    bool extra;   /* of the machine's /etc: programs start without it */
};

/* Facts about the machine that the plan depends on. */
struct plan_facts {
    const struct root_entry *entries; /* parents first */
    size_t entries_count;
    /* One flag a mount of the specification: its source is not a folder. */
    bool mount_is_file[CELL_MOUNTS_MAX];
    /* Process 1 inherits these. Where there are none, it opens the volumes itself. */
    struct volume_trees volumes;
    struct workdir_trees workdir; /* the same for a workstation's /app and /tmp */
    int root_fd;                  /* Process 1 inherits this writable root, if the cell has one. */
    bool has_netns; /* skep-cell is in the cell's network namespace, and its loopback is up */
};

/* The identity of the program in a cell with several users. */
struct plan_user {
    uint32_t uid, gid;
    uint32_t groups[CELL_GROUPS_MAX];
    size_t groups_count;
};

struct plan {
    struct plan_step *steps;
    size_t count;
    size_t ahead; /* so many steps are the first part */
    size_t trees_count;
    char *text; /* memory that the steps borrow and nobody else owns */
    size_t text_size;
    char *words; /* memory that args and env are made of */
    size_t words_size;
    char **args; /* of the program, ended by NULL, and so is env */
    char **env;
    struct plan_user user;
};

/* Builds the plan. LIMIT when a maximum above is reached; NOMEM. *out is written only on success.
 * The first part borrows from spec and facts until plan_close, the second nothing. */
struct status plan_build(const struct cell_spec *spec, const struct plan_facts *facts,
                         struct plan *out, struct errmsg *msg);
/* Puts another second part in the place of that of a plan that was built for the specification
 * `blank`: for a cell whose root and walls are the same. The sources of covers[i] (indexes of
 * spec->mounts) are laid over what is mounted there, and then a workstation's /tmp. LIMIT;
 * the plan is of no use then. */
struct status plan_change(struct plan *p, const struct cell_spec *blank,
                          const struct cell_spec *spec, const size_t *covers, size_t covers_count,
                          struct errmsg *msg);
/* Returns all memory of the plan, which is a mapping of its own. */
struct bytes plan_memory(const struct plan *p);
/* Frees the plan. Safe on zeroed memory and twice. */
void plan_close(struct plan *p);

/* "pivot_root". */
const char *step_name(enum step_kind kind);

#endif
