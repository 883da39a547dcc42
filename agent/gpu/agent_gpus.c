#include "agent/gpu/agent_gpus.h"

#include "agent/gpu/clean.h"
#include "agent/gpu/cuda_compat.h"
#include "common/log.h"
#include "common/mem.h"
#include "proto/node_checks.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

static_assert((int)CONFIG_GPUS_MAX <= (int)GPUS_MAX, "a configuration's devices fit");
static_assert((int)CONFIG_CDI_FOLDERS_MAX <= (int)CDI_FOLDERS_MAX,
              "a configuration's directories fit");

/* What the log has said of a device. */
struct said {
    char uuid[GPU_TEXT_BYTES];
    uint32_t health;
    char dirty[GPU_TEXT_BYTES];
};

struct agent_gpus {
    struct gpu *gpu;
    struct clean clean;
    struct usable usable;
    uint64_t stamp;                 /* of gpu_sources_stamp */
    char *folders[CDI_FOLDERS_MAX]; /* of CDI files */
    size_t folders_count;
    uint32_t look_ms; /* 0: no device is checked */
    bool fresh;       /* something that no heartbeat has said */
    uint32_t beats;   /* since the last that said something */
    bool logged;
    uint32_t state;
    char why[GPU_TEXT_BYTES];
    struct said said[GPUS_MAX];
    size_t said_count;
};

static struct status folders_take(struct agent_gpus *g, const struct agent_config *config)
{
    static char *usual[] = {"/etc/cdi", "/var/run/cdi"}; /* as the specification has it */
    char *const *from = config->gpu_cdi_count > 0 ? config->gpu_cdi : usual;
    size_t count = config->gpu_cdi_count > 0 ? config->gpu_cdi_count : 2;
    for (; g->folders_count < count && g->folders_count < CDI_FOLDERS_MAX; g->folders_count++) {
        g->folders[g->folders_count] = mem_strdup(from[g->folders_count]);
        if (g->folders[g->folders_count] == nullptr) {
            return status_of(STATUS_NOMEM);
        }
    }
    return status_ok();
}

struct status agent_gpus_open(struct agent_gpus **out, const struct agent_config *config,
                              struct errmsg *msg)
{
    struct gpu_simulated simulated[CONFIG_GPUS_MAX];
    size_t count = 0;
    for (; count < config->gpu_simulate_count && count < CONFIG_GPUS_MAX; count++) {
        const struct config_gpu *from = &config->gpu_simulate[count];
        simulated[count] = (struct gpu_simulated){from->model, from->memory_bytes, from->count};
    }
    const struct gpu_config gpu = {
        .off = config->gpu_discovery == GPU_DISCOVERY_OFF,
        .shared = config->gpu_shared,
        .library = config->gpu_library,
        .node = config->name.text,
        .simulated = simulated,
        .simulated_count = count,
    };
    struct agent_gpus *g = mem_zalloc(1, sizeof *g);
    if (g == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    struct status s = folders_take(g, config);
    if (status_is_ok(s)) {
        s = gpu_open(&g->gpu, &gpu, msg);
    }
    if (!status_is_ok(s)) {
        agent_gpus_close(g);
        return s;
    }
    *out = g;
    return status_ok();
}

void agent_gpus_close(struct agent_gpus *g)
{
    if (g != nullptr) {
        gpu_close(g->gpu);
        for (size_t i = 0; i < g->folders_count; i++) {
            mem_free(g->folders[i]);
        }
        mem_free(g);
    }
}

struct gpu_inventory *agent_gpus_inventory(const struct agent_gpus *g)
{
    return gpu_inventory(g->gpu);
}

struct gpu *agent_gpus_reader(const struct agent_gpus *g)
{
    return g->gpu;
}

/* ---- The log ---- */

static void log_state(struct agent_gpus *g, const struct gpu_inventory *i)
{
    if (g->logged && g->state == i->state && strncmp(g->why, i->why, sizeof g->why - 1) == 0) {
        return;
    }
    g->logged = true;
    g->state = i->state;
    (void)snprintf(g->why, sizeof g->why, "%s", i->why);
    switch ((enum gpu_state)i->state) {
    case GPU_STATE_NONE:
        LOG_INFO("no GPUs", LOG_STR("why", i->why));
        break;
    case GPU_STATE_OK:
        LOG_INFO("GPUs found", LOG_UINT("devices", i->gpus_count), LOG_STR("driver", i->driver),
                 LOG_STR("cuda", i->cuda), LOG_STR("why", i->why));
        break;
    case GPU_STATE_SIMULATED:
        LOG_WARN("GPUs are simulated", LOG_UINT("devices", i->gpus_count));
        break;
    case GPU_STATE_FAILING:
    case GPU_STATE_SILENT:
        LOG_WARN("GPUs cannot be read", LOG_STR("state", gpu_state_name(i->state)),
                 LOG_STR("why", i->why));
        break;
    case GPU_STATE_OFF:
    case GPU_STATE_STARTING:
        break;
    }
}

static uint32_t health_said(const struct agent_gpus *g, const char *uuid, bool *known,
                            const char **dirty)
{
    *dirty = "";
    for (size_t k = 0; k < g->said_count; k++) {
        if (strcmp(g->said[k].uuid, uuid) == 0) {
            *known = true;
            *dirty = g->said[k].dirty;
            return g->said[k].health;
        }
    }
    *known = false;
    return GPU_HEALTH_OK;
}

/* A pending CUDA check is no reason for a warning. */
static const char *dirt_of(const struct gpu_report *r)
{
    return strcmp(r->dirty, NODE_CHECKS_CUDA_PENDING) == 0 ? "" : r->dirty;
}

static void log_device(const struct agent_gpus *g, const struct gpu_report *r)
{
    bool known;
    const char *dirty;
    uint32_t before = health_said(g, r->uuid, &known, &dirty);
    if (!known) {
        LOG_INFO("GPU found", LOG_STR("gpu", r->uuid), LOG_STR("model", r->model),
                 LOG_STR("mig", r->profile), LOG_STR("pci", r->pci),
                 LOG_UINT("memory_bytes", r->memory_bytes));
    }
    if (r->health != before && r->health != GPU_HEALTH_OK) {
        LOG_WARN("GPU unhealthy", LOG_STR("gpu", r->uuid),
                 LOG_STR("health", gpu_health_name(r->health)), LOG_STR("why", r->why),
                 LOG_STR("fix", r->fix));
    } else if (r->health != before) {
        LOG_INFO("GPU healthy again", LOG_STR("gpu", r->uuid));
    }
    if (strcmp(dirt_of(r), dirty) != 0 && dirt_of(r)[0] != '\0') {
        LOG_WARN("GPU dirty", LOG_STR("gpu", r->uuid), LOG_STR("why", r->dirty));
    } else if (strcmp(dirt_of(r), dirty) != 0) {
        LOG_INFO("GPU clean", LOG_STR("gpu", r->uuid));
    }
}

static void log_devices(struct agent_gpus *g, const struct gpu_inventory *i)
{
    for (size_t k = 0; k < g->said_count; k++) {
        if (gpu_report_find(i, g->said[k].uuid) == nullptr) {
            LOG_WARN("GPU gone", LOG_STR("gpu", g->said[k].uuid));
        }
    }
    for (size_t k = 0; k < i->gpus_count; k++) {
        log_device(g, &i->gpus[k]);
    }
    g->said_count = 0;
    for (size_t k = 0; k < i->gpus_count; k++) {
        struct said *s = &g->said[g->said_count++];
        (void)snprintf(s->uuid, sizeof s->uuid, "%s", i->gpus[k].uuid);
        s->health = i->gpus[k].health;
        (void)snprintf(s->dirty, sizeof s->dirty, "%s", dirt_of(&i->gpus[k]));
    }
}

/* ---- Heartbeats ---- */

void agent_gpus_use(struct agent_gpus *g, const char *const *uuids, size_t count)
{
    clean_use(&g->clean, uuids, count, gpu_refresh(g->gpu));
    g->look_ms = AGENT_GPUS_LOOK_MS_MIN;
    g->fresh = true;
}

static struct gpu_sources sources_of(const struct agent_gpus *g)
{
    return (struct gpu_sources){
        .folders = (const char *const *)g->folders,
        .folders_count = g->folders_count,
        .driver = {gpu_driver_directory(g->gpu), gpu_inventory(g->gpu)->driver},
    };
}

/* Brings the inventory up to date. True: a device's availability has changed. */
static bool inventory_judge(struct agent_gpus *g, uint64_t now_us)
{
    const bool polled = gpu_poll(g->gpu, now_us);
    struct gpu_inventory *i = gpu_inventory(g->gpu);
    bool judged = clean_read(&g->clean, i, gpu_seen(g->gpu));
    if (i->state == GPU_STATE_OK) {
        const struct gpu_sources sources = sources_of(g);
        g->stamp = gpu_sources_stamp(&sources);
    }
    judged = usable_read(&g->usable, i, &g->clean, g->stamp) || judged;
    const bool tell = judged || g->fresh;
    g->fresh = tell || polled;
    return tell;
}

void agent_gpus_doubt(struct agent_gpus *g, const char *uuid, uint64_t now_us)
{
    usable_doubt(&g->usable, uuid);
    g->fresh = true;
    (void)inventory_judge(g, now_us);
}

const char *agent_gpus_check_begin(struct agent_gpus *g, uint64_t now_us)
{
    const char *uuid = usable_take(&g->usable, now_us);
    if (uuid != nullptr) {
        clean_lend(&g->clean, uuid);
    }
    return uuid;
}

void agent_gpus_check_end(struct agent_gpus *g, const char *uuid, uint64_t now_us)
{
    clean_take_back(&g->clean, uuid, gpu_refresh(g->gpu));
    usable_release(&g->usable, uuid);
    g->look_ms = AGENT_GPUS_LOOK_MS_MIN;
    (void)inventory_judge(g, now_us);
}

void agent_gpus_checked(struct agent_gpus *g, const char *uuid, const char *why, const char *fix,
                        uint64_t now_us)
{
    if (why == nullptr) {
        LOG_INFO("a CUDA kernel runs in a cell", LOG_STR("gpu", uuid));
    }
    usable_record(&g->usable, uuid, why, fix, now_us);
    g->fresh = true;
    (void)inventory_judge(g, now_us);
}

bool agent_gpus_look(struct agent_gpus *g, uint64_t now_us)
{
    bool tell = inventory_judge(g, now_us);
    bool waits = clean_waits(&g->clean);
    if (!waits || g->look_ms >= AGENT_GPUS_LOOK_MS_MAX) {
        g->look_ms = 0; /* What is dirty for longer is looked at as often as all devices are. */
    } else if (g->look_ms > 0) {
        g->look_ms *= 2;
        (void)gpu_refresh(g->gpu);
    }
    return tell;
}

uint32_t agent_gpus_look_ms(const struct agent_gpus *g)
{
    return g->look_ms;
}

struct gpu_inventory *agent_gpus_beat(struct agent_gpus *g, uint64_t now_us, bool *changed)
{
    (void)agent_gpus_look(g, now_us);
    *changed = g->fresh;
    g->fresh = false;
    struct gpu_inventory *i = gpu_inventory(g->gpu);
    g->beats++;
    if (*changed) {
        log_state(g, i);
        log_devices(g, i);
    }
    if (!*changed && g->beats < AGENT_GPUS_AGAIN_BEATS) {
        return nullptr;
    }
    g->beats = 0;
    return i;
}

/* ---- Cells ---- */

struct index_text {
    char text[32];
};

static void wanted_of(const struct agent_gpus *g, const struct gpu_report *r,
                      struct index_text *index, struct gpu_wanted *out)
{
    bool mig = r->parent[0] != '\0';
    if (mig) {
        (void)snprintf(index->text, sizeof index->text, "%u:%u", r->index, r->mig_index);
    } else {
        (void)snprintf(index->text, sizeof index->text, "%u", r->index);
    }
    *out = (struct gpu_wanted){.uuid = r->uuid, .index = index->text, .mig = mig};
    out->has_minor = gpu_minor(g->gpu, r->uuid, &out->minor);
}

static struct status edits_get(const struct agent_gpus *g, const struct text *gpus, size_t count,
                               struct gpu_edits *out, struct errmsg *msg)
{
    const struct gpu_inventory *i = gpu_inventory(g->gpu);
    struct gpu_wanted wanted[GPUS_MAX];
    struct index_text indexes[GPUS_MAX];
    struct errmsg skipped = {};
    *out = (struct gpu_edits){};
    for (size_t k = 0; k < count && k < GPUS_MAX; k++) {
        const struct gpu_report *r = gpu_report_find(i, gpus[k].text);
        if (r == nullptr) {
            return status_fail(msg, STATUS_UNAVAILABLE, "GPU %.95s: not a device of this node",
                               gpus[k].text);
        }
        wanted_of(g, r, &indexes[k], &wanted[k]);
    }
    const struct gpu_sources sources = sources_of(g);
    struct status status = gpu_inject(&sources, wanted, count, out, &skipped, msg);
    if (skipped.text[0] != '\0') {
        LOG_WARN("CDI file skipped", LOG_STR("why", skipped.text));
    }
    return status;
}

struct status agent_gpus_inject(const struct agent_gpus *g, const struct start *s,
                                struct gpu_edits *out, struct errmsg *msg)
{
    *out = (struct gpu_edits){};
    if (s->gpus_count == 0 || gpu_inventory(g->gpu)->state == GPU_STATE_SIMULATED) {
        return status_ok();
    }
    TRY(edits_get(g, s->gpus, s->gpus_count, out, msg));
    if (out->edits.cuda_compat) {
        out->compat_driver = cuda_compat_driver(gpu_inventory(g->gpu), s);
    }
    LOG_INFO("GPUs assigned", LOG_STR("function", s->spec->name), LOG_UINT("gpus", s->gpus_count),
             LOG_UINT("nodes", out->edits.nodes_count), LOG_UINT("mounts", out->edits.mounts_count),
             LOG_UINT("hooks_not_run", out->edits.hooks),
             LOG_UINT("mounts_left_out", out->left_out));
    return status_ok();
}

void agent_gpus_libcuda(const struct agent_gpus *g, const struct text *gpus, size_t count,
                        char *out, size_t size)
{
    struct gpu_edits found;
    struct errmsg ignored = {};
    const bool known = status_is_ok(edits_get(g, gpus, count, &found, &ignored));
    (void)snprintf(out, size, "%s",
                   known && found.libcuda != nullptr ? found.libcuda : "libcuda.so.1");
    gpu_edits_close(&found);
}
