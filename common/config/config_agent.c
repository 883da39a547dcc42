#include "common/config/config_values.h"

#include "common/check.h"
#include "common/mem.h"

#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/sysinfo.h>

struct raw_capacity {
    char *cpu;
    char *memory;
    char *disk;
};

struct raw_uids {
    char *first;
    char *count;
};

struct raw_cells {
    char *cgroup;
    char *root;
    char *io_bps;
    char *prewarmed, *prewarmed_alias;
    char *standby;
    char **walls_not_needed;
    uint32_t walls_not_needed_count;
    char **etc;
    uint32_t etc_count;
    struct raw_uids uids;
    char *probe, *probe_alias;
};

struct raw_limits {
    char *chunks, *images, *snapshots, *snapshot_memory;
};

struct raw_simulate {
    char *model, *memory, *count;
};

struct raw_gpu {
    char *discovery, *library, *shared;
    struct raw_simulate *simulate;
    uint32_t simulate_count;
    char **cdi;
    uint32_t cdi_count;
};

struct raw_network {
    char *egress, *range, *range_alias, *range6, *range6_alias, *resolver, *bandwidth, *connections;
};

struct raw_gvisor {
    char *enabled, *platform, *program;
};

struct raw_logs {
    char *keep;
};

struct raw_agent {
    char *cluster, *name, *listen, *advertise, *data, *data_encrypted, *ca, *cert, *key;
    char **schedulers;
    uint32_t schedulers_count;
    struct raw_capacity capacity;
    struct raw_cells cells;
    struct raw_gvisor gvisor;
    struct raw_gpu gpu;
    struct raw_network network;
    struct raw_limits limits;
    struct raw_logs logs;
    struct raw_drill drill;
    struct raw_log log;
};

static const cyaml_schema_field_t capacity_fields[] = {
    YAMLDOC_TEXT("cpu", struct raw_capacity, cpu),
    YAMLDOC_TEXT("memory", struct raw_capacity, memory),
    YAMLDOC_TEXT("disk", struct raw_capacity, disk),
    CYAML_FIELD_END,
};

static const cyaml_schema_value_t text_schema = {
    CYAML_VALUE_STRING(CYAML_FLAG_POINTER, char, 1, YAMLDOC_BYTES_MAX)};

static const cyaml_schema_field_t uids_fields[] = {
    YAMLDOC_TEXT("first", struct raw_uids, first),
    YAMLDOC_TEXT("count", struct raw_uids, count),
    CYAML_FIELD_END,
};

static const cyaml_schema_field_t cells_fields[] = {
    YAMLDOC_TEXT("cgroup", struct raw_cells, cgroup),
    YAMLDOC_TEXT("root", struct raw_cells, root),
    YAMLDOC_TEXT("io_bps", struct raw_cells, io_bps),
    YAMLDOC_TEXT("prewarmed", struct raw_cells, prewarmed),
    YAMLDOC_TEXT("pool", struct raw_cells, prewarmed_alias),
    YAMLDOC_TEXT("standby", struct raw_cells, standby),
    YAMLDOC_TEXT("probe", struct raw_cells, probe),
    YAMLDOC_TEXT("canary", struct raw_cells, probe_alias),
    CYAML_FIELD_SEQUENCE("walls_not_needed", CYAML_FLAG_POINTER | CYAML_FLAG_OPTIONAL,
                         struct raw_cells, walls_not_needed, &text_schema, 0, WALLS_COUNT_),
    CYAML_FIELD_SEQUENCE("etc", CYAML_FLAG_POINTER | CYAML_FLAG_OPTIONAL, struct raw_cells, etc,
                         &text_schema, 0, CONFIG_CELLS_ETC_MAX),
    YAMLDOC_PART("uids", struct raw_cells, uids, uids_fields),
    CYAML_FIELD_END,
};

static const cyaml_schema_field_t gvisor_fields[] = {
    YAMLDOC_TEXT("enabled", struct raw_gvisor, enabled),
    YAMLDOC_TEXT("platform", struct raw_gvisor, platform),
    YAMLDOC_TEXT("program", struct raw_gvisor, program),
    CYAML_FIELD_END,
};

static const cyaml_schema_field_t simulate_fields[] = {
    YAMLDOC_REQUIRED_TEXT("model", struct raw_simulate, model),
    YAMLDOC_REQUIRED_TEXT("memory", struct raw_simulate, memory),
    YAMLDOC_TEXT("count", struct raw_simulate, count),
    CYAML_FIELD_END,
};
static const cyaml_schema_value_t simulate_schema = {
    CYAML_VALUE_MAPPING(CYAML_FLAG_DEFAULT, struct raw_simulate, simulate_fields)};

static const cyaml_schema_field_t gpu_fields[] = {
    YAMLDOC_TEXT("discovery", struct raw_gpu, discovery),
    YAMLDOC_TEXT("library", struct raw_gpu, library),
    YAMLDOC_TEXT("shared", struct raw_gpu, shared),
    CYAML_FIELD_SEQUENCE("simulate", CYAML_FLAG_POINTER | CYAML_FLAG_OPTIONAL, struct raw_gpu,
                         simulate, &simulate_schema, 1, CONFIG_GPUS_MAX),
    CYAML_FIELD_SEQUENCE("cdi", CYAML_FLAG_POINTER | CYAML_FLAG_OPTIONAL, struct raw_gpu, cdi,
                         &text_schema, 1, CONFIG_CDI_FOLDERS_MAX),
    CYAML_FIELD_END,
};

static const cyaml_schema_field_t network_fields[] = {
    YAMLDOC_TEXT("egress", struct raw_network, egress),
    YAMLDOC_TEXT("range", struct raw_network, range),
    YAMLDOC_TEXT("pool", struct raw_network, range_alias),
    YAMLDOC_TEXT("range6", struct raw_network, range6),
    YAMLDOC_TEXT("pool6", struct raw_network, range6_alias),
    YAMLDOC_TEXT("resolver", struct raw_network, resolver),
    YAMLDOC_TEXT("bandwidth", struct raw_network, bandwidth),
    YAMLDOC_TEXT("connections", struct raw_network, connections),
    CYAML_FIELD_END,
};

static const cyaml_schema_field_t agent_limits_fields[] = {
    YAMLDOC_TEXT("chunks", struct raw_limits, chunks),
    YAMLDOC_TEXT("images", struct raw_limits, images),
    YAMLDOC_TEXT("snapshots", struct raw_limits, snapshots),
    YAMLDOC_TEXT("snapshot_memory", struct raw_limits, snapshot_memory),
    CYAML_FIELD_END,
};

static const cyaml_schema_field_t logs_fields[] = {
    YAMLDOC_TEXT("keep", struct raw_logs, keep),
    CYAML_FIELD_END,
};

static const cyaml_schema_field_t agent_fields[] = {
    YAMLDOC_REQUIRED_TEXT("cluster", struct raw_agent, cluster),
    YAMLDOC_REQUIRED_TEXT("name", struct raw_agent, name),
    CYAML_FIELD_SEQUENCE("schedulers", CYAML_FLAG_POINTER, struct raw_agent, schedulers,
                         &text_schema, 1, CONFIG_SCHEDULERS_MAX),
    YAMLDOC_TEXT("listen", struct raw_agent, listen),
    YAMLDOC_TEXT("advertise", struct raw_agent, advertise),
    YAMLDOC_REQUIRED_TEXT("data", struct raw_agent, data),
    YAMLDOC_TEXT("data_encrypted", struct raw_agent, data_encrypted),
    YAMLDOC_REQUIRED_TEXT("ca", struct raw_agent, ca),
    YAMLDOC_REQUIRED_TEXT("cert", struct raw_agent, cert),
    YAMLDOC_REQUIRED_TEXT("key", struct raw_agent, key),
    YAMLDOC_PART("capacity", struct raw_agent, capacity, capacity_fields),
    CYAML_FIELD_IGNORE("labels", CYAML_FLAG_OPTIONAL),
    CYAML_FIELD_IGNORE("directories", CYAML_FLAG_OPTIONAL),
    YAMLDOC_PART("cells", struct raw_agent, cells, cells_fields),
    YAMLDOC_PART("gvisor", struct raw_agent, gvisor, gvisor_fields),
    YAMLDOC_PART("gpu", struct raw_agent, gpu, gpu_fields),
    YAMLDOC_PART("network", struct raw_agent, network, network_fields),
    YAMLDOC_PART("limits", struct raw_agent, limits, agent_limits_fields),
    YAMLDOC_PART("logs", struct raw_agent, logs, logs_fields),
    YAMLDOC_PART("drill", struct raw_agent, drill, config_drill_fields),
    YAMLDOC_PART("log", struct raw_agent, log, config_log_fields),
    CYAML_FIELD_END,
};
static const cyaml_schema_value_t agent_schema = {
    CYAML_VALUE_MAPPING(CYAML_FLAG_POINTER, struct raw_agent, agent_fields)};

static const struct text_row agent_texts[] = {
    TEXT_ROW("cluster", TEXT_NAME, struct raw_agent, cluster, struct agent_config, cluster),
    TEXT_ROW("name", TEXT_NAME, struct raw_agent, name, struct agent_config, name),
    TEXT_ROW("listen", TEXT_LISTEN, struct raw_agent, listen, struct agent_config, listen),
    TEXT_ROW("advertise", TEXT_ADDRESS, struct raw_agent, advertise, struct agent_config,
             advertise),
    TEXT_ROW("data", TEXT_PATH, struct raw_agent, data, struct agent_config, data),
    TEXT_ROW("ca", TEXT_PATH, struct raw_agent, ca, struct agent_config, identity.ca),
    TEXT_ROW("cert", TEXT_PATH, struct raw_agent, cert, struct agent_config, identity.cert),
    TEXT_ROW("key", TEXT_PATH, struct raw_agent, key, struct agent_config, identity.key),
    TEXT_ROW("cells.root", TEXT_PATH, struct raw_agent, cells.root, struct agent_config,
             cells_root),
    TEXT_ROW("gvisor.program", TEXT_PATH, struct raw_agent, gvisor.program, struct agent_config,
             gvisor_program),
    TEXT_ROW("cells.probe", TEXT_PATH, struct raw_agent, cells.probe, struct agent_config,
             cells_probe),
    TEXT_ROW("cells.canary", TEXT_PATH, struct raw_agent, cells.probe_alias, struct agent_config,
             cells_probe),
    TEXT_ROW("gpu.library", TEXT_PATH, struct raw_agent, gpu.library, struct agent_config,
             gpu_library),
};

static const struct yamldoc_number agent_numbers[] = {
    YAMLDOC_NUMBER("capacity.cpu", struct raw_agent, capacity.cpu, UNIT_CPU, CONFIG_CPU_MILLIS_MIN,
                   CONFIG_CPU_MILLIS_MAX, struct agent_config, cpu_millis),
    YAMLDOC_NUMBER("capacity.memory", struct raw_agent, capacity.memory, UNIT_BYTES,
                   CONFIG_MEMORY_BYTES_MIN, CONFIG_MEMORY_BYTES_MAX, struct agent_config,
                   memory_bytes),
    YAMLDOC_NUMBER("capacity.disk", struct raw_agent, capacity.disk, UNIT_BYTES, 0,
                   CONFIG_CHUNK_BYTES_MAX, struct agent_config, disk_bytes),
    YAMLDOC_NUMBER("cells.uids.first", struct raw_agent, cells.uids.first, UNIT_COUNT,
                   CONFIG_UID_MIN, CONFIG_UID_MAX, struct agent_config, cells_uid_first),
    YAMLDOC_NUMBER("cells.uids.count", struct raw_agent, cells.uids.count, UNIT_COUNT, 1,
                   CONFIG_UID_MAX, struct agent_config, cells_uid_count),
    YAMLDOC_NUMBER("cells.io_bps", struct raw_agent, cells.io_bps, UNIT_BYTES, CONFIG_IO_BPS_MIN,
                   CONFIG_IO_BPS_MAX, struct agent_config, cells_io_bps),
    YAMLDOC_NUMBER("cells.prewarmed", struct raw_agent, cells.prewarmed, UNIT_COUNT, 0,
                   CONFIG_CELLS_PREWARMED_MAX, struct agent_config, cells_prewarmed),
    YAMLDOC_NUMBER("cells.pool", struct raw_agent, cells.prewarmed_alias, UNIT_COUNT, 0,
                   CONFIG_CELLS_PREWARMED_MAX, struct agent_config, cells_prewarmed),
    YAMLDOC_NUMBER("cells.standby", struct raw_agent, cells.standby, UNIT_COUNT, 0,
                   CONFIG_CELLS_STANDBY_MAX, struct agent_config, cells_standby),
    YAMLDOC_NUMBER("network.bandwidth", struct raw_agent, network.bandwidth, UNIT_BYTES,
                   CONFIG_BANDWIDTH_MIN, CONFIG_BANDWIDTH_MAX, struct agent_config,
                   network.bandwidth),
    YAMLDOC_NUMBER("network.connections", struct raw_agent, network.connections, UNIT_COUNT, 1,
                   CONFIG_CELL_CONNECTIONS_MAX, struct agent_config, network.connections),
    YAMLDOC_NUMBER("limits.chunks", struct raw_agent, limits.chunks, UNIT_BYTES,
                   CONFIG_CHUNK_BYTES_MIN, CONFIG_CHUNK_BYTES_MAX, struct agent_config,
                   chunk_bytes_max),
    YAMLDOC_NUMBER("limits.images", struct raw_agent, limits.images, UNIT_BYTES,
                   CONFIG_CHUNK_BYTES_MIN, CONFIG_CHUNK_BYTES_MAX, struct agent_config,
                   image_bytes_max),
    YAMLDOC_NUMBER("limits.snapshots", struct raw_agent, limits.snapshots, UNIT_BYTES, 0,
                   CONFIG_CHUNK_BYTES_MAX, struct agent_config, snapshot_bytes_max),
    YAMLDOC_NUMBER("limits.snapshot_memory", struct raw_agent, limits.snapshot_memory, UNIT_BYTES,
                   0, CONFIG_MEMORY_BYTES_MAX, struct agent_config, snapshot_memory_max),
    YAMLDOC_NUMBER("logs.keep", struct raw_agent, logs.keep, UNIT_DURATION, CONFIG_LOGS_KEEP_MS_MIN,
                   CONFIG_LOGS_KEEP_MS_MAX, struct agent_config, logs_keep_ms),
};

/* An alias has rows of its own in the tables above, so that an error names the key in the file. */
static const struct {
    const char *key, *alias;
} aliases[] = {
    {"cells.prewarmed", "cells.pool"},
    {"cells.probe", "cells.canary"},
    {"network.range", "network.pool"},
    {"network.range6", "network.pool6"},
};

static struct status aliases_check(const struct yamldoc *d, struct errmsg *msg)
{
    for (size_t i = 0; i < sizeof aliases / sizeof aliases[0]; i++) {
        if (yamldoc_find(d, aliases[i].key) != NULL && yamldoc_find(d, aliases[i].alias) != NULL) {
            return yamldoc_fail(d, aliases[i].alias, STATUS_INVALID, msg,
                                "is an alias of %s, which is also set; remove one of the two keys",
                                aliases[i].key);
        }
    }
    return status_ok();
}

static struct status schedulers_take(const struct yamldoc *d, struct raw_agent *raw,
                                     struct agent_config *c, struct errmsg *msg)
{
    for (uint32_t i = 0; i < raw->schedulers_count; i++) {
        char path[YAMLDOC_PATH_BYTES];
        (void)snprintf(path, sizeof path, "schedulers[%u]", i);
        TRY(yamldoc_blame(d, path, address_check(raw->schedulers[i], 1, msg), msg));
        for (uint32_t k = 0; k < i; k++) {
            if (strcmp(raw->schedulers[i], raw->schedulers[k]) == 0) {
                return yamldoc_fail(d, path, STATUS_INVALID, msg, "%s is given twice",
                                    raw->schedulers[i]);
            }
        }
    }
    c->schedulers = raw->schedulers;
    c->schedulers_count = raw->schedulers_count;
    raw->schedulers = NULL;
    raw->schedulers_count = 0;
    return status_ok();
}

static struct status labels_take(const struct yamldoc *d, struct agent_config *c,
                                 struct errmsg *msg)
{
    const struct yamlnode *n = yamldoc_find(d, "labels");
    if (n == NULL) {
        return status_ok();
    }
    if (n->kind != YAMLNODE_MAP) {
        return yamldoc_fail(d, "labels", STATUS_INVALID, msg,
                            "must be a mapping of keys to values");
    }
    if (n->count > CONFIG_LABELS_MAX) {
        return yamldoc_fail(d, "labels", STATUS_LIMIT, msg,
                            "has %u entries, at most %d are allowed", n->count, CONFIG_LABELS_MAX);
    }
    for (const struct yamlnode *l = n->first; l != NULL; l = l->next) {
        char path[YAMLDOC_PATH_BYTES];
        (void)snprintf(path, sizeof path, "labels.%s", l->key);
        if (l->kind != YAMLNODE_SCALAR) {
            return yamldoc_fail(d, path, STATUS_INVALID, msg, "must be a single value");
        }
        TRY(yamldoc_blame(d, path, label_check(l->key, l->text, msg), msg));
        TRY(text_pairs_put(&c->labels, &c->labels_count, l->key, l->text));
    }
    return status_ok();
}

static const struct yamldoc_number simulate_numbers[] = {
    YAMLDOC_NUMBER("memory", struct raw_simulate, memory, UNIT_BYTES, CONFIG_MEMORY_BYTES_MIN,
                   CONFIG_MEMORY_BYTES_MAX, struct config_gpu, memory_bytes),
    YAMLDOC_NUMBER("count", struct raw_simulate, count, UNIT_COUNT, 1, CONFIG_GPUS_MAX,
                   struct config_gpu, count),
};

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

static struct status simulate_take(const struct yamldoc *d, struct raw_simulate *raw,
                                   struct agent_config *c, struct errmsg *msg)
{
    struct config_gpu *g = &c->gpu_simulate[c->gpu_simulate_count];
    g->count = 1;
    char path[YAMLDOC_PATH_BYTES];
    for (size_t i = 0; i < sizeof simulate_numbers / sizeof simulate_numbers[0]; i++) {
        struct yamldoc_number row = simulate_numbers[i];
        (void)snprintf(path, sizeof path, "gpu.simulate[%zu].%s", c->gpu_simulate_count, row.path);
        row.path = path;
        TRY(yamldoc_numbers(d, &row, 1, raw, g, msg));
    }
    (void)snprintf(path, sizeof path, "gpu.simulate[%zu].model", c->gpu_simulate_count);
    TRY(yamldoc_blame(d, path, model_check(raw->model, msg), msg));
    g->model = raw->model;
    raw->model = NULL;
    c->gpu_simulate_count++;
    return status_ok();
}

static struct status cdi_take(const struct yamldoc *d, struct raw_gpu *raw, struct agent_config *c,
                              struct errmsg *msg)
{
    for (uint32_t i = 0; i < raw->cdi_count; i++) {
        char path[YAMLDOC_PATH_BYTES];
        (void)snprintf(path, sizeof path, "gpu.cdi[%u]", i);
        TRY(yamldoc_blame(d, path, path_check(raw->cdi[i], msg), msg));
    }
    c->gpu_cdi = raw->cdi;
    c->gpu_cdi_count = raw->cdi_count;
    raw->cdi = NULL;
    raw->cdi_count = 0;
    return status_ok();
}

static struct status gpu_take(const struct yamldoc *d, struct raw_gpu *raw, struct agent_config *c,
                              struct errmsg *msg)
{
    static const char *const words[] = {"auto", "off", NULL};
    unsigned discovery = GPU_DISCOVERY_AUTO;
    uint32_t count = 0;
    TRY(config_word_take(d, "gpu.discovery", words, raw->discovery, &discovery, msg));
    c->gpu_discovery = (enum gpu_discovery)discovery;
    TRY(config_bool_take(d, "gpu.shared", raw->shared, &c->gpu_shared, msg));
    TRY(cdi_take(d, raw, c, msg));
    if (raw->simulate_count == 0) {
        return status_ok();
    }
    c->gpu_simulate = mem_zalloc(raw->simulate_count, sizeof c->gpu_simulate[0]);
    if (c->gpu_simulate == NULL) {
        return status_of(STATUS_NOMEM);
    }
    for (uint32_t i = 0; i < raw->simulate_count; i++) {
        TRY(simulate_take(d, &raw->simulate[i], c, msg));
        count += c->gpu_simulate[i].count;
    }
    return count <= CONFIG_GPUS_MAX
               ? status_ok()
               : yamldoc_fail(d, "gpu.simulate", STATUS_LIMIT, msg,
                              "defines %u devices, at most %d are allowed", count, CONFIG_GPUS_MAX);
}

/* Whoever may log in, keys, and what the cell has of its own. */
static bool etc_is_refused(const char *name)
{
    static const char *const refused[] = {
        "group",       "gshadow", "hosts",  "krb5.keytab", "machine-id", "pam.d",
        "passwd",      "pki",     "shadow", "skep",        "ssh",        "ssl",
        "resolv.conf", "subgid",  "subuid", "sudoers",     "sudoers.d",  "wireguard",
    };
    for (size_t i = 0; i < sizeof refused / sizeof refused[0]; i++) {
        size_t size = strlen(refused[i]);
        if (strncmp(name, refused[i], size) == 0 &&
            (name[size] == '\0' || strcmp(name + size, "-") == 0)) {
            return true;
        }
    }
    return false;
}

static struct status etc_take(const struct yamldoc *d, const struct raw_cells *raw,
                              struct agent_config *c, struct errmsg *msg)
{
    char all[CONFIG_CELLS_ETC_MAX * (CONFIG_ETC_BYTES_MAX + 1) + 1] = "";
    size_t size = 0;
    for (uint32_t i = 0; i < raw->etc_count; i++) {
        char path[YAMLDOC_PATH_BYTES];
        const char *name = raw->etc[i];
        (void)snprintf(path, sizeof path, "cells.etc[%u]", i);
        if (name[0] == '\0' || name[0] == '.' || strpbrk(name, "/,") != NULL ||
            strlen(name) > CONFIG_ETC_BYTES_MAX) {
            return yamldoc_fail(
                d, path, STATUS_INVALID, msg,
                "\"%.64s\" is not the name of a file or directory directly under /etc", name);
        }
        if (etc_is_refused(name)) {
            return yamldoc_fail(d, path, STATUS_INVALID, msg, "functions never see /etc/%s", name);
        }
        size += (size_t)snprintf(all + size, sizeof all - size, "%s,", name);
    }
    c->cells_etc = size > 0 ? mem_strdup(all) : NULL;
    return size > 0 && c->cells_etc == NULL ? status_of(STATUS_NOMEM) : status_ok();
}

static struct status cells_take(const struct yamldoc *d, struct raw_cells *raw,
                                struct agent_config *c, struct errmsg *msg)
{
    static const char *const words[] = {"auto", "off", NULL};
    unsigned cgroup = 0;
    TRY(config_word_take(d, "cells.cgroup", words, raw->cgroup, &cgroup, msg));
    c->walls_not_needed = cgroup == 1 ? WALLS_CGROUP : 0;
    for (uint32_t i = 0; i < raw->walls_not_needed_count; i++) {
        char path[YAMLDOC_PATH_BYTES];
        enum wall wall = WALLS_COUNT_;
        (void)snprintf(path, sizeof path, "cells.walls_not_needed[%u]", i);
        if (!status_is_ok(wall_find_excusable(raw->walls_not_needed[i], &wall, msg))) {
            return yamldoc_blame(d, path, status_of(STATUS_INVALID), msg);
        }
        c->walls_not_needed |= UINT32_C(1) << wall;
    }
    if ((c->walls_not_needed & WALL_BIT(CGROUP_MEMORY)) != 0) {
        c->walls_not_needed |= WALL_BIT(CGROUP_SWAP); /* it is a part of the other */
    }
    TRY(etc_take(d, raw, c, msg));
    if ((uint64_t)c->cells_uid_first + c->cells_uid_count - 1 > CONFIG_UID_MAX) {
        return yamldoc_fail(d, "cells.uids", STATUS_INVALID, msg,
                            "ends above the highest user ID, %u", (unsigned)CONFIG_UID_MAX);
    }
    if (c->cells_io_bps != 0 && (c->walls_not_needed & WALL_BIT(CGROUP_IO)) != 0) {
        return yamldoc_fail(
            d, "cells.io_bps", STATUS_INVALID, msg,
            "needs the isolation layer cgroup_io, which is configured as not needed");
    }
    return status_ok();
}

static struct status range_take(const struct yamldoc *d, const char *path, const char *text,
                                bool ipv6, struct ip_range *out, struct errmsg *msg)
{
    return text != NULL ? yamldoc_blame(d, path, network_range_parse(text, ipv6, out, msg), msg)
                        : status_ok();
}

static struct status network_take(const struct yamldoc *d, const struct raw_network *raw,
                                  struct config_network *n, struct errmsg *msg)
{
    static const char *const words[] = {"auto", "off", NULL};
    unsigned off = 0;
    TRY(config_word_take(d, "network.egress", words, raw->egress, &off, msg));
    n->off = off != 0;
    TRY(range_take(d, "network.range", raw->range, false, &n->range, msg));
    TRY(range_take(d, "network.pool", raw->range_alias, false, &n->range, msg));
    TRY(range_take(d, "network.range6", raw->range6, true, &n->range6, msg));
    TRY(range_take(d, "network.pool6", raw->range6_alias, true, &n->range6, msg));
    if (raw->resolver == NULL) {
        n->host_resolver = HOST_RESOLVER_INTERNET;
    } else if (strcmp(raw->resolver, "auto") == 0) {
        n->host_resolver = HOST_RESOLVER_ALL;
    } else if (strcmp(raw->resolver, "none") != 0) {
        TRY(yamldoc_blame(d, "network.resolver",
                          network_resolver_parse(raw->resolver, &n->resolver, msg), msg));
        n->has_resolver = true;
    }
    return status_ok();
}

static const char *const gvisor_choices[] = {"auto", "kvm", "systrap", "ptrace", NULL};

const char *gvisor_choice_name(enum gvisor_choice choice)
{
    CHECK((size_t)choice < sizeof gvisor_choices / sizeof gvisor_choices[0] - 1);
    return gvisor_choices[choice];
}

static struct status gvisor_take(const struct yamldoc *d, const struct raw_gvisor *raw,
                                 struct agent_config *c, struct errmsg *msg)
{
    static const char *const words[] = {"auto", "off", NULL};
    unsigned enabled = GVISOR_ENABLED_AUTO;
    unsigned platform = GVISOR_CHOICE_AUTO;
    TRY(config_word_take(d, "gvisor.enabled", words, raw->enabled, &enabled, msg));
    TRY(config_word_take(d, "gvisor.platform", gvisor_choices, raw->platform, &platform, msg));
    c->gvisor_enabled = (enum gvisor_enabled)enabled;
    c->gvisor_platform = (enum gvisor_choice)platform;
    if (c->gvisor_program == NULL) {
        c->gvisor_program = mem_strdup(CONFIG_RUNSC_DEFAULT);
    }
    return c->gvisor_program != NULL ? status_ok() : status_of(STATUS_NOMEM);
}

/* What this machine has, as far as we may use it. */
static void capacity_default(struct agent_config *c)
{
    cpu_set_t set;
    struct sysinfo info;
    int cpus = sched_getaffinity(0, sizeof set, &set) == 0 ? CPU_COUNT(&set) : 1;
    c->cpu_millis = (uint32_t)cpus * 1000;
    c->memory_bytes =
        sysinfo(&info) == 0 ? (uint64_t)info.totalram * info.mem_unit : CONFIG_MEMORY_BYTES_MIN;
}

static struct status agent_fill(const struct yamldoc *d, struct raw_agent *raw,
                                struct agent_config *c, struct errmsg *msg)
{
    *c = (struct agent_config){
        .disk_bytes = CONFIG_DISK_BYTES_AUTO,
        .chunk_bytes_max = CONFIG_AGENT_CHUNK_BYTES_DEFAULT,
        .cells_uid_first = CONFIG_UID_FIRST_DEFAULT,
        .cells_uid_count = CONFIG_UID_COUNT_DEFAULT,
        .cells_prewarmed = CONFIG_CELLS_PREWARMED_DEFAULT,
        .cells_standby = CONFIG_CELLS_STANDBY_DEFAULT,
        .image_bytes_max = CONFIG_AGENT_IMAGE_BYTES_DEFAULT,
        .snapshot_bytes_max = CONFIG_SNAPSHOT_BYTES_DEFAULT,
        .logs_keep_ms = CONFIG_LOGS_KEEP_MS_DEFAULT,
    };
    capacity_default(c);
    c->snapshot_memory_max = config_snapshot_memory_default(c->memory_bytes);
    network_defaults(&c->network);
    TRY(aliases_check(d, msg));
    TRY(config_texts_take(d, agent_texts, sizeof agent_texts / sizeof agent_texts[0], raw, c, msg));
    const char *fault = agent_advertise_fault(c);
    if (fault != NULL) {
        return yamldoc_fail(d, "advertise", STATUS_INVALID, msg, "%s", fault);
    }
    TRY(schedulers_take(d, raw, c, msg));
    TRY(yamldoc_numbers(d, agent_numbers, sizeof agent_numbers / sizeof agent_numbers[0], raw, c,
                        msg));
    TRY(config_bool_take(d, "data_encrypted", raw->data_encrypted, &c->data_encrypted, msg));
    TRY(labels_take(d, c, msg));
    TRY(config_directories_take(d, c, msg));
    TRY(cells_take(d, &raw->cells, c, msg));
    TRY(gvisor_take(d, &raw->gvisor, c, msg));
    TRY(gpu_take(d, &raw->gpu, c, msg));
    TRY(network_take(d, &raw->network, &c->network, msg));
    TRY(config_drill_take(d, &raw->drill, &c->drill, msg));
    return config_log_take(d, &raw->log, &c->log, msg);
}

/* Takes the document. */
static struct status agent_take(struct yamldoc *d, const cyaml_schema_value_t *schema,
                                struct agent_config **out, struct errmsg *msg)
{
    void *raw = NULL;
    struct agent_config *c = NULL;
    struct status s = yamldoc_load(d, schema, &raw, msg);
    if (status_is_ok(s)) {
        c = mem_zalloc(1, sizeof *c);
        s = c != NULL ? agent_fill(d, raw, c, msg) : status_of(STATUS_NOMEM);
        s = config_nomem_named(d, s, msg);
    }
    yamldoc_unload(schema, raw);
    yamldoc_close(d);
    if (!status_is_ok(s)) {
        agent_config_close(c);
        return s;
    }
    *out = c;
    return status_ok();
}

struct status agent_config_load(const char *path, struct agent_config **out, struct errmsg *msg)
{
    static const char *const notable[] = {"cells.root", "cells.io_bps", "network.egress", NULL};
    struct yamldoc *d;
    TRY(yamldoc_open(&d, path, msg));
    config_warn_without_value(d, notable);
    TRY(agent_take(d, &agent_schema, out, msg));
    (void)snprintf((*out)->drill.file, sizeof(*out)->drill.file, "%s", path);
    return status_ok();
}

struct status agent_config_parse(const char *name, struct bytes text, struct agent_config **out,
                                 struct errmsg *msg)
{
    struct yamldoc *d;
    TRY(yamldoc_parse(&d, name, text, msg));
    return agent_take(d, &agent_schema, out, msg);
}

struct status agent_config_load_unjoined(const char *path, struct agent_config **out,
                                         struct errmsg *msg)
{
    cyaml_schema_field_t fields[sizeof agent_fields / sizeof agent_fields[0]];
    memcpy(fields, agent_fields, sizeof fields);
    for (cyaml_schema_field_t *f = fields; f->key != NULL; f++) {
        f->value.flags |= CYAML_FLAG_OPTIONAL;
    }
    const cyaml_schema_value_t schema = {
        CYAML_VALUE_MAPPING(CYAML_FLAG_POINTER, struct raw_agent, fields)};
    static const char least[] = "name: unjoined"; /* An empty document is an error. */
    struct yamldoc *d = NULL;
    TRY(path != NULL ? yamldoc_open(&d, path, msg) : status_ok());
    if (d == NULL || d->root == NULL || (d->root->kind == YAMLNODE_MAP && d->root->count == 0)) {
        yamldoc_close(d);
        TRY(yamldoc_parse(&d, "the defaults", bytes_of(least, sizeof least - 1), msg));
    }
    return agent_take(d, &schema, out, msg);
}
