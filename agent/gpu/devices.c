#include "agent/gpu/devices.h"

#include "common/clock.h"
#include "common/dates.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

enum {
    PROCESSES_MAX = 1 << 20, /* larger numbers are nonsense, and so on */
    TEMPERATURE_MAX = 200,
    POWER_MW_MAX = 100 * 1000 * 1000,
    PAGES_MAX = 1 << 20,
    LISTED_PROCESSES_MAX = 256,
    MIG_ON = 1,
    MINOR_MAX = 1 << 20,
    RECOVERY_MS = 1000, /* the driver says what it wants done soon after an error */
};

void gpu_snapshot_bind(struct gpu_snapshot *s)
{
    for (size_t i = 0; i < s->count; i++) {
        struct gpu_device *d = &s->devices[i];
        d->report.uuid = d->uuid;
        d->report.model = d->model;
        d->report.pci = d->pci;
        d->report.parent = d->parent;
        d->report.profile = d->profile;
        d->report.why = d->why;
        d->report.dirty = "";
        d->report.fix = "";
    }
}

/* ---- Health ---- */

/* Errors after which NVIDIA's catalogue wants the program to be started again, or nothing to be
 * done. Between first and last. A program can also cause Xid 109, a timeout of a context switch, so
 * the CUDA check that follows each error decides about it. */
static const struct {
    uint8_t first, last;
} harmless[] = {{8, 8},     {11, 11},   {13, 14},   {25, 25},   {31, 32},   {37, 41},
                {43, 45},   {60, 60},   {63, 63},   {66, 72},   {75, 77},   {80, 80},
                {82, 86},   {88, 89},   {92, 94},   {96, 109},  {121, 121}, {126, 135},
                {137, 137}, {139, 139}, {141, 141}, {152, 153}, {157, 157}, {160, 161}};
enum { XID_POWER = 54 }; /* a power cable is not as it should be: the device is slow */

uint32_t xid_health(uint32_t xid)
{
    for (size_t i = 0; i < countof(harmless); i++) {
        if (harmless[i].first <= xid && xid <= harmless[i].last) {
            return GPU_HEALTH_OK;
        }
    }
    return xid == XID_POWER ? GPU_HEALTH_DEGRADED : GPU_HEALTH_FAILED;
}

/* The worst that was said stays. */
static void unwell(struct gpu_device *g, uint32_t health, const char *why)
{
    if (health > g->report.health) {
        g->report.health = health;
        (void)snprintf(g->why, sizeof g->why, "%.*s", GPU_TEXT_BYTES, why);
    }
}

/* Did the device answer? What it is lost for is its health; all else is just not known. */
static bool told(struct gpu_device *g, int code)
{
    char text[32];
    if (code == NVML_GPU_IS_LOST || code == NVML_RESET_REQUIRED) {
        unwell(g, GPU_HEALTH_FAILED, nvml_code_text(code, text));
    }
    return code == NVML_SUCCESS;
}

static bool is_present(const struct devices *d, const char *uuid)
{
    bool present = false;
    for (size_t i = 0; i < GPUS_MAX; i++) {
        present = present || (i < d->count && strcmp(d->uuids[i], uuid) == 0) ||
                  (i < d->partitions_count && strcmp(d->partitions[i].uuid, uuid) == 0);
    }
    return present;
}

static struct gpu_errors *errors_of(struct devices *d, const char *uuid, bool make)
{
    for (size_t i = 0; i < d->errors_count; i++) {
        if (strcmp(d->errors[i].uuid, uuid) == 0) {
            return &d->errors[i];
        }
    }
    if (!make) {
        return nullptr;
    }
    /* MIG instances come and go, so a full table gives up the entry of a device that has gone. */
    size_t at = d->errors_count < countof(d->errors) ? d->errors_count++ : 0;
    while (at + 1 < d->errors_count && is_present(d, d->errors[at].uuid)) {
        at++;
    }
    struct gpu_errors *e = &d->errors[at];
    *e = (struct gpu_errors){};
    (void)snprintf(e->uuid, sizeof e->uuid, "%s", uuid);
    return e;
}

static void errors_add(struct devices *d, const char *uuid, uint32_t xid)
{
    struct gpu_errors *e = errors_of(d, uuid, true);
    e->xid = xid;
    e->count++;
    e->time_ms = clock_unix_ms(clock_real());
    if (xid_health(xid) > e->health) {
        e->health = xid_health(xid);
        e->health_xid = xid;
        e->health_time_ms = e->time_ms;
    }
}

/* True: the driver says that nothing needs to be done about the device. */
static bool recovery_read(struct nvml *n, struct nvml_device *h, struct gpu_device *g)
{
    struct nvml_field field = {.id = NVML_FIELD_RECOVERY};
    if (!told(g, NVML(n, fields, h, 1, &field)) || field.code != NVML_SUCCESS) {
        return false;
    }
    switch (field.value.number) {
    case NVML_RECOVERY_NONE:
        return true;
    case NVML_RECOVERY_DRAIN_AND_RESET:
        unwell(g, GPU_HEALTH_DEGRADED, "a part of it is disabled until its next reset");
        return false;
    case NVML_RECOVERY_REBOOT:
        unwell(g, GPU_HEALTH_FAILED, "the driver requires a reboot of the machine");
        return false;
    default:
        unwell(g, GPU_HEALTH_FAILED, "the driver requires a GPU reset");
        return false;
    }
}

/* recovered: the driver wants nothing done, which ends what an older error meant. */
static void errors_read(struct devices *d, struct gpu_device *g, bool listened, bool recovered)
{
    struct gpu_errors *e = errors_of(d, g->uuid, false);
    if (listened || e != nullptr) {
        g->report.known |= GPU_KNOWS_XID;
    }
    if (e == nullptr) {
        return;
    }
    g->report.xid = e->xid;
    g->report.xid_count = e->count;
    g->report.xid_time_ms = e->time_ms;
    if (recovered && clock_unix_ms(clock_real()) > e->health_time_ms + RECOVERY_MS) {
        e->health = GPU_HEALTH_OK;
    }
    if (e->health != GPU_HEALTH_OK) {
        char when[DATE_STRING_BYTES], why[GPU_TEXT_BYTES];
        date_format(e->health_time_ms, when);
        (void)snprintf(why, sizeof why, "Xid %u at %s", e->health_xid, when);
        unwell(g, e->health, why);
    }
}

/* ---- One device ---- */

static void text_take(char out[GPU_TEXT_BYTES + 1], const char text[static NVML_TEXT_BYTES + 1])
{
    char copy[NVML_TEXT_BYTES + 1];
    memcpy(copy, text, sizeof copy);
    nvml_text_clean(copy, sizeof copy);
    (void)snprintf(out, GPU_TEXT_BYTES + 1, "%.*s", GPU_TEXT_BYTES - 1, copy);
}

static void names_read(struct nvml *n, struct nvml_device *h, struct gpu_device *g)
{
    char text[NVML_TEXT_BYTES + 1] = "";
    struct nvml_pci pci = {};
    if (told(g, NVML(n, uuid, h, text, NVML_TEXT_BYTES))) {
        text_take(g->uuid, text);
    }
    memset(text, 0, sizeof text);
    if (told(g, NVML(n, name, h, text, NVML_TEXT_BYTES))) {
        text_take(g->model, text);
    }
    if (told(g, NVML(n, pci, h, &pci))) {
        char id[sizeof pci.bus_id + 1] = "";
        memcpy(id, pci.bus_id, sizeof pci.bus_id);
        nvml_text_clean(id, sizeof id);
        (void)snprintf(g->pci, sizeof g->pci, "%s", id);
    }
}

static void memory_read(struct nvml *n, struct nvml_device *h, struct gpu_device *g)
{
    struct nvml_memory_v2 v2 = {.version = NVML_MEMORY_V2};
    struct nvml_memory v1 = {};
    if (told(g, NVML(n, memory_v2, h, &v2))) {
        v1.total = v2.total;
        v1.used = v2.used;
    } else if (!told(g, NVML(n, memory, h, &v1))) {
        return;
    }
    if (v1.total != 0 && v1.used <= v1.total) {
        g->report.known |= GPU_KNOWS_MEMORY;
        g->report.memory_bytes = v1.total;
        g->report.memory_used_bytes = v1.used;
    }
}

/* Counts the processes that both compute and draw, as a desktop's terminal or editor may. */
static unsigned processes_count_both(struct nvml *n, struct nvml_device *h)
{
    struct nvml_process computing[LISTED_PROCESSES_MAX], drawing[LISTED_PROCESSES_MAX];
    unsigned computing_count = LISTED_PROCESSES_MAX, drawing_count = LISTED_PROCESSES_MAX;
    if (NVML(n, processes, h, &computing_count, computing) != NVML_SUCCESS ||
        NVML(n, graphics, h, &drawing_count, drawing) != NVML_SUCCESS ||
        computing_count > LISTED_PROCESSES_MAX || drawing_count > LISTED_PROCESSES_MAX) {
        return 0;
    }
    unsigned both = 0;
    for (unsigned i = 0; i < computing_count; i++) {
        unsigned k = 0;
        while (k < drawing_count && drawing[k].pid != computing[i].pid) {
            k++;
        }
        both += k < drawing_count;
    }
    return both;
}

/* Without a list, the library gives the count, and calls the buffer too small. A process that
 * computes and draws counts as one that draws. */
static void processes_read(struct nvml *n, struct nvml_device *h, struct gpu_device *g)
{
    unsigned count = 0, drawing = 0;
    int code = NVML(n, processes, h, &count, nullptr);
    if ((code == NVML_INSUFFICIENT_SIZE || told(g, code)) && count <= PROCESSES_MAX) {
        g->report.known |= GPU_KNOWS_PROCESSES;
        g->report.processes = count;
    }
    code = NVML(n, graphics, h, &drawing, nullptr);
    if ((code != NVML_INSUFFICIENT_SIZE && !told(g, code)) || drawing > PROCESSES_MAX) {
        return;
    }
    if (g->report.processes > 0 && drawing > 0) {
        const unsigned both = processes_count_both(n, h);
        g->report.processes -= both < g->report.processes ? both : g->report.processes;
    }
    g->report.processes += drawing;
    g->report.graphics = drawing;
}

static void gauge_take(struct gpu_device *g, int code, uint32_t known, unsigned value, unsigned max,
                       uint32_t *out)
{
    if (told(g, code) && value <= max) {
        g->report.known |= known;
        *out = value;
    }
}

static void gauges_read(struct nvml *n, struct nvml_device *h, struct gpu_device *g)
{
    struct gpu_report *r = &g->report;
    struct nvml_utilization busy = {};
    unsigned value = 0;
    int code = NVML(n, utilization, h, &busy);
    gauge_take(g, code, GPU_KNOWS_BUSY, busy.gpu, 100, &r->busy_percent);
    code = NVML(n, temperature, h, NVML_TEMPERATURE_GPU, &value);
    gauge_take(g, code, GPU_KNOWS_TEMPERATURE, value, TEMPERATURE_MAX, &r->temperature_c);
    value = 0;
    code = NVML(n, power, h, &value);
    gauge_take(g, code, GPU_KNOWS_POWER, value, POWER_MW_MAX, &r->power_mw);
}

static void ecc_read(struct nvml *n, struct nvml_device *h, struct gpu_device *g)
{
    unsigned long long errors = 0;
    char why[GPU_TEXT_BYTES];
    if (!told(g, NVML(n, ecc_errors, h, NVML_ECC_UNCORRECTED, NVML_ECC_VOLATILE, &errors))) {
        return;
    }
    g->report.known |= GPU_KNOWS_ECC;
    g->report.ecc_uncorrected = errors;
    if (errors > 0) {
        (void)snprintf(why, sizeof why, "%llu uncorrected memory errors since the driver loaded",
                       errors);
        unwell(g, GPU_HEALTH_DEGRADED, why);
    }
}

/* Ampere and later repair memory by remapping rows, earlier ones by retiring pages. */
static void rows_read(struct nvml *n, struct nvml_device *h, struct gpu_device *g)
{
    unsigned corrected = 0, uncorrected = 0, pending = 0, failed = 0;
    if (!told(g, NVML(n, remapped_rows, h, &corrected, &uncorrected, &pending, &failed)) ||
        corrected > PAGES_MAX || uncorrected > PAGES_MAX) {
        return;
    }
    g->report.known |= GPU_KNOWS_ROWS;
    g->report.rows_remapped = corrected + uncorrected;
    if (failed != 0) {
        unwell(g, GPU_HEALTH_FAILED, "a row of its memory could not be remapped");
    }
    if (pending != 0) {
        unwell(g, GPU_HEALTH_DEGRADED, "a row of its memory is remapped at the next reset");
    }
}

static void pages_read(struct nvml *n, struct nvml_device *h, struct gpu_device *g)
{
    static const int causes[] = {NVML_RETIRED_SINGLE_BIT, NVML_RETIRED_DOUBLE_BIT};
    uint32_t pages = 0;
    for (size_t i = 0; i < 2; i++) {
        unsigned count = 0;
        int code = NVML(n, retired_pages, h, causes[i], &count, nullptr);
        if ((code != NVML_INSUFFICIENT_SIZE && !told(g, code)) || count > PAGES_MAX) {
            return;
        }
        pages += count;
    }
    g->report.known |= GPU_KNOWS_PAGES;
    g->report.pages_retired = pages;
    int pending = 0;
    if (told(g, NVML(n, retired_pending, h, &pending)) && pending != 0) {
        unwell(g, GPU_HEALTH_DEGRADED, "a page of its memory is retired at the next reset");
    }
}

/* A device that does not tell its name still has one here, so that people and metrics can tell it
 * from the others. */
static void uuid_default(struct gpu_device *g)
{
    if (g->uuid[0] == '\0') {
        (void)snprintf(g->uuid, sizeof g->uuid, "unknown-%u", g->report.index);
        unwell(g, GPU_HEALTH_FAILED, "the driver does not report its UUID");
    }
}

static struct gpu_device *device_new(struct gpu_snapshot *s, uint32_t index)
{
    if (s->count == GPUS_MAX) {
        s->cut = true;
        return nullptr;
    }
    struct gpu_device *g = &s->devices[s->count++];
    *g = (struct gpu_device){.report = {.index = index}};
    return g;
}

/* ---- MIG instances: devices of their own, with less to tell ---- */

/* "NVIDIA A100-SXM4-40GB MIG 1g.5gb"; where the name has no such end, the sizes make one. */
static void profile_read(struct nvml *n, struct nvml_device *h, struct gpu_device *g)
{
    static const char mark[] = " MIG ";
    char *at = strstr(g->model, mark);
    struct nvml_attributes a = {};
    if (at != nullptr) {
        (void)snprintf(g->profile, sizeof g->profile, "%s", at + sizeof mark - 1);
        *at = '\0';
    } else if (told(g, NVML(n, attributes, h, &a))) {
        (void)snprintf(g->profile, sizeof g->profile, "%ug.%llugb", a.gpu_slices,
                       (a.memory_mib + 1023) / 1024);
    }
}

static void mig_device_read(struct devices *d, struct gpu_snapshot *s,
                            const struct gpu_device *whole, unsigned at, struct nvml_device *h)
{
    struct nvml *n = &d->nvml;
    struct gpu_device *g = device_new(s, whole->report.index);
    if (g == nullptr) {
        return;
    }
    g->report.mig_index = at;
    names_read(n, h, g);
    profile_read(n, h, g);
    memory_read(n, h, g);
    processes_read(n, h, g);
    if (g->uuid[0] == '\0') {
        (void)snprintf(g->uuid, sizeof g->uuid, "unknown-%u:%u", whole->report.index, at);
        unwell(g, GPU_HEALTH_FAILED, "the driver does not report its UUID");
    }
    static_assert(sizeof g->parent == sizeof whole->uuid, "copied whole");
    memcpy(g->parent, whole->uuid, sizeof g->parent);
    memcpy(g->pci, whole->pci, sizeof g->pci);
    g->has_minor = whole->has_minor;
    g->minor = whole->minor;
    struct gpu_partition *p = &d->partitions[d->partitions_count];
    if (told(g, NVML(n, gpu_instance, h, &p->gpu_instance))) {
        memcpy(p->uuid, g->uuid, sizeof p->uuid);
        p->index = whole->report.index;
        d->partitions_count++;
    }
    if (whole->report.health != GPU_HEALTH_OK) {
        char why[GPU_TEXT_BYTES + 1];
        (void)snprintf(why, sizeof why, "its GPU: %.80s", whole->why);
        unwell(g, whole->report.health, why);
    }
}

static void mig_read(struct devices *d, struct gpu_snapshot *s, struct gpu_device *whole,
                     struct nvml_device *h)
{
    struct nvml *n = &d->nvml;
    unsigned mode = 0, pending = 0, count = 0;
    if (!told(whole, NVML(n, mig_mode, h, &mode, &pending)) || mode != MIG_ON) {
        return;
    }
    whole->report.mig = true;
    if (!told(whole, NVML(n, mig_count_max, h, &count))) {
        return;
    }
    for (unsigned i = 0; i < count && i < GPUS_MAX; i++) {
        struct nvml_device *instance = nullptr;
        if (NVML(n, mig_by_index, h, i, &instance) == NVML_SUCCESS && instance != nullptr) {
            mig_device_read(d, s, whole, i, instance);
        }
    }
}

/* ---- All devices ---- */

static void whole_read(struct devices *d, struct gpu_snapshot *s, unsigned index)
{
    struct gpu_device *g = device_new(s, index);
    struct nvml_device *h = d->handles[index];
    if (g == nullptr) {
        return;
    }
    if (h == nullptr) {
        char text[32];
        unwell(g, GPU_HEALTH_FAILED, nvml_code_text(d->codes[index], text));
        uuid_default(g);
        return;
    }
    names_read(&d->nvml, h, g);
    uuid_default(g);
    (void)snprintf(d->uuids[index], sizeof d->uuids[index], "%s", g->uuid);
    g->has_minor = told(g, NVML(&d->nvml, minor, h, &g->minor)) && g->minor <= MINOR_MAX;
    memory_read(&d->nvml, h, g);
    gauges_read(&d->nvml, h, g);
    processes_read(&d->nvml, h, g);
    ecc_read(&d->nvml, h, g);
    rows_read(&d->nvml, h, g);
    pages_read(&d->nvml, h, g);
    const bool recovered = recovery_read(&d->nvml, h, g);
    errors_read(d, g, d->listened[index], recovered);
    mig_read(d, s, g, h);
    for (struct gpu_device *part = g + 1; part < s->devices + s->count; part++) {
        errors_read(d, part, false, recovered);
    }
}

static struct status session_failed(struct gpu_snapshot *s, const char *what, int code)
{
    char text[32];
    bool none = code == NVML_DRIVER_NOT_LOADED || code == NVML_LIBRARY_NOT_FOUND;
    s->state = none ? GPU_STATE_NONE : GPU_STATE_FAILING;
    s->count = 0;
    (void)snprintf(s->why, sizeof s->why, "%s: %s", what, nvml_code_text(code, text));
    return status_of(STATUS_UNAVAILABLE);
}

struct status devices_read(struct devices *d, struct gpu_snapshot *s)
{
    unsigned count = 0;
    int code = NVML(&d->nvml, count, &count);
    if (code != NVML_SUCCESS) {
        return session_failed(s, "count the GPUs", code);
    }
    if (count != d->count_told) {
        return status_of(STATUS_CONFLICT);
    }
    s->count = 0;
    d->partitions_count = 0;
    s->cut = count > GPUS_MAX;
    s->why[0] = '\0';
    for (unsigned i = 0; i < d->count; i++) {
        whole_read(d, s, i);
    }
    s->state = s->count == 0 ? GPU_STATE_NONE : GPU_STATE_OK;
    if (s->count == 0) {
        (void)snprintf(s->why, sizeof s->why, "the driver reports no GPU");
    } else if (s->cut) {
        (void)snprintf(s->why, sizeof s->why, "only the first %d devices are shown", GPUS_MAX);
    }
    return status_ok();
}

/* ---- Sessions ---- */

static void versions_read(struct nvml *n, struct gpu_snapshot *s)
{
    char text[NVML_TEXT_BYTES + 1] = "";
    int cuda = 0;
    s->driver[0] = '\0';
    s->cuda[0] = '\0';
    if (NVML(n, driver_version, text, NVML_DRIVER_TEXT_BYTES) == NVML_SUCCESS) {
        text_take(s->driver, text);
    }
    if (NVML(n, cuda_version, &cuda) == NVML_SUCCESS && cuda > 0 && cuda < 1000000) {
        (void)snprintf(s->cuda, sizeof s->cuda, "%d.%d", cuda / 1000, cuda % 1000 / 10);
    }
}

static void listen_begin(struct devices *d)
{
    d->set = nullptr;
    if (NVML(&d->nvml, set_create, &d->set) != NVML_SUCCESS) {
        d->set = nullptr;
        return;
    }
    for (unsigned i = 0; i < d->count; i++) {
        d->listened[i] = d->handles[i] != nullptr && NVML(&d->nvml, set_register, d->handles[i],
                                                          NVML_EVENT_XID, d->set) == NVML_SUCCESS;
    }
}

struct status devices_begin(struct devices *d, const char *path, struct gpu_snapshot *s)
{
    struct errmsg msg = {};
    *s = (struct gpu_snapshot){.state = GPU_STATE_NONE};
    struct status status = nvml_open(&d->nvml, path, &msg);
    if (!status_is_ok(status)) {
        s->state = status.code == STATUS_NOT_FOUND ? GPU_STATE_NONE : GPU_STATE_FAILING;
        (void)snprintf(s->why, sizeof s->why, "%.*s", GPU_TEXT_BYTES - 1, msg.text);
        return status;
    }
    int code = NVML(&d->nvml, init);
    if (code != NVML_SUCCESS) {
        nvml_close(&d->nvml);
        return session_failed(s, "start NVML", code);
    }
    d->begun = true;
    versions_read(&d->nvml, s);
    nvml_directory(&d->nvml, s->directory);
    code = NVML(&d->nvml, count, &d->count_told);
    if (code != NVML_SUCCESS) {
        return session_failed(s, "count the GPUs", code);
    }
    d->count = d->count_told < GPUS_MAX ? d->count_told : GPUS_MAX;
    for (unsigned i = 0; i < d->count; i++) {
        d->listened[i] = false;
        d->uuids[i][0] = '\0';
        d->handles[i] = nullptr;
        d->codes[i] = NVML(&d->nvml, by_index, i, &d->handles[i]);
        if (d->codes[i] != NVML_SUCCESS) {
            d->handles[i] = nullptr;
        }
    }
    listen_begin(d);
    return status_ok();
}

static bool listens(const struct devices *d)
{
    for (unsigned i = 0; d->set != nullptr && d->nvml.set_wait != nullptr && i < d->count; i++) {
        if (d->listened[i]) {
            return true;
        }
    }
    return false;
}

/* The compute instances of a GPU instance share its memory, so an error counts for all of them. An
 * error of no known instance counts for the whole GPU. */
static void event_record(struct devices *d, unsigned index, const struct nvml_event *event)
{
    const uint32_t xid = event->data > UINT32_MAX ? 0 : (uint32_t)event->data;
    bool contained = false;
    for (const struct gpu_partition *p = d->partitions; p < d->partitions + d->partitions_count;
         p++) {
        if (p->index == index && p->gpu_instance == event->gpu_instance) {
            errors_add(d, p->uuid, xid);
            contained = true;
        }
    }
    if (!contained) {
        errors_add(d, d->uuids[index], xid);
    }
}

bool devices_listen(struct devices *d, uint32_t wait_ms, bool *waited)
{
    struct nvml_event event = {.gpu_instance = NVML_NO_INSTANCE};
    *waited = false;
    if (!listens(d)) {
        return false;
    }
    int code = NVML(&d->nvml, set_wait, d->set, &event, wait_ms);
    *waited = code == NVML_TIMEOUT;
    if (code != NVML_SUCCESS || (event.type & NVML_EVENT_XID) == 0) {
        return false;
    }
    for (unsigned i = 0; i < d->count; i++) {
        if (d->handles[i] == event.device && event.device != nullptr && d->uuids[i][0] != '\0') {
            event_record(d, i, &event);
            return true;
        }
    }
    return false;
}

void devices_end(struct devices *d)
{
    if (d->begun) {
        if (d->set != nullptr) {
            (void)NVML(&d->nvml, set_free, d->set);
            d->set = nullptr;
        }
        (void)NVML(&d->nvml, shutdown);
        d->begun = false;
    }
    d->count = 0;
    d->count_told = 0;
    nvml_close(&d->nvml);
}
