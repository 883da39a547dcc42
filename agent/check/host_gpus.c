#include "agent/check/host_gpus.h"

#include "agent/check/program/check_program.h"
#include "agent/gpu/parked.h"
#include "agent/instance/instance_files.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/mem.h"

#include <dirent.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* In a container, NVML may not list the processes of other containers, but shows their memory. */
constexpr uint64_t IN_USE_BYTES = UINT64_C(1) << 30;
/* The driver may list a check's own process for a moment after its exit. */
enum { SETTLE_US = 3 * 1000 * 1000, LABEL_BYTES = 4 * GPUS_MAX };

#define FIX_DRIVER "look for NVRM errors in dmesg, and reset the GPU or reboot"

struct group {
    struct text gpus[GPUS_MAX];
    size_t count;
    char label[LABEL_BYTES]; /* "0,1" */
};

static void group_add(struct group *g, const struct gpu_report *r)
{
    const size_t used = strlen(g->label);
    if (r->parent[0] != '\0') {
        (void)snprintf(g->label + used, sizeof g->label - used, "%u:%u", r->index, r->mig_index);
    } else {
        (void)snprintf(g->label + used, sizeof g->label - used, "%s%u", used > 0 ? "," : "",
                       r->index);
    }
    g->gpus[g->count++].text = r->uuid;
}

/* ---- Which devices are free ---- */

/* Returns a reading that began after this call, or NULL if the driver does not answer. */
static const struct gpu_inventory *reading_get(struct host_rig *rig)
{
    struct gpu *reader = agent_gpus_reader(rig->gpus);
    const uint64_t wanted = gpu_refresh(reader);
    uint64_t now_us = host_rig_turn(rig);
    const uint64_t until_us = now_us + rig->options->timeout_ms * UINT64_C(1000);
    for (; now_us < until_us && !rig->interrupted; now_us = host_rig_turn(rig)) {
        (void)gpu_poll(reader, now_us);
        if (gpu_seen(reader) >= wanted) {
            return gpu_inventory(reader);
        }
    }
    return nullptr;
}

enum holder { HOLDER_NONE, HOLDER_INSTANCE, HOLDER_AGENT_CHECK };

/* An instance holds its devices even while it has no CUDA context. */
static enum holder holder_find(const struct host_rig *rig, const char *uuid)
{
    if (rig->options->config->data == nullptr) {
        return HOLDER_NONE;
    }
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/instances", rig->options->config->data);
    DIR *directory = opendir(path);
    enum holder holder = HOLDER_NONE;
    for (const struct dirent *e; directory != nullptr && (e = readdir(directory)) != nullptr;) {
        char folder[PATH_MAX + NAME_MAX + 2];
        struct instance_meta meta;
        struct cell_pid pid;
        (void)snprintf(folder, sizeof folder, "%s/%s", path, e->d_name);
        if (!status_is_ok(instance_meta_read(folder, &meta, nullptr)) ||
            (status_is_ok(cell_pid_read(folder, &pid, nullptr)) && !cell_pid_is_alive(&pid))) {
            continue;
        }
        for (size_t k = 0; k < meta.gpus_count && holder != HOLDER_INSTANCE; k++) {
            if (strcmp(meta.gpus[k], uuid) == 0) {
                holder = instance_meta_is_check(&meta) ? HOLDER_AGENT_CHECK : HOLDER_INSTANCE;
            }
        }
    }
    if (directory != nullptr) {
        (void)closedir(directory);
    }
    return holder;
}

/* CONFLICT: the device is in use. UNAVAILABLE: it is unhealthy or gone. */
static struct status device_check_free(struct host_rig *rig, const char *uuid, struct errmsg *msg)
{
    const struct gpu_inventory *now = reading_get(rig);
    const struct gpu_report *r = now != nullptr ? gpu_report_find(now, uuid) : nullptr;
    if (r == nullptr || r->health != GPU_HEALTH_OK) {
        return status_fail(msg, STATUS_UNAVAILABLE, "%s" CHECK_FIX FIX_DRIVER,
                           r == nullptr ? "the driver no longer reports the device" : r->why);
    }
    const enum holder holder = holder_find(rig, uuid);
    if (holder == HOLDER_INSTANCE) {
        return status_fail(msg, STATUS_CONFLICT, "in use by an instance");
    }
    /* The agent repeats its check on a GPU that fails, and such a GPU must not be skipped. */
    if (holder == HOLDER_AGENT_CHECK) {
        return status_ok();
    }
    const uint32_t computing = r->processes - r->graphics;
    if (computing > 0) {
        return status_fail(msg, STATUS_CONFLICT, "in use by %u process%s", computing,
                           computing == 1 ? "" : "es");
    }
    if (r->graphics == 0 && r->memory_used_bytes > IN_USE_BYTES) {
        return status_fail(msg, STATUS_CONFLICT, "in use: %llu MiB of its memory are allocated",
                           (unsigned long long)(r->memory_used_bytes >> 20));
    }
    return status_ok();
}

static bool is_free_again(struct host_rig *rig, const char *uuid)
{
    const uint64_t until_us = host_rig_turn(rig) + SETTLE_US;
    struct status s;
    do {
        s = device_check_free(rig, uuid, nullptr);
    } while (s.code == STATUS_CONFLICT && host_rig_turn(rig) < until_us);
    return status_is_ok(s);
}

/* ---- The program, in its three places ---- */

static bool on_host(struct host_rig *rig, const char *check, const char *steps,
                    const struct group *g)
{
    char program[PATH_MAX], library[PATH_MAX], user[16], uuids[GPUS_MAX * GPU_TEXT_BYTES] = "";
    char assigned[sizeof uuids + 32], visible[sizeof uuids + 32], path[PATH_MAX + 32] = "";
    for (size_t k = 0, used = 0; k < g->count; k++) {
        used += (size_t)snprintf(uuids + used, sizeof uuids - used, "%s%s", k > 0 ? "," : "",
                                 g->gpus[k].text);
    }
    agent_gpus_libcuda(rig->gpus, g->gpus, g->count, library, sizeof library);
    const char *slash = strrchr(library, '/');
    if (slash != nullptr) { /* libcuda loads the PTX compiler by its name. */
        (void)snprintf(path, sizeof path, "LD_LIBRARY_PATH=%.*s", (int)(slash - library), library);
    }
    (void)snprintf(program, sizeof program, "%s/" CHECK_PROGRAM, rig->options->runners);
    const struct agent_config *config = rig->options->config;
    /* The program has no sandbox here, so its user must not be that of a running cell. */
    (void)snprintf(user, sizeof user, "%u", config->cells_uid_first + config->cells_uid_count);
    (void)snprintf(assigned, sizeof assigned, "SKEP_GPUS=%s", uuids);
    (void)snprintf(visible, sizeof visible, "CUDA_VISIBLE_DEVICES=%s", uuids);
    const char *variables[] = {assigned, visible, "CUDA_CACHE_DISABLE=1",
                               slash != nullptr ? path : nullptr, nullptr};
    struct check_result r;
    host_rig_program(rig, (const char *[]){program, library, user, steps, nullptr}, variables,
                     nullptr, &r);
    check_result_suggest(&r, g->count > 1 ? "check the links with nvidia-smi topo -p2p r, and the "
                                            "host's IOMMU and PCIe ACS settings"
                                          : FIX_DRIVER);
    host_rig_report(rig, check, g->label, HOST_FAILED, &r);
    return r.passed;
}

struct cell_run {
    const char *check, *steps, *root;
    const char *fix; /* unless the cause has its own */
};

static bool in_cell(struct host_rig *rig, const struct cell_run *run, struct group *g)
{
    struct check_result r;
    host_rig_cell(
        rig,
        (struct check_order){
            .steps = run->steps, .own.root = run->root, .gpus = g->gpus, .gpus_count = g->count},
        &r);
    check_result_suggest(&r, run->fix);
    host_rig_report(rig, run->check, g->label, HOST_FAILED, &r);
    return r.passed;
}

static const char *cell_fix(bool passed_on_host)
{
    return passed_on_host ? "the same program passes on the host, so " HOST_RIG_FIX_REPORT
                          : "repair the failure on the host first";
}

/* True: the device works on the host and in a cell. */
static bool device_check(struct host_rig *rig, const struct gpu_report *r,
                         struct host_abilities can)
{
    struct group g = {.count = 0};
    struct errmsg msg = {""};
    group_add(&g, r);
    const struct status s = device_check_free(rig, r->uuid, &msg);
    if (!status_is_ok(s)) {
        host_rig_note(rig, "gpu", g.label, s.code == STATUS_CONFLICT ? HOST_SKIPPED : HOST_FAILED,
                      msg.text);
        return false;
    }
    const bool host = on_host(rig, "cuda-host", CHECK_STEPS_COMPUTE, &g);
    const bool cell =
        can.cells &&
        in_cell(rig, &(struct cell_run){"cuda-cell", CHECK_STEPS_COMPUTE, "", cell_fix(host)}, &g);
    if (cell && rig->image[0] != '\0') {
        const struct cell_run run = {"cuda-image", CHECK_STEPS_COMPUTE, rig->image, cell_fix(host)};
        (void)in_cell(rig, &run, &g);
    }
    return host && cell;
}

/* ---- Snapshots ---- */

/* Tries several processes, and else a single one. False: neither works. Sets
 * order->with_children to what works. */
static bool processes_check(struct host_rig *rig, struct snapshot_check *order, const char *label)
{
    struct check_result several;
    order->with_children = true;
    host_rig_snapshot(rig, *order, &several);
    if (several.passed) {
        host_rig_report(rig, "cuda-snapshot", label, HOST_WARNING, &several);
        return true;
    }
    struct check_result single;
    order->with_children = false;
    host_rig_snapshot(rig, *order, &single);
    if (!single.passed) {
        check_result_suggest(&single, "GPU snapshots are experimental, and functions start cold "
                                      "without them; " HOST_RIG_FIX_REPORT);
        host_rig_report(rig, "cuda-snapshot", label, HOST_WARNING, &single);
        return false;
    }
    char text[CHECK_TEXT_BYTES];
    (void)snprintf(text, sizeof text, "snapshots of one process work, but not of several: %.400s",
                   several.text);
    memcpy(several.text, text, sizeof text);
    check_result_suggest(&several,
                         "servers with workers, such as vLLM, start cold; " HOST_RIG_FIX_REPORT);
    host_rig_report(rig, "cuda-snapshot", label, HOST_WARNING, &several);
    return true;
}

/* Restores a snapshot of the first free GPU to the next that an agent would move it to. */
static void move_check(struct host_rig *rig, const struct gpu_inventory *all,
                       struct snapshot_check order, struct group *free_gpus)
{
    struct group g = {.count = 0};
    group_add(&g, gpu_report_find(all, order.gpu->text));
    for (size_t k = 1; k < free_gpus->count && order.moves_to == nullptr; k++) {
        if (parked_fits(order.gpus_made, all, &free_gpus->gpus[k], 1, nullptr) == PARKED_MOVES) {
            order.moves_to = &free_gpus->gpus[k];
        }
    }
    if (order.moves_to == nullptr) {
        host_rig_note(rig, "cuda-move", g.label, HOST_SKIPPED,
                      "a move to another GPU needs two free GPUs of one model");
        return;
    }
    group_add(&g, gpu_report_find(all, order.moves_to->text));
    struct check_result r;
    host_rig_snapshot(rig, order, &r);
    if (r.passed) {
        check_result_set(&r, true, "a snapshot moves to another GPU");
    }
    check_result_suggest(&r, "instances on other GPUs than their snapshot's start "
                             "cold; " HOST_RIG_FIX_REPORT);
    host_rig_report(rig, "cuda-move", g.label, HOST_WARNING, &r);
}

static void snapshots_check(struct host_rig *rig, const struct gpu_inventory *all,
                            struct group *free_gpus)
{
    struct group g = {.count = 0};
    char made[PARKED_TEXT_BYTES];
    struct errmsg msg = {"skep-gpu is not installed"};
    struct snapshot_check order = {.gpu = &free_gpus->gpus[0], .gpus_made = made};
    group_add(&g, gpu_report_find(all, order.gpu->text));
    if (rig->options->gpu == nullptr ||
        !status_is_ok(parked_write(all, order.gpu, 1, made, &msg))) {
        host_rig_note(rig, "cuda-snapshot", g.label, HOST_SKIPPED, msg.text);
        return;
    }
    if (processes_check(rig, &order, g.label) && all->gpus_count > 1) {
        move_check(rig, all, order, free_gpus);
    }
}

/* ---- All devices ---- */

/* MIG instances have neither peers nor snapshots. */
static void devices_check(struct host_rig *rig, const struct gpu_inventory *all,
                          struct host_abilities can)
{
    bool works[GPUS_MAX] = {false};
    struct group whole = {.count = 0};
    for (size_t k = 0; k < all->gpus_count; k++) {
        const struct gpu_report *r = &all->gpus[k];
        if (!r->mig) {
            works[k] = device_check(rig, r, can);
        } else if (k + 1 == all->gpus_count || r[1].parent[0] == '\0') {
            struct group g = {.count = 0};
            group_add(&g, r);
            host_rig_note(rig, "gpu", g.label, HOST_FAILED,
                          "it is in MIG mode, but has no MIG instance" CHECK_FIX
                          "create instances with nvidia-smi mig, or run nvidia-smi -mig 0");
        }
    }
    for (size_t k = 0; k < all->gpus_count; k++) {
        if (works[k] && all->gpus[k].parent[0] == '\0' && is_free_again(rig, all->gpus[k].uuid)) {
            group_add(&whole, &all->gpus[k]);
        }
    }
    if (whole.count > 1) {
        const bool host = on_host(rig, "peers-host", CHECK_STEPS_PEERS, &whole);
        (void)in_cell(rig, &(struct cell_run){"peers-cell", CHECK_STEPS_PEERS, "", cell_fix(host)},
                      &whole);
    }
    if (whole.count > 0 && can.snapshots) {
        snapshots_check(rig, all, &whole);
    }
}

/* ---- The driver ---- */

/* Whether the PCI bus has a display controller (class 03) of NVIDIA (vendor 10DE). */
static bool has_card(void)
{
    glob_t found = {};
    bool has = false;
    (void)glob("/sys/bus/pci/devices/*/modalias", 0, nullptr, &found);
    for (size_t i = 0; i < found.gl_pathc && !has; i++) {
        char line[128];
        AUTO_FILE FILE *f = fopen(found.gl_pathv[i], "re");
        has = f != nullptr && fgets(line, sizeof line, f) != nullptr &&
              strstr(line, "pci:v000010DE") != nullptr && strstr(line, "bc03") != nullptr;
    }
    globfree(&found);
    return has;
}

static void driver_report(struct host_rig *rig, const struct gpu_inventory *all)
{
    struct check_result r = {.passed = false};
    char text[CHECK_TEXT_BYTES];
    enum host_verdict verdict = HOST_FAILED;
    if (all->state == GPU_STATE_OK) {
        (void)snprintf(text, sizeof text, "NVIDIA %s, CUDA %s", all->driver, all->cuda);
    } else if (all->state == GPU_STATE_FAILING || all->state == GPU_STATE_SILENT) {
        (void)snprintf(text, sizeof text,
                       "%s" CHECK_FIX
                       "make nvidia-smi work; after an upgrade of the driver, reboot",
                       all->why);
    } else if (all->state == GPU_STATE_NONE &&
               (has_card() || rig->options->config->gpu_library != nullptr)) {
        (void)snprintf(text, sizeof text,
                       "%s" CHECK_FIX
                       "install and load the NVIDIA driver, or set gpu.discovery to off",
                       all->why);
    } else {
        verdict = HOST_SKIPPED;
        (void)snprintf(text, sizeof text, "%s",
                       all->state == GPU_STATE_NONE ? "this host has no NVIDIA GPU" : all->why);
    }
    check_result_set(&r, all->state == GPU_STATE_OK, text);
    host_rig_report(rig, "driver", "", verdict, &r);
}

static json_t *describe(const struct gpu_inventory *all)
{
    json_t *devices = mem_must(json_array());
    for (const struct gpu_report *r = all->gpus; r < all->gpus + all->gpus_count; r++) {
        struct group g = {.count = 0};
        group_add(&g, r);
        (void)json_array_append_new(
            devices, json_pack("{ss ss ss ss ss sI ss}", "gpu", g.label, "uuid", r->uuid, "model",
                               r->model, "mig_profile", r->profile, "pci", r->pci, "memory_bytes",
                               (json_int_t)r->memory_bytes, "health", gpu_health_name(r->health)));
    }
    return mem_must(json_pack("{ss ss ss ss so}", "state", gpu_state_name(all->state), "why",
                              all->why, "driver", all->driver, "cuda", all->cuda, "devices",
                              devices));
}

json_t *host_gpus_check(struct host_rig *rig, struct host_abilities can)
{
    static const struct gpu_inventory silent = {.state = GPU_STATE_SILENT,
                                                .why = "NVML does not answer"};
    const struct gpu_inventory *first = reading_get(rig);
    struct arena arena = {};
    struct gpu_inventory all;
    CHECK(status_is_ok(gpu_inventory_copy(&arena, first != nullptr ? first : &silent, &all)));
    driver_report(rig, &all);
    if (all.state == GPU_STATE_OK) {
        devices_check(rig, &all, can);
    }
    json_t *description = describe(&all);
    arena_close(&arena);
    return description;
}
