/* The contract between skep-agent and skep-cell: the specification the agent writes, the socket
 * they talk on, and the exit report.
 *
 * The agent starts `skep-cell FD LABEL` (cell_client.h; never fork in the agent) in a new session.
 * FD is an inherited SOCK_SEQPACKET descriptor, the agent's connection; LABEL is for people who
 * look at processes. The first packet there says what to do:
 *
 *     CELL_BEGIN  and the path of the instance's folder, with the folder's descriptor: runs the
 *                 cell of that folder. A cell whose process 1 restores a snapshot (`restore` in the
 *                 specification) gets two descriptors more, which become 4 and 5 of process 1. The
 *                 last descriptor is a memory file with the specification, which stays off the disk
 *                 since it has the function's environment and its log's key.
 *     CELL_BLANK  and a specification: makes a blank cell, all that does not depend on the
 *                 function, and waits for CELL_BEGIN. When the connection ends before, so does the
 *                 cell, and nothing is left of it.
 *
 * The specification of a blank cell is that of the cells it can become, but for what a start may
 * change: everything about the program, the limits, and the sources of mounts, which are laid over
 * those of the blank one (same targets; folders over folders).
 *
 * The folder has mode 0700:
 *
 *     cell.pid   written by skep-cell: "PID STARTTIME", its own; the start time is field 22 of
 *                /proc/PID/stat, so that a reused pid is not mistaken
 *     cell.sock  SOCK_SEQPACKET listener of skep-cell; one agent at a time is served, a new
 *                connection replaces the old one
 *     log        the bounded log ring (logring.h), written by skep-cell from the cell's stdout and
 *                stderr; sealed where the specification has a seal
 *     log.spans  the agent's: which attempt printed which part of the log
 *     lease      the agent's, if the cell writes to a directory: a uint64_t, the time of
 *                CLOCK_MONOTONIC in microseconds from which the cell is paused; 0: never
 *     exit.json  written once, atomically, when the cell has ended: what ended it and which limit,
 *                if one
 *
 * On each connection skep-cell sends one CELL_HELLO packet (one byte) whose ancillary data holds a
 * duplicate of the agent's end of the runner channel (the other end is the runner's fd 3).
 * skep-cell keeps its own duplicate, so the runner sees no end of file when the agent dies, and a
 * restarted agent goes on with the same channel. The runner channel is SOCK_SEQPACKET: see
 * common/runner/runner_protocol.h. On FD it comes before CELL_BEGIN has been handled.
 *
 * Packets agent -> cell: one byte. CELL_STOP: SIGTERM to the runner, SIGKILL after stop_ms.
 * CELL_KILL: SIGKILL now. SIGTERM to skep-cell itself means CELL_STOP.
 *
 * CELL_SECRETS comes with a memory file (secret_set.h). Where the specification says
 * secrets_follow it is the next packet after CELL_BEGIN; any later one is answered by
 * CELL_EVENT_SECRETS. With secrets_watched the first one also brings the watch_fd of
 * cell_secrets_begin (agent/cell/cell_secrets.h).
 *
 * CELL_MASK asks for the values that the log hides. The answer is CELL_MASK with a memory file
 * (secret_mask_memory). An older skep-cell closes the connection instead.
 *
 * CELL_LOG is answered by CELL_LOG with the pipe of the cell's output and a memory file
 * (loggauge.h). An older skep-cell closes the connection instead.
 *
 * Packets cell -> agent: struct cell_event, fixed size. CELL_EVENT_STARTED {pid, startup_us}, sent
 * on every connection once process 1 runs; CELL_EVENT_EXITED {see exit.json's fields}, sent after
 * exit.json is in place.
 *
 * The cell's process ends when its pid namespace is empty; it removes its cgroup first, and
 * leaves FOLDER to the agent. Exit code 0: the cell ran, whatever ended it; 1: a wall could not be
 * built (CELL_END_SETUP); 2: wrong usage.
 *
 * When skep-cell itself is killed the whole cell dies with it; then there is no exit.json and the
 * cgroup stays: cgroup_remove (cgroup.h) is for that sweep. */
#ifndef AGENT_CELL_COMMON_CELL_H
#define AGENT_CELL_COMMON_CELL_H

#include "agent/cell/common/logring.h"
#include "common/buffer.h"
#include "common/ids.h"
#include "common/status.h"
#include "common/wall.h"

#include <stdint.h>

enum {
    CELL_INSIDE_UID = 1000, /* the program's user and group, as it sees itself */
    CELL_ARGS_MAX = 64,
    CELL_ENV_MAX = 320,
    CELL_STRING_BYTES_MAX = 4096,
    CELL_VARIABLE_BYTES_MAX = 4608, /* an image's longest, and the directories that Skep adds */
    CELL_ETC_BYTES_MAX = 1024,
    CELL_PLATFORM_BYTES_MAX = 16,
    CELL_MOUNTS_MAX = 256,
    CELL_LAYERS_MAX = 64,
    CELL_ROOT_LAYERS_MAX = 127,
    CELL_STEP_MOUNTS_MAX = 1024,
    CELL_DEVICES_MAX = 96,
    CELL_DRIVER_LINKS_MAX = 768,
    CELL_GROUPS_MAX = 64,
    CELL_IDS = 65536,       /* users and groups of a cell that has more than one */
    CELL_UPPER_FD = 900,    /* the supervisor's descriptor of a writable root's upper directory */
    CELL_MERGED_FD = 910,   /* likewise of that root's overlay, without the mounts in it */
    CELL_WORKDIR_FD = 911,  /* likewise of a workstation's /app */
    CELL_FILES_SOFT = 1024, /* open files; select(2) takes no higher descriptor */
    CELL_FILES_MAX = 65536,
    CELL_SPEC_BYTES_MAX = 256 << 10,
    CELL_LOG_BYTES_DEFAULT = 1 << 20,
    CELL_MEMORY_BYTES_MIN = 4 << 20,
    CELL_CPU_MILLIS_MIN = 10, /* the kernel takes no quota below 1 ms */
    CELL_IO_BPS_MIN = 64 << 10,
    CELL_SHM_BYTES_MIN = 64 << 20,
    CELL_SECRETS_BYTES = 4 << 20, /* of their folder, with old versions that are still open */
};

/* Files of a cell without an image; the cell's own name comes as one more host. */
#define CELL_ETC_PASSWD "cell:x:1000:1000:cell:/tmp:/bin/sh\n"
#define CELL_ETC_GROUP "cell:x:1000:\n"
#define CELL_ETC_HOSTS "127.0.0.1 localhost\n::1 localhost\n"

#define CELL_SECRETS_FOLDER "/run/secrets"

/* A GPU driver's files are mounted below the first directory. The others have links to them. */
#define CELL_DRIVER_FILES "/run/skep-gpu/files"
#define CELL_DRIVER_LIBRARIES "/run/skep-gpu/lib"
#define CELL_DRIVER_PROGRAMS "/run/skep-gpu/bin"

/* `skep-cell check-directory PATH` writes a struct cell_directory to stdout and exits with 0 if the
 * directory answers, else with an errno. If the variable is set, the directory's SHARED_MARKER must
 * have its value: ENOMSG without that file, EBADMSG with another value. */
#define CELL_CHECK_DIRECTORY "check-directory"
#define CELL_MARKER_VARIABLE "SKEP_MARKER"
/* "BYTES DISK_FREE_BYTES" of struct shared_disk_order. With it, the check keeps that filesystem. */
#define CELL_BOUND_VARIABLE "SKEP_BOUND"
/* `skep-cell measure-volumes ROOT` writes a struct cell_volume_sizes to stdout. */
#define CELL_MEASURE_VOLUMES "measure-volumes"
/* Begins the message of CELL_END_SETUP if a directory is missing or on another mount. */
#define CELL_DIRECTORY_LOST "the node's directory for "
#define CELL_LEASE_FILE "lease"
constexpr uint64_t CELL_FILE_BYTES_MAX = UINT64_C(1) << 46;

/* The mount that a directory is on. */
struct cell_directory {
    uint64_t mount_id;    /* from the device and inode of the mount's root; 1 to INT64_MAX */
    uint64_t point_bytes; /* the mount point is this prefix of the path; 0: the root filesystem */
    uint64_t device, total_bytes, used_bytes, free_bytes, files, free_files; /* of the filesystem */
    uint64_t bound_bytes; /* 0 unless it is the filesystem of agent/cell/shared_disk.h */
    bool is_local;
    char problem[96]; /* why that filesystem cannot be mounted; then the other fields are 0 */
};

struct cell_volume_sizes {
    uint64_t total_bytes;
    struct cell_largest_volume {
        uint64_t amount;
        char path[192]; /* as in DirectoryReport.largest */
    } by_bytes, by_files;
};

enum cell_volume {
    CELL_VOLUME = 1, /* a directory whose owner's rights the cell has (agent/cell/volume_tree.h) */
    CELL_VOLUME_WRITE = 2,
    CELL_VOLUME_EXEC = 4,
    CELL_VOLUME_DIRECTORY = 8, /* the operator's, on any filesystem */
    /* With these, the source's last parts are a namespace's directory and a shared volume in it.
     * They are created if they are missing. */
    CELL_VOLUME_NAMESPACE = 16,
    CELL_VOLUME_SHARED = 32,
    CELL_VOLUME_EXISTING = 64,      /* a missing shared volume is an error instead */
    CELL_VOLUME_SUBDIRECTORY = 128, /* the last part is a directory in the volume, created too */
    CELL_VOLUME_ALL = 255,
};

/* The kinds of a build step's mounts (agent/cell/step_mounts.h), and what their `source` is. */
enum cell_step_kind {
    CELL_STEP_NONE,
    CELL_STEP_LOWER,     /* a layer of the next IMAGE or COPY, from top to bottom */
    CELL_STEP_IMAGE,     /* a path in those layers */
    CELL_STEP_COPY,      /* the same, but writable */
    CELL_STEP_CACHE,     /* a directory whose last component is created if it is missing */
    CELL_STEP_SECRET,    /* a secret's name; the target may be a variable's name */
    CELL_STEP_DIRECTORY, /* none */
    CELL_STEP_FILE,      /* the file with its first content, or none */
    CELL_STEP_KINDS,
};

/* A host path bound into the cell, a file or a folder; read-only unless it is a volume. */
struct cell_mount {
    char source[CELL_STRING_BYTES_MAX];
    char target[CELL_STRING_BYTES_MAX]; /* absolute, inside the cell */
    uint32_t volume;                    /* bits of enum cell_volume */
    uint64_t mount_id;                  /* that a directory must be on; 0: any */
    struct cell_step {
        uint16_t kind; /* enum cell_step_kind */
        uint16_t mode, user, group;
    } step; /* only in step_mounts */
};

struct cell_spec {
    char instance[ID_STRING_BYTES];
    char hostname[NAME_BYTES_MAX + 1];
    /* The root: a folder bound read-only, or empty: a skeleton made of read-only binds of the
     * host's /usr (and /lib, /lib64, /bin links), which is the image `host` of the first form. */
    char root[CELL_STRING_BYTES_MAX];
    /* 1: the root is a writable overlay of `root` (agent/cell/writable_root.h), and /tmp is part of
     * it. root_disk applies only then. */
    uint32_t writable_root;
    /* The scratch disk's directory, which holds the upper directory. /scratch is then part of the
     * root. Empty: the upper directory is in memory, and has tmp_bytes. */
    char root_disk[CELL_STRING_BYTES_MAX];
    struct cell_mount *root_layers; /* above `root`, from top to bottom; each target is "/" */
    size_t root_layers_count;
    /* 1: the writable root is a build step's, so its upper directory gets nothing from Skep. */
    uint32_t build_step;
    struct cell_mount *step_mounts; /* parents first */
    size_t step_mounts_count;
    /* If the count is not 0, a native cell has CELL_IDS users and groups. Its supervisor takes one
     * of these consecutive ranges of host IDs (id_range.h), and ignores `uid`. */
    uint32_t id_ranges_first, id_ranges_count;
    /* The identity of process 1, with a writable root or ID ranges. Each ID is below CELL_IDS. */
    uint32_t user, group;
    uint32_t groups[CELL_GROUPS_MAX];
    size_t groups_count;
    /* Names of the machine's /etc that it has besides the usual ones, each followed by a comma. Of
     * no meaning with a root of its own. */
    char etc[CELL_ETC_BYTES_MAX];
    struct cell_mount *mounts; /* code at /app, runners at /opt/skep */
    size_t mounts_count;
    /* Directories that lie below the mount with the same target, from top to bottom
     * (agent/cell/layer_stack.h). */
    struct cell_mount *layers;
    size_t layers_count;
    /* Character devices: source is the node outside, target its path in the cell, below /dev. The
     * cell reaches them with the rights that the node gives to everybody. */
    struct cell_mount *devices;
    size_t devices_count;
    /* Symbolic links to the driver's files: target is the link's path, and source where it points
     * (agent/cell/driver_layer.h). */
    struct cell_mount *driver_links;
    size_t driver_links_count;
    /* If it is not 0, an image's libcuda of a later branch replaces the driver's. */
    uint32_t driver_branch;
    uint32_t gpu; /* 1: the devices are GPUs, and their system calls (gpu_ioctls.h) are needed */
    uint32_t gpu_simulated; /* 1: it has GPUs without devices (agent/cell/system_files.h) */
    /* 1: process 1 becomes the process of a snapshot; it has two descriptors more (struct
     * cell_restore) and the filter for restored cells. */
    uint32_t restore;
    uint32_t park;            /* 1: a snapshot will be made of the instance */
    uint32_t notes_lookups;   /* 1: for that snapshot (agent/cell/sentry/lookups.h) */
    uint32_t interfaces;      /* 1: the cell may open NETLINK_ROUTE sockets */
    uint32_t terminal;        /* 1: the cell has pseudo-terminals of its own */
    uint32_t tmp_exec;        /* 1: /tmp may hold programs and libraries */
    uint32_t workstation;     /* 1: /app is writable, and a lack of memory ends one process */
    uint32_t secret_files;    /* 1: the cell has CELL_SECRETS_FOLDER */
    uint32_t secrets_follow;  /* 1: process 1 begins with the values of the next packet */
    uint32_t secrets_watched; /* 1: the secrets have no values, and the agent learns of their use */
    /* argv of process 1; args[0]: a path inside the cell, or a name on PATH */
    char **args;
    size_t args_count;
    char **env; /* KEY=VALUE; nothing else is inherited */
    size_t env_count;
    char workdir[CELL_STRING_BYTES_MAX];
    uint64_t node_memory_bytes;    /* the limit of the parent cgroup; 0: none */
    uint64_t memory_request_bytes; /* 0: all of memory_bytes is reserved */
    uint32_t memory_default;       /* 1: the function has not chosen that request and limit */
    uint64_t memory_bytes;         /* cgroup limit, swap included; required */
    uint32_t cpu_millis;           /* cgroup quota; required */
    uint32_t cpu_seen_millis;      /* the CPUs that the program sees; 0: cpu_millis */
    uint32_t cpu_later;            /* 1: the agent sets the quota once the program is ready */
    uint32_t pids_max;             /* required */
    uint64_t tmp_bytes;            /* size of the writable tmpfs (/tmp), required */
    uint64_t tmp_inodes;           /* 0: the default of cell_tmp_inodes */
    uint64_t shm_bytes;            /* 0: the default of cell_shm_bytes */
    uint64_t file_bytes_max;       /* of a file in its volumes; 0: it has no writable volume */
    uint32_t files_max;            /* RLIMIT_NOFILE, 0: CELL_FILES_SOFT and CELL_FILES_MAX */
    uint64_t log_bytes;            /* of the ring, 0: CELL_LOG_BYTES_DEFAULT */
    /* What its log is sealed with (logring_seal_format); empty: the log is plain. */
    char log_seal[LOGRING_SEAL_TEXT_BYTES];
    /* What the journal's copy of the log names (log_journal.h); empty: there is no copy. */
    char journal_function[NAME_BYTES_MAX + 1];
    char journal_revision[NAME_BYTES_MAX + 1];
    uint32_t stop_ms; /* SIGTERM to SIGKILL, 0: 5000 */
    /* Path below each controller's mount (v1) or the v2 mount, e.g. skep/NODE/ID/INSTANCE; empty:
     * cgroups are declared not available on this machine by the agent's configuration, and only
     * resource limits of single processes hold. */
    char cgroup[CELL_STRING_BYTES_MAX];
    /* The file of a network namespace made ahead, whose owner has brought its loopback up; empty: a
     * new one, with loopback only. skep-cell and its cell live there, and the cell has no power
     * over it. A blank cell may become one whose file names the namespace that it was made with. */
    char netns[CELL_STRING_BYTES_MAX];
    /* Outside uid and gid the cell's user maps to; 0: the caller's when unprivileged, 65534
     * otherwise. */
    uint32_t uid;
    /* Not encoded: the supervisor finds it (agent/cell/namespace_user.h). If it is not 0, it is the
     * host's ID for the user and the group of process 1. */
    uint32_t namespace_user;
    /* Walls that are not to be built on this machine; every other one must stand. */
    wall_set walls_not_needed;
    uint64_t io_bps; /* bytes a second from and to each disk, 0: no limit */
    /* Of skep-gvisor, which refuses an empty one: runsc's path and the platform it is to use. */
    char runsc[CELL_STRING_BYTES_MAX];
    char platform[CELL_PLATFORM_BYTES_MAX];
};

/* Whether the instance has real users, instead of CELL_INSIDE_UID alone. */
static inline bool cell_has_users(const struct cell_spec *spec)
{
    return spec->writable_root != 0 || spec->id_ranges_count != 0;
}

/* The size of /dev/shm, which is memory of the cell: half of what it has, and never less than 64
 * MiB or tmp_bytes, whichever is smaller. */
static inline uint64_t cell_shm_bytes(const struct cell_spec *spec)
{
    if (spec->shm_bytes != 0) {
        return spec->shm_bytes;
    }
    uint64_t least = spec->tmp_bytes < CELL_SHM_BYTES_MIN ? spec->tmp_bytes : CELL_SHM_BYTES_MIN;
    return spec->memory_bytes / 2 > least ? spec->memory_bytes / 2 : least;
}

/* The number of files in a tmpfs of that size. */
static inline uint64_t cell_tmpfs_inodes(uint64_t bytes)
{
    return bytes / 4096 > 1024 ? bytes / 4096 : 1024;
}

/* The number of files in the tmpfs of tmp_bytes. */
static inline uint64_t cell_tmp_inodes(const struct cell_spec *spec)
{
    return spec->tmp_inodes != 0 ? spec->tmp_inodes : cell_tmpfs_inodes(spec->tmp_bytes);
}

/* RLIMIT_FSIZE, where a cell has that limit. */
static inline uint64_t cell_file_bytes(const struct cell_spec *spec)
{
    return spec->file_bytes_max > spec->tmp_bytes ? spec->file_bytes_max : spec->tmp_bytes;
}

/* Returns the soft limit of open files. */
static inline uint32_t cell_files_soft(const struct cell_spec *spec)
{
    return spec->files_max != 0 ? spec->files_max : CELL_FILES_SOFT;
}

/* Returns the hard limit of open files. */
static inline uint32_t cell_files_hard(const struct cell_spec *spec)
{
    return spec->files_max != 0 ? spec->files_max : CELL_FILES_MAX;
}

/* Appends the JSON text to *json. INVALID for a text that is not UTF-8; NOMEM. */
struct status cell_spec_encode(const struct cell_spec *spec, struct buffer *json,
                               struct errmsg *msg);
/* Bounded; INVALID or LIMIT with a message that names the key; unknown keys are refused. Everything
 * inside *out is heap, freed by cell_spec_close; *out is written only on success. */
struct status cell_spec_decode(struct bytes json, struct cell_spec *out, struct errmsg *msg);
/* Frees everything in the specification, and wipes the rest. Safe on zeroed memory and twice. */
void cell_spec_close(struct cell_spec *spec);

enum cell_packet {
    CELL_HELLO = 1,
    CELL_STOP = 2,
    CELL_KILL = 3,
    CELL_BEGIN = 4,
    CELL_BLANK = 5,
    CELL_SECRETS = 6,
    CELL_MASK = 7,
    CELL_LOG = 8,
};
enum { CELL_PACKET_BYTES_MAX = 64 << 10 };
/* SECRETS: detail is 0 when the cell has all values now, else a status; message says why. */
enum cell_event_kind { CELL_EVENT_STARTED = 1, CELL_EVENT_EXITED = 2, CELL_EVENT_SECRETS = 3 };

/* Why the cell ended. */
enum cell_end {
    CELL_END_EXIT,   /* process 1 exited: detail is the exit code */
    CELL_END_SIGNAL, /* detail is the signal */
    CELL_END_OOM,    /* the memory limit killed it; detail as for STOPPED */
    /* a wall could not be built; message names the step; detail is an errno or 0 */
    CELL_END_SETUP,
    CELL_END_STOPPED, /* on request; detail is the exit code, or 128 + signal as shells say it */
    CELL_ENDS_COUNT_,
};

enum { CELL_MESSAGE_BYTES_MAX = 256 };

struct cell_event {
    uint32_t kind;
    uint32_t end;
    int32_t detail;
    uint32_t pid; /* of process 1, outside */
    union {
        uint64_t startup_us;    /* CELL_BEGIN to execve of process 1 */
        uint64_t secrets_index; /* of the set that SECRETS answers */
    };
    uint64_t memory_peak_bytes;
    uint64_t pids_limit_hits; /* forks refused by the pids limit */
    /* "memory limit of 64 MiB reached", "step pivot_root: ..." */
    char message[CELL_MESSAGE_BYTES_MAX];
};

enum { CELL_EXIT_BYTES_MAX = 4096 };

/* "exit", "signal", "oom", "setup", "stopped". */
const char *cell_end_name(enum cell_end end);
/* Makes the text of exit.json; bytes of the message that are not printable ASCII become '?'. NOMEM.
 * */
struct status cell_exit_encode(const struct cell_event *event, struct buffer *json);
/* Bounded; kind is CELL_EVENT_EXITED in *out. INVALID with a message that names the key. */
struct status cell_exit_decode(struct bytes json, struct cell_event *out, struct errmsg *msg);

#endif
