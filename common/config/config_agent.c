/* The keys of agent.yaml, and the rules between them. */
#include "common/config/config_table.h"

#include "common/check.h"
#include "common/mem.h"

#include <sched.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/sysinfo.h>

static const char *const auto_or_off[] = {"auto", "off", nullptr};
static const char *const gvisor_choices[] = {"auto", "kvm", "systrap", "ptrace", nullptr};

const char *gvisor_choice_name(enum gvisor_choice choice)
{
    CHECK((size_t)choice < countof(gvisor_choices) - 1);
    return gvisor_choices[choice];
}

static struct status model_check(const char *text, struct errmsg *msg)
{
    size_t size = strlen(text);
    for (size_t i = 0; i < size; i++) {
        if (text[i] < ' ' || text[i] > '~') {
            return status_fail(msg, STATUS_INVALID,
                               "a model must consist of printable ASCII characters");
        }
    }
    return size <= CONFIG_GPU_MODEL_BYTES_MAX
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT, "a model has at most %d bytes, this has %zu",
                             CONFIG_GPU_MODEL_BYTES_MAX, size);
}

/* Whoever may log in, keys, and what the cell has of its own. */
static bool etc_is_refused(const char *name)
{
    static const char *const refused[] = {
        "group",       "gshadow", "hosts",  "krb5.keytab", "machine-id", "pam.d",
        "passwd",      "pki",     "shadow", "skep",        "ssh",        "ssl",
        "resolv.conf", "subgid",  "subuid", "sudoers",     "sudoers.d",  "wireguard",
    };
    for (size_t i = 0; i < countof(refused); i++) {
        size_t size = strlen(refused[i]);
        if (strncmp(name, refused[i], size) == 0 &&
            (name[size] == '\0' || strcmp(name + size, "-") == 0)) {
            return true;
        }
    }
    return false;
}

static struct status etc_parse(const struct yamlnode *n, void *member, struct errmsg *msg)
{
    const char *name = n->text;
    if (name[0] == '.' || strpbrk(name, "/,") != nullptr || strlen(name) > CONFIG_ETC_BYTES_MAX) {
        return status_fail(msg, STATUS_INVALID,
                           "\"%.64s\" is not the name of a file or directory directly under /etc",
                           name);
    }
    if (etc_is_refused(name)) {
        return status_fail(msg, STATUS_INVALID, "functions never see /etc/%s", name);
    }
    char **names = member;
    char all[CONFIG_CELLS_ETC_MAX * (CONFIG_ETC_BYTES_MAX + 1) + 1];
    (void)snprintf(all, sizeof all, "%s%s,", *names != nullptr ? *names : "", name);
    mem_free(*names);
    *names = mem_strdup(all);
    return status_of(*names == nullptr ? STATUS_NOMEM : STATUS_OK);
}

/* The row names no member, so this function gets the whole record. */
static struct status label_parse(const struct yamlnode *n, void *record, struct errmsg *msg)
{
    struct agent_config *c = record;
    TRY(label_check(n->key, n->text, msg));
    return text_pairs_put(&c->labels, &c->labels_count, n->key, n->text);
}

static struct status wall_parse(const struct yamlnode *n, void *walls, struct errmsg *msg)
{
    enum wall wall = WALLS_COUNT_;
    if (!status_is_ok(wall_find_excusable(n->text, &wall, msg))) {
        return status_of(STATUS_INVALID);
    }
    *(wall_set *)walls |= UINT32_C(1) << wall;
    return status_ok();
}

static struct status cgroup_parse(const struct yamlnode *n, void *walls, struct errmsg *)
{
    *(wall_set *)walls |= yamldoc_off(n->text) ? WALLS_CGROUP : 0;
    return status_ok();
}

static struct status range_parse(const struct yamlnode *n, void *range, struct errmsg *msg)
{
    return network_range_parse(n->text, false, range, msg);
}

static struct status range6_parse(const struct yamlnode *n, void *range, struct errmsg *msg)
{
    return network_range_parse(n->text, true, range, msg);
}

static struct status resolver_parse(const struct yamlnode *n, void *member, struct errmsg *msg)
{
    struct config_network *network = member;
    if (strcmp(n->text, "auto") == 0) {
        network->host_resolver = HOST_RESOLVER_ALL;
    } else if (strcmp(n->text, "none") != 0) {
        TRY(network_resolver_parse(n->text, &network->resolver, msg));
        network->has_resolver = true;
    }
    return status_ok();
}

static uint64_t host_cpu_millis(void)
{
    cpu_set_t set;
    return sched_getaffinity(0, sizeof set, &set) == 0 ? (uint64_t)CPU_COUNT(&set) * 1000 : 1000;
}

static uint64_t host_memory_bytes(void)
{
    struct sysinfo info;
    return sysinfo(&info) == 0 ? (uint64_t)info.totalram * info.mem_unit : CONFIG_MEMORY_BYTES_MIN;
}

static uint64_t snapshot_memory_default(void)
{
    return config_snapshot_memory_default(host_memory_bytes());
}

/* clang-format off */
#define MEMORY_SIZE NUMBER(BYTES, CONFIG_MEMORY_BYTES_MIN, CONFIG_MEMORY_BYTES_MAX)
#define DISK_SIZE(min_) NUMBER(BYTES, min_, CONFIG_CHUNK_BYTES_MAX)

#define RECORD struct config_gpu
static const struct config_key simulate_keys[] = {
    {KEY("model", model), TEXT(model_check), .required = true, .help = "Model name"},
    {KEY("memory", memory_bytes), MEMORY_SIZE, .required = true, .help = "Memory of each GPU"},
    {KEY("count", count), NUMBER(COUNT, 1, CONFIG_GPUS_MAX), .default_number = 1,
     .help = "Number of such GPUs"},
    {0},
};
#undef RECORD

#define RECORD struct agent_config
static const struct config_key agent_keys[] = {
    {KEY("cluster", cluster), NAME, .required = true,
     .help = "Cluster name, as in the certificate"},
    {KEY("name", name), NAME, .required = true, .help = "Node name, as in the certificate"},
    {LIST("schedulers", schedulers, 1, CONFIG_SCHEDULERS_MAX), ADDRESS, .required = true,
     .unique = true, .help = "Scheduler addresses; the agent learns and stores the rest"},
    {KEY("listen", listen), LISTEN, .default_help = "no open port",
     .help = "Address for sharing memory snapshots and images with other agents"},
    {KEY("advertise", advertise), ADDRESS, .default_help = "`listen`",
     .help = "Address that other agents connect to; required with `0.0.0.0` or `[::]`"},
    {KEY("data", data), PATH, .required = true, .help = "Data directory"},
    {KEY("data_encrypted", data_encrypted), SWITCH("no"),
     .help = "`yes` states that the disk of `data` is [encrypted](../operate/encryption.md#nodes)"},
    {KEY("allow_unencrypted", allow_unencrypted), SWITCH("no"),
     .help = "`yes` lets a node that cannot encrypt keep code and images unencrypted"},
    {KEY("ca", identity.ca), PATH, .required = true, .help = "CA certificate, a PEM file"},
    {KEY("cert", identity.cert), PATH, .required = true, .help = "Node certificate, a PEM file"},
    {KEY("key", identity.key), PATH, .required = true, .help = "Private key, a PEM file"},

    {KEY("capacity.cpu", cpu_millis), NUMBER(CPU, CONFIG_CPU_MILLIS_MIN, CONFIG_CPU_MILLIS_MAX),
     .default_of = host_cpu_millis, .default_help = "the whole host",
     .help = "CPUs that instances may reserve"},
    {KEY("capacity.memory", memory_bytes), MEMORY_SIZE, .default_of = host_memory_bytes,
     .default_help = "the whole host", .help = "Memory that instances may reserve"},
    {KEY("capacity.disk", disk_bytes), DISK_SIZE(0), .default_number = CONFIG_DISK_BYTES_AUTO,
     .default_help = "half of the disk",
     .help = "Space for [caches and scratch disks](../guides/volumes.md)"},
    {LIST("directories", directories, 0, CONFIG_DIRECTORIES_MAX), RECORDS(config_directory_keys),
     .keyed = true, .expected = "a mapping of at most 32 names to directories",
     .help = "[Directories](../guides/volumes.md#directories) by name"},
    {.path = "labels", ENTRIES(CONFIG_SET, 0, CONFIG_LABELS_MAX), PARSED(label_parse),
     .keyed = true,
     .help = "Placement labels, as `{zone: a}`. Values have up to 63 letters, digits and `._-`"},

    {KEY("cells.root", cells_root), PATH, .default_help = "built from `/usr`",
     .help = "Directory that cells see as `/`"},
    {SET("cells.etc", cells_etc, CONFIG_CELLS_ETC_MAX), PARSED(etc_parse),
     .help = "[Extra names in `/etc`](runtime-environment.md) to expose, except accounts and keys"},
    {SET("cells.walls_not_needed", walls_not_needed, WALLS_COUNT_), PARSED(wall_parse),
     .help = "List of optional [isolation layers](../concepts/sandbox.md) to skip"},
    {KEY("cells.cgroup", walls_not_needed), PARSED(cgroup_parse), .words = auto_or_off,
     .default_text = "auto", .help = "`off` skips all five cgroup layers; `auto` requires cgroups"},
    {KEY("cells.uids.first", cells_uid_first), NUMBER(COUNT, CONFIG_UID_MIN, CONFIG_UID_MAX),
     .default_number = CONFIG_UID_FIRST_DEFAULT, .help = "First host UID for cells"},
    {KEY("cells.uids.count", cells_uid_count), NUMBER(COUNT, 1, CONFIG_UID_MAX),
     .default_number = CONFIG_UID_COUNT_DEFAULT,
     .help = "Number of host UIDs for cells. The last UID has the same limit as the first"},
    {KEY("cells.id_ranges.first", cells_id_ranges_first), NUMBER(COUNT, 65536, CONFIG_UID_MAX),
     .default_number = CONFIG_ID_RANGES_FIRST_DEFAULT,
     .help = "First host UID and GID for cells with a [writable root](writable-root.md)"},
    {KEY("cells.id_ranges.count", cells_id_ranges_count), NUMBER(COUNT, 0, 65534),
     .default_number = CONFIG_ID_RANGES_COUNT_DEFAULT,
     .help = "Number of ranges of 65,536 IDs, one per such cell. 0 turns writable roots off"},
    {KEY("cells.io_bps", cells_io_bps), NUMBER(BYTES, CONFIG_IO_BPS_MIN, CONFIG_IO_BPS_MAX),
     .default_help = "unlimited", .help = "Read and write bytes per second, per cell and disk"},
    {KEY("cells.prewarmed", cells_prewarmed), NUMBER(COUNT, 0, CONFIG_CELLS_PREWARMED_MAX),
     .alias = "cells.pool", .default_number = CONFIG_CELLS_PREWARMED_DEFAULT,
     .help = "[Pre-warmed cells](../guides/cold-starts.md)"},
    {KEY("cells.standby", cells_standby), NUMBER(COUNT, 0, CONFIG_CELLS_STANDBY_MAX),
     .default_number = CONFIG_CELLS_STANDBY_DEFAULT,
     .help = "Maximum standby instances per function"},
    {KEY("cells.probe", cells_probe), PATH, .alias = "cells.canary", .default_help = "bundled",
     .help = "[Isolation probe](../operate/isolation-checks.md) program, mounted with its "
             "directory"},

    {KEY("gvisor.enabled", gvisor_enabled), WORD(auto_or_off, "auto"),
     .help = "Whether the node offers [gVisor](../operate/gvisor.md)"},
    {KEY("gvisor.platform", gvisor_platform), WORD(gvisor_choices, "auto"),
     .help = "How gVisor intercepts system calls"},
    {KEY("gvisor.program", gvisor_program), PATH, .default_text = CONFIG_RUNSC_DEFAULT,
     .help = "Path of runsc"},

    {KEY("gpu.discovery", gpu_discovery), WORD(auto_or_off, "auto"),
     .help = "`off` hides the node's [GPUs](../guides/gpus.md)"},
    {KEY("gpu.shared", gpu_shared), SWITCH("no"),
     .help = "`yes` lets instances of one function share a GPU"},
    {KEY("gpu.library", gpu_library), PATH, .default_help = "found by the loader",
     .help = "Path of NVIDIA's management library"},
    {LIST("gpu.cdi", gpu_cdi, 1, CONFIG_CDI_FOLDERS_MAX), PATH,
     .default_help = "`[/etc/cdi, /var/run/cdi]`",
     .help = "CDI directories; later directories win"},
    {LIST("gpu.simulate", gpu_simulate, 1, CONFIG_GPUS_MAX), RECORDS(simulate_keys),
     .help = "Up to 64 simulated GPUs in total, which replace real GPUs"},

    {KEY("network.egress", network.off), WORD(auto_or_off, "auto"),
     .help = "`off` keeps functions with [egress rules](../guides/egress.md) off this node"},
    {KEY("network.range", network.range), PARSED(range_parse), .alias = "network.pool",
     .default_text = CONFIG_RANGE_DEFAULT, .help = "IPv4 address range for cells, /12 to /30"},
    {KEY("network.range6", network.range6), PARSED(range6_parse), .alias = "network.pool6",
     .default_text = CONFIG_RANGE6_DEFAULT, .help = "IPv6 address range for cells, /32 to /96"},
    {KEY("network.resolver", network), PARSED(resolver_parse),
     .default_help = "the node's, only for `egress: internet`",
     .help = "[DNS server](../guides/egress.md#enable-dns) for functions with egress rules: an "
             "address, `auto` or `none`"},
    {KEY("network.bandwidth", network.bandwidth),
     NUMBER(BYTES, CONFIG_BANDWIDTH_MIN, CONFIG_BANDWIDTH_MAX),
     .default_number = CONFIG_BANDWIDTH_DEFAULT,
     .help = "Bytes per second, per cell and direction"},
    {KEY("network.connections", network.connections), NUMBER(COUNT, 1, CONFIG_CELL_CONNECTIONS_MAX),
     .default_number = CONFIG_CELL_CONNECTIONS_DEFAULT, .help = "Concurrent connections per cell"},

    {KEY("limits.chunks", chunk_bytes_max), DISK_SIZE(CONFIG_CHUNK_BYTES_MIN),
     .default_number = CONFIG_AGENT_CHUNK_BYTES_DEFAULT, .help = "Disk quota for code"},
    {KEY("limits.images", image_bytes_max), DISK_SIZE(CONFIG_CHUNK_BYTES_MIN),
     .default_help = CONFIG_DISK_LIMIT_HELP, .help = "Disk quota for images"},
    {KEY("limits.snapshots", snapshot_bytes_max), DISK_SIZE(0),
     .default_number = CONFIG_SNAPSHOT_BYTES_DEFAULT, .help = "Disk quota for memory snapshots"},
    {KEY("limits.snapshot_memory", snapshot_memory_max), NUMBER(BYTES, 0, CONFIG_MEMORY_BYTES_MAX),
     .default_of = snapshot_memory_default,
     .default_help = "a quarter of the machine's, at least 2Gi",
     .help = "Memory for loaded memory snapshots; 0 disables restores"},
    {KEY("logs.keep", logs_keep_ms),
     NUMBER(DURATION, CONFIG_LOGS_KEEP_MS_MIN, CONFIG_LOGS_KEEP_MS_MAX),
     .default_number = CONFIG_LOGS_KEEP_MS_DEFAULT,
     .help = "How long logs of exited instances are kept, subject to "
             "[retention](../concepts/retention.md)"},
    {DRILL_ALLOW, .help = "As in `scheduler.yaml`; disk faults do not apply to agents"},
    LOG_ROWS,
    {0},
};
/* clang-format on */

static struct status cells_finish(const struct yamldoc *d, struct agent_config *c,
                                  struct errmsg *msg)
{
    if ((c->walls_not_needed & WALL_BIT(CGROUP_MEMORY)) != 0) {
        c->walls_not_needed |= WALL_BIT(CGROUP_SWAP); /* it is a part of the other */
    }
    if ((uint64_t)c->cells_uid_first + c->cells_uid_count - 1 > CONFIG_UID_MAX) {
        return yamldoc_fail(d, "cells.uids", STATUS_INVALID, msg,
                            "ends above the highest user ID, %u", (unsigned)CONFIG_UID_MAX);
    }
    if (c->cells_id_ranges_first + c->cells_id_ranges_count * UINT64_C(65536) - 1 >
        CONFIG_UID_MAX) {
        return yamldoc_fail(d, "cells.id_ranges", STATUS_INVALID, msg,
                            "ends above the highest user ID, %u", (unsigned)CONFIG_UID_MAX);
    }
    if (c->cells_io_bps != 0 && (c->walls_not_needed & WALL_BIT(CGROUP_IO)) != 0) {
        return yamldoc_fail(
            d, "cells.io_bps", STATUS_INVALID, msg,
            "needs the isolation layer cgroup_io, which is configured as not needed");
    }
    return status_ok();
}

static struct status agent_finish(const struct yamldoc *d, void *record, struct errmsg *msg)
{
    struct agent_config *c = record;
    const char *fault = agent_advertise_fault(c);
    if (fault != nullptr) {
        return yamldoc_fail(d, "advertise", STATUS_INVALID, msg, "%s", fault);
    }
    TRY(config_directories_finish(d, c, msg));
    TRY(cells_finish(d, c, msg));
    if (c->image_bytes_max == 0) {
        c->image_bytes_max = config_disk_limit(c->data, "images", CONFIG_AGENT_IMAGE_BYTES_DEFAULT);
    }
    if (yamlkeys_value(d->root, "network.resolver") == nullptr) {
        c->network.host_resolver = HOST_RESOLVER_INTERNET;
    }
    uint32_t count = 0;
    for (size_t i = 0; i < c->gpu_simulate_count; i++) {
        count += c->gpu_simulate[i].count;
    }
    return count <= CONFIG_GPUS_MAX
               ? status_ok()
               : yamldoc_fail(d, "gpu.simulate", STATUS_LIMIT, msg,
                              "defines %u devices, at most %d are allowed", count, CONFIG_GPUS_MAX);
}

static void parsed_members_close(void *record)
{
    struct agent_config *c = record;
    text_pairs_close(c->labels, c->labels_count);
    mem_free(c->cells_etc);
}

const struct config_table agent_config_table = {.keys = agent_keys,
                                                .size = sizeof(RECORD),
                                                .finish = agent_finish,
                                                .close = parsed_members_close};

struct status agent_config_load(const char *path, struct agent_config **out, struct errmsg *msg)
{
    static const char *const notable[] = {"cells.root", "cells.io_bps", "network.egress", nullptr};
    struct yamldoc *d;
    TRY(yamldoc_open(&d, path, msg));
    config_warn_without_value(d, notable);
    TRY(config_table_take(&agent_config_table, d, out, msg));
    (void)snprintf((*out)->drill.file, sizeof(*out)->drill.file, "%s", path);
    return status_ok();
}

struct status agent_config_parse(const char *name, struct bytes text, struct agent_config **out,
                                 struct errmsg *msg)
{
    struct yamldoc *d;
    TRY(yamldoc_parse(&d, name, text, msg));
    return config_table_take(&agent_config_table, d, out, msg);
}

struct status agent_config_load_unjoined(const char *path, struct agent_config **out,
                                         struct errmsg *msg)
{
    struct config_table table = agent_config_table;
    table.partial = true;
    static const char least[] = "name: unjoined"; /* An empty document is an error. */
    struct yamldoc *d = nullptr;
    TRY(path != nullptr ? yamldoc_open(&d, path, msg) : status_ok());
    if (d == nullptr || d->root == nullptr ||
        (d->root->kind == YAMLNODE_MAP && d->root->count == 0)) {
        yamldoc_close(d);
        TRY(yamldoc_parse(&d, "the defaults", bytes_of(least, sizeof least - 1), msg));
    }
    return config_table_take(&table, d, out, msg);
}

void agent_config_close(struct agent_config *c)
{
    config_table_free(&agent_config_table, c);
}
