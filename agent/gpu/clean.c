#include "agent/gpu/clean.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

static const char pending_text[] = "is being checked after its last instance";

static struct clean_device *device_of(struct clean *c, const char *uuid)
{
    for (size_t i = 0; i < c->count; i++) {
        if (strcmp(c->devices[i].uuid, uuid) == 0) {
            return &c->devices[i];
        }
    }
    return nullptr;
}

/* Devices that went away make room: those that nobody holds. */
static void sweep(struct clean *c)
{
    size_t kept = 0;
    for (size_t i = 0; i < c->count; i++) {
        if (c->devices[i].here || c->devices[i].held) {
            c->devices[kept++] = c->devices[i];
        }
    }
    c->count = kept;
}

/* NULL: there are too many, which means that most are not there any more. */
static struct clean_device *device_get(struct clean *c, const char *uuid)
{
    struct clean_device *d = device_of(c, uuid);
    if (d == nullptr && c->count == countof(c->devices)) {
        sweep(c);
    }
    if (d == nullptr && c->count < countof(c->devices)) {
        d = &c->devices[c->count++];
        *d = (struct clean_device){.here = true};
        (void)snprintf(d->uuid, sizeof d->uuid, "%s", uuid);
    }
    return d;
}

/* The reason is set at once, so that no start gets in between. */
static void judgement_await(struct clean_device *d, uint64_t due)
{
    d->pending = true;
    d->due = due;
    (void)snprintf(d->why, sizeof d->why, "%s", pending_text);
}

void clean_use(struct clean *c, const char *const *uuids, size_t count, uint64_t due)
{
    for (size_t i = 0; i < c->count; i++) {
        c->devices[i].leaves = c->devices[i].held;
        c->devices[i].held = false;
    }
    for (size_t k = 0; k < count; k++) {
        struct clean_device *d = device_get(c, uuids[k]);
        if (d != nullptr) {
            d->held = true;
            d->pending = false;
            d->why[0] = '\0';
        }
    }
    for (size_t i = 0; i < c->count; i++) {
        struct clean_device *d = &c->devices[i];
        if (d->leaves && !d->held) {
            judgement_await(d, due);
        }
    }
}

void clean_lend(struct clean *c, const char *uuid)
{
    struct clean_device *d = device_of(c, uuid);
    if (d != nullptr) {
        d->lent = true;
    }
}

void clean_take_back(struct clean *c, const char *uuid, uint64_t due)
{
    struct clean_device *d = device_of(c, uuid);
    if (d != nullptr && d->lent) {
        d->lent = false;
        judgement_await(d, due);
    }
}

static unsigned long long mib(uint64_t bytes)
{
    return (unsigned long long)(bytes >> 20);
}

/* Why the device is dirty, as it is now; "" when it is clean. */
static void judge(struct clean_device *d, const struct gpu_report *r, char *why, size_t size)
{
    bool memory = (r->known & GPU_KNOWS_MEMORY) != 0;
    bool processes = (r->known & GPU_KNOWS_PROCESSES) != 0;
    const uint32_t computing = r->processes - r->graphics;
    why[0] = '\0';
    if (!memory && !processes) {
        (void)snprintf(why, size, "the driver reports neither its memory nor its processes");
    } else if (processes && computing > 0) {
        (void)snprintf(why, size, "%u process%s that %s not part of any instance", computing,
                       computing == 1 ? "" : "es", computing == 1 ? "is" : "are");
    } else if (processes && r->graphics > 0) {
        return; /* The desktop's memory changes with each window. */
    } else if (memory && d->measured &&
               r->memory_used_bytes > d->baseline + CLEAN_TOLERANCE_BYTES) {
        (void)snprintf(why, size, "%llu MiB in use, %llu when it was idle",
                       mib(r->memory_used_bytes), mib(d->baseline));
    } else if (memory && (!d->measured || r->memory_used_bytes < d->baseline)) {
        d->baseline = r->memory_used_bytes;
        d->measured = true;
    }
}

/* True: another reason than before. */
static bool device_read(struct clean_device *d, const struct gpu_report *r, uint64_t number)
{
    char why[GPU_TEXT_BYTES] = "";
    if (d->lent) {
        return false;
    }
    if (!d->held && d->pending && number < d->due) {
        (void)snprintf(why, sizeof why, "%s", pending_text);
    } else if (!d->held) {
        d->pending = false;
        judge(d, r, why, sizeof why);
    }
    bool changed = strcmp(d->why, why) != 0;
    memcpy(d->why, why, sizeof why);
    return changed;
}

bool clean_read(struct clean *c, struct gpu_inventory *i, uint64_t number)
{
    bool changed = false;
    bool now = i->state == GPU_STATE_OK || i->state == GPU_STATE_SIMULATED;
    for (size_t k = 0; k < c->count; k++) {
        c->devices[k].here = false;
    }
    for (size_t k = 0; k < i->gpus_count; k++) {
        struct clean_device *d = device_get(c, i->gpus[k].uuid);
        i->gpus[k].dirty = "";
        if (d == nullptr || i->gpus[k].mig) {
            continue;
        }
        d->here = true;
        changed = (now && device_read(d, &i->gpus[k], number)) || changed;
        i->gpus[k].dirty = d->why;
    }
    return changed;
}

bool clean_is_held(const struct clean *c, const char *uuid)
{
    for (size_t i = 0; i < c->count; i++) {
        if (strcmp(c->devices[i].uuid, uuid) == 0) {
            return c->devices[i].held;
        }
    }
    return false;
}

bool clean_waits(const struct clean *c)
{
    for (size_t i = 0; i < c->count; i++) {
        const struct clean_device *d = &c->devices[i];
        if (d->here && !d->held && (d->pending || d->why[0] != '\0')) {
            return true;
        }
    }
    return false;
}
