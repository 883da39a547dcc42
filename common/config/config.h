/* Configuration files: of the scheduler, of the agent, and the command line's contexts. YAML, read
 * once at start; errors are one line, FILE:LINE: KEY: what is wrong. Unknown keys are errors. Paths
 * are absolute, addresses HOST:PORT ([HOST]:PORT for IPv6).
 *
 * Each key is a row of a table (config_table.h), which also gives its reference page.
 *
 * Thread: the owner's; no shared state. */
#ifndef COMMON_CONFIG_CONFIG_H
#define COMMON_CONFIG_CONFIG_H

#include "common/buffer.h"
#include "common/function/egress_rule.h"
#include "common/function/labels.h"
#include "common/function/manifest_limits.h"
#include "common/ids.h"
#include "common/log.h"
#include "common/status.h"
#include "common/wall.h"

#include <stdint.h>

enum {
    CONFIG_PATH_BYTES_MAX = 4095,
    CONFIG_ADDRESS_BYTES_MAX = 255,
    CONFIG_SCHEDULERS_MAX = 9,
    CONFIG_LABELS_MAX = 32,
    CONFIG_CONTEXTS_MAX = 64,
    CONFIG_GPUS_MAX = 64, /* simulated ones of an agent */
    CONFIG_GPU_MODEL_BYTES_MAX = 64,
    CONFIG_UID_FIRST_DEFAULT = 2000000000,
    CONFIG_UID_COUNT_DEFAULT = 65536,
    /* Above the ranges of useradd, systemd and SSSD, and below 2^31. */
    CONFIG_ID_RANGES_FIRST_DEFAULT = 0x78000000,
    CONFIG_ID_RANGES_COUNT_DEFAULT = 2046,
    CONFIG_CELLS_PREWARMED_MAX = 1000,
    CONFIG_CELLS_PREWARMED_DEFAULT = 4,
    CONFIG_CELLS_STANDBY_MAX = 64,
    CONFIG_CELLS_STANDBY_DEFAULT = 4,
    CONFIG_UID_MIN = 1000, /* below are the system's own (deb-policy 9.2.2) */
    CONFIG_CDI_FOLDERS_MAX = 8,
    CONFIG_CELLS_ETC_MAX = 16,
    CONFIG_ETC_BYTES_MAX = 62, /* of a name there */
};

enum {
    CONFIG_ELECTION_TIMEOUT_MS_MIN = 50,
    CONFIG_ELECTION_TIMEOUT_MS_MAX = 60 * 1000,
    CONFIG_ELECTION_TIMEOUT_MS_DEFAULT = 500,
    CONFIG_HEARTBEAT_MS_MIN = 5,
    CONFIG_HEARTBEAT_MS_MAX = 10 * 1000,
    CONFIG_SNAPSHOT_ENTRIES_MIN = 1024,
    CONFIG_SNAPSHOT_ENTRIES_MAX = 1 << 20,
    CONFIG_SNAPSHOT_ENTRIES_DEFAULT = 65536,
    CONFIG_HEARTBEAT_MS_DEFAULT = 50,
    CONFIG_HEARTBEATS_MIN = 3, /* in one election timeout */
    CONFIG_CONNECTIONS_MIN = 8,
    CONFIG_CONNECTIONS_MAX = 65536,
    CONFIG_CONNECTIONS_DEFAULT = 16384,
    CONFIG_CPU_MILLIS_MIN = 100,
    CONFIG_CPU_MILLIS_MAX = 4096 * 1000,
};
enum {
    CONFIG_RANGE_BITS_MIN = 12,
    CONFIG_RANGE_BITS_MAX = 30,
    CONFIG_RANGE6_BITS_MIN = 32,
    CONFIG_RANGE6_BITS_MAX = 96,
    CONFIG_CELL_CONNECTIONS_MAX = 65536,
    CONFIG_CELL_CONNECTIONS_DEFAULT = 256,
};
#define CONFIG_RANGE_DEFAULT "100.64.128.0/18"
#define CONFIG_RANGE6_DEFAULT "[fd53:6b65:70ea::]/64"
constexpr uint64_t CONFIG_BANDWIDTH_MIN = UINT64_C(16) << 10;
constexpr uint64_t CONFIG_BANDWIDTH_MAX = UINT64_C(64) << 30;
constexpr uint64_t CONFIG_BANDWIDTH_DEFAULT = UINT64_C(64) << 20;
constexpr uint64_t CONFIG_BACKUP_EVERY_MS_MIN = 1000;
constexpr uint64_t CONFIG_BACKUP_EVERY_MS_MAX = UINT64_C(366) * 24 * 3600 * 1000;
constexpr uint64_t CONFIG_BACKUP_EVERY_MS_DEFAULT = UINT64_C(6) * 3600 * 1000;
enum { CONFIG_BACKUP_KEEP_MAX = 10000, CONFIG_BACKUP_KEEP_DEFAULT = 28 };
constexpr uint64_t CONFIG_LOGS_KEEP_MS_MIN = 1000;
constexpr uint64_t CONFIG_LOGS_KEEP_MS_MAX = UINT64_C(366) * 24 * 3600 * 1000;
constexpr uint64_t CONFIG_LOGS_KEEP_MS_DEFAULT = UINT64_C(7) * 24 * 3600 * 1000;
constexpr uint64_t CONFIG_QUEUE_BYTES_MIN = UINT64_C(8) << 20;
constexpr uint64_t CONFIG_QUEUE_BYTES_MAX = UINT64_C(16) << 30;
constexpr uint64_t CONFIG_QUEUE_BYTES_DEFAULT = UINT64_C(64) << 20;
constexpr uint64_t CONFIG_BALLAST_BYTES_DEFAULT = UINT64_C(64) << 20;
constexpr uint64_t CONFIG_FREE_BYTES_MIN_DEFAULT = UINT64_C(192) << 20;
constexpr uint64_t CONFIG_CHUNK_BYTES_MIN = UINT64_C(1) << 20;
constexpr uint64_t CONFIG_CHUNK_BYTES_MAX = UINT64_C(64) << 40;
constexpr uint64_t CONFIG_SCHEDULER_CHUNK_BYTES_DEFAULT = UINT64_C(64) << 30;
constexpr uint64_t CONFIG_PAYLOAD_BYTES_MIN = UINT64_C(8) << 20;
constexpr uint64_t CONFIG_PAYLOAD_BYTES_DEFAULT = UINT64_C(8) << 30;
constexpr uint64_t CONFIG_AGENT_CHUNK_BYTES_DEFAULT = UINT64_C(16) << 30;
constexpr uint64_t CONFIG_UID_MAX = 4294967293; /* what is above means nobody and nothing */
constexpr uint64_t CONFIG_IO_BPS_MIN = UINT64_C(64) << 10;
constexpr uint64_t CONFIG_IO_BPS_MAX = UINT64_C(64) << 40;
constexpr uint64_t CONFIG_AGENT_IMAGE_BYTES_DEFAULT = UINT64_C(64) << 30;
constexpr uint64_t CONFIG_SNAPSHOT_BYTES_DEFAULT = UINT64_C(32) << 30;
constexpr uint64_t CONFIG_SNAPSHOT_MEMORY_DEFAULT_MIN = UINT64_C(2) << 30;
constexpr uint64_t CONFIG_MEMORY_BYTES_MIN = UINT64_C(16) << 20;
constexpr uint64_t CONFIG_MEMORY_BYTES_MAX = UINT64_C(64) << 40;

static inline uint64_t config_snapshot_memory_default(uint64_t machine_bytes)
{
    const uint64_t quarter = machine_bytes / 4;
    return quarter > CONFIG_SNAPSHOT_MEMORY_DEFAULT_MIN ? quarter
                                                        : CONFIG_SNAPSHOT_MEMORY_DEFAULT_MIN;
}

/* What exercises may do to this daemon. */
struct config_drill {
    uint32_t allow; /* a set of enum fault_kind */
    char file[256]; /* the configuration's path, shortened if need be, for refusals */
};

struct config_log {
    enum log_level level;
    enum log_format format;
};

/* The files of our identity. */
struct config_identity {
    char *ca;
    char *cert;
    char *key;
};

/* The key of encryption at rest; common/seal/wrap.h has the forms. */
#define CONFIG_CLUSTER_KEY_NONE "none"
struct config_seal {
    bool is_off;           /* The file says CONFIG_CLUSTER_KEY_NONE, so the key is not forgotten. */
    char *cluster_key;     /* NULL: nothing is sealed */
    char *cluster_key_old; /* may be NULL */
    char *pkcs11_module;   /* may be NULL */
};

/* Scheduled backups. */
#define CONFIG_BACKUP_FOLDER "file:"
#define CONFIG_BACKUP_S3 "s3://"
struct config_backup {
    char *to; /* NULL: none. file:/PATH, or s3://BUCKET or s3://BUCKET/PREFIX */
    uint64_t every_ms;
    uint32_t keep;         /* older ones are removed */
    bool without_payloads; /* and so without invocations */
    char *endpoint;        /* NULL: AWS's of the region */
    char *endpoint_ca;     /* whom to trust there; NULL: the system's list */
    char *region;
    char *credentials;  /* a file */
    bool instance_role; /* instead of credentials */
    /* The contents of these two files, instead of their paths, from skep backup schedule. */
    char *endpoint_ca_text, *credentials_text;
};

/* Who may do what in a cluster that is founded with this configuration. Without a section, the
 * mode is enforce and there is no root, with which no cluster can be founded. */
enum { CONFIG_ROOTS_MAX = 8 };
enum config_access_mode { CONFIG_ACCESS_OFF, CONFIG_ACCESS_REPORT, CONFIG_ACCESS_ENFORCE };
struct config_access {
    enum config_access_mode mode;
    struct name roots[CONFIG_ROOTS_MAX]; /* users who get the role root */
    size_t roots_count;
    bool inherit; /* a person who joins without a grant gets the roles of the token's maker */
};

struct config_peer {
    struct name id;
    char *address;
};

struct scheduler_config {
    struct name cluster;
    struct name id;
    char *listen;
    char *advertise; /* equals listen when not given */
    char *data;
    struct config_identity identity;
    char *ca_key; /* NULL: this scheduler signs nothing */
    /* The schedulers to begin with. bootstrap: this one is among them, so that a first start with
     * an empty data folder founds the cluster with exactly these members; otherwise it waits until
     * it is added. */
    struct config_peer *peers;
    size_t peers_count;
    bool bootstrap;
    uint32_t election_timeout_ms;
    uint32_t heartbeat_ms;
    uint32_t snapshot_entries;
    uint64_t ballast_bytes;  /* 0: none */
    uint64_t free_bytes_min; /* 0: no mark */
    uint32_t connections_max;
    uint64_t send_queue_bytes;
    uint64_t chunk_bytes_max;   /* of the chunk store */
    uint64_t payload_bytes_max; /* of the payload store */
    struct config_seal seal;
    struct config_backup backup;
    struct config_access access;
    struct config_drill drill;
    struct config_log log;
};

#define CONFIG_RUNSC_DEFAULT "/usr/bin/runsc"
enum gvisor_enabled { GVISOR_ENABLED_AUTO, GVISOR_ENABLED_OFF };
enum gvisor_choice {
    GVISOR_CHOICE_AUTO,
    GVISOR_CHOICE_KVM,
    GVISOR_CHOICE_SYSTRAP,
    GVISOR_CHOICE_PTRACE,
};
/* "auto", "kvm", "systrap", "ptrace". */
const char *gvisor_choice_name(enum gvisor_choice choice);

enum gpu_discovery { GPU_DISCOVERY_AUTO, GPU_DISCOVERY_OFF };

/* What instances with egress rules get. */
/* Whether the agent uses the machine's own resolver, and for which functions. */
enum host_resolver { HOST_RESOLVER_NO, HOST_RESOLVER_INTERNET, HOST_RESOLVER_ALL };

struct config_network {
    bool off;              /* none runs on this node */
    struct ip_range range; /* of the cells' addresses; two each */
    struct ip_range range6;
    bool has_resolver;
    struct ip_range resolver;         /* one address */
    enum host_resolver host_resolver; /* the agent then fills in the two fields above */
    uint64_t bandwidth;               /* bytes a second of a cell, in each direction */
    uint32_t connections;             /* of a cell at once */
};

/* So many GPUs that are not there. */
struct config_gpu {
    char *model;
    uint64_t memory_bytes;
    uint32_t count;
};

enum { CONFIG_DIRECTORIES_MAX = 32, CONFIG_DIRECTORY_NAMESPACES_MAX = 64 };
constexpr uint64_t CONFIG_DISK_BYTES_AUTO = UINT64_MAX;

enum config_mount { CONFIG_MOUNT_AUTO, CONFIG_MOUNT_REQUIRED, CONFIG_MOUNT_OPTIONAL };

/* A directory of the machine that functions may mount. */
struct config_directory {
    struct name name;
    char *path;
    struct name namespaces[CONFIG_DIRECTORY_NAMESPACES_MAX]; /* "*": all */
    size_t namespaces_count;
    bool write, encrypted;
    enum config_mount mount;
};

struct agent_config {
    struct name cluster;
    struct name name;
    char **schedulers;
    size_t schedulers_count;
    char *listen;    /* where other agents get memory snapshots; NULL: no exchange */
    char *advertise; /* how they reach it; NULL: as listen says */
    char *data;
    bool data_encrypted;    /* the operator states that the disk of `data` is encrypted */
    bool allow_unencrypted; /* the node also runs instances if it cannot encrypt their files */
    struct config_identity identity;
    uint32_t cpu_millis; /* what the agent may hand out */
    uint64_t memory_bytes;
    uint64_t disk_bytes; /* for caches and scratch disks, or CONFIG_DISK_BYTES_AUTO */
    struct config_directory *directories;
    size_t directories_count;
    struct text_pair *labels; /* sorted by key */
    size_t labels_count;
    wall_set walls_not_needed;
    uint32_t cells_uid_first; /* outside uids of cells, where the agent is root */
    uint32_t cells_uid_count;
    uint32_t cells_id_ranges_first; /* of cells with a writable root; a range has 65,536 IDs */
    uint32_t cells_id_ranges_count;
    uint64_t cells_io_bps;    /* 0: no limit */
    uint32_t cells_prewarmed; /* blank cells kept ready */
    uint32_t cells_standby;   /* restored instances that wait, of each function at most */
    char *cells_etc;          /* names of /etc that cells see besides, each and a comma; or NULL */
    char *cells_root;         /* a root file system for cells; NULL: made from the host's /usr */
    enum gvisor_enabled gvisor_enabled;
    enum gvisor_choice gvisor_platform;
    char *gvisor_program; /* runsc */
    char *cells_probe;    /* the program of the isolation checks; NULL: the one beside the agent */
    enum gpu_discovery gpu_discovery;
    bool gpu_shared;   /* instances of one function may hold a device together */
    char *gpu_library; /* NULL: as the loader finds it */
    struct config_gpu *gpu_simulate;
    size_t gpu_simulate_count;
    struct config_network network;
    char **gpu_cdi; /* folders of CDI files; none: the usual ones */
    size_t gpu_cdi_count;
    uint64_t chunk_bytes_max;     /* of the code cache */
    uint64_t image_bytes_max;     /* of the images' files */
    uint64_t snapshot_bytes_max;  /* on the disk */
    uint64_t snapshot_memory_max; /* of those that are open; 0: none are made or used */
    uint64_t logs_keep_ms;        /* of instances that have ended */
    struct config_drill drill;
    struct config_log log;
};

/* One cluster the command line can talk to. */
struct context {
    char *name;
    char **schedulers;
    uint32_t schedulers_count;
    char *ca;
    char *cert;
    char *key;
};

/* The endings of the files that skep login writes. A context without cert and key has these. */
#define CONTEXT_LOGIN_CERT ".login.pem"
#define CONTEXT_LOGIN_KEY ".login.key"
enum { CONTEXT_STEM_BYTES = CONFIG_PATH_BYTES_MAX + NAME_BYTES_MAX + 2 };
bool context_is_login(const struct context *c);
/* Writes the path of a context's login files without their ending; they lie beside the contexts
 * file. */
void context_login_stem(const char *file, const char *name, char out[CONTEXT_STEM_BYTES]);

struct context_config {
    char *current; /* NULL: none chosen */
    struct context *contexts;
    uint32_t contexts_count;
};

/* Each reads and checks the whole file. *out is heap, ended by its close function. NOT_FOUND,
 * DENIED, IO, INVALID, LIMIT, NOMEM; the message names file, line and key. The parse functions take
 * the text from memory; name stands for the file. */
struct status scheduler_config_load(const char *path, struct scheduler_config **out,
                                    struct errmsg *msg);
struct status scheduler_config_parse(const char *name, struct bytes text,
                                     struct scheduler_config **out, struct errmsg *msg);
void scheduler_config_close(struct scheduler_config *c); /* frees c; NULL is fine */
/* INVALID unless a new cluster would enforce roles and encrypt, or the file turns that off by name.
 * A scheduler that has a log, or waits for one, needs neither. */
struct status scheduler_config_check_bootstrap(const struct scheduler_config *c,
                                               struct errmsg *msg);

struct status agent_config_load(const char *path, struct agent_config **out, struct errmsg *msg);
struct status agent_config_parse(const char *name, struct bytes text, struct agent_config **out,
                                 struct errmsg *msg);
/* Loads the file of a host that may not have joined: no key is required, so `data` and others may
 * be NULL. path NULL: the defaults. */
struct status agent_config_load_unjoined(const char *path, struct agent_config **out,
                                         struct errmsg *msg);
void agent_config_close(struct agent_config *c);

struct status context_config_load(const char *path, struct context_config **out,
                                  struct errmsg *msg);
struct status context_config_parse(const char *name, struct bytes text, struct context_config **out,
                                   struct errmsg *msg);
/* An empty one, to put contexts into. NULL when out of memory. */
struct context_config *context_config_new(void);
void context_config_close(struct context_config *c);

/* The context of that name; name NULL: the current one, or the only one. NOT_FOUND with a message
 * that says what there is. */
struct status context_find(const struct context_config *c, const char *name,
                           const struct context **out, struct errmsg *msg);
/* Inserts a copy of the context or replaces the one of that name, and makes it the current one when
 * current is set. INVALID, LIMIT, NOMEM; unchanged then. */
struct status context_put(struct context_config *c, const struct context *context, bool current,
                          struct errmsg *msg);
/* NOT_FOUND. When it was the current one, none is. */
struct status context_remove(struct context_config *c, const char *name);
/* Writes the file atomically (temporary file beside it, fsync, rename), mode 0600. */
struct status context_config_save(const struct context_config *c, const char *path,
                                  struct errmsg *msg);

/* Are the texts of a backup section what they must be (config_backup.c)? The message does not name
 * the key. */
struct status backup_to_check(const char *text, struct errmsg *msg);
struct status backup_endpoint_check(const char *text, struct errmsg *msg);
struct status backup_region_check(const char *text, struct errmsg *msg);
/* Checks a whole schedule, and names the field that is wrong. INVALID. */
struct status config_backup_check(const struct config_backup *b, struct errmsg *msg);
bool config_backup_is_folder(const struct config_backup *b);
/* Wipes the credentials. Safe on zeros. */
void config_backup_close(struct config_backup *b);

/* The values of a network section (config_network.c). INVALID; the message does not name the
 * key. */
struct status network_range_parse(const char *text, bool v6, struct ip_range *out,
                                  struct errmsg *msg);
struct status network_resolver_parse(const char *text, struct ip_range *out, struct errmsg *msg);
/* What is wrong with advertise; NULL: nothing. */
const char *agent_advertise_fault(const struct agent_config *c);

/* Is text HOST:PORT with a port of at least port_min? The message does not name the key. */
struct status address_check(const char *text, uint16_t port_min, struct errmsg *msg);
/* Is text an absolute path of at most CONFIG_PATH_BYTES_MAX? */
struct status path_check(const char *text, struct errmsg *msg);

/* Whether an address to listen on means all addresses of the machine. */
bool config_address_is_any(const char *address);

#endif
