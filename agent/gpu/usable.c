#include "agent/gpu/usable.h"

#include "agent/gpu/gpu.h"
#include "proto/node_checks.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

static struct usable_device *device_find(struct usable *u, const char *uuid)
{
    for (size_t k = 0; k < u->count; k++) {
        if (strcmp(u->devices[k].uuid, uuid) == 0) {
            return &u->devices[k];
        }
    }
    return nullptr;
}

/* NULL: the table is full of checks that hang. */
static struct usable_device *device_get(struct usable *u, const char *uuid)
{
    struct usable_device *d = device_find(u, uuid);
    if (d == nullptr && u->count < countof(u->devices)) {
        d = &u->devices[u->count++];
        *d = (struct usable_device){.state = USABLE_UNCHECKED};
        (void)snprintf(d->uuid, sizeof d->uuid, "%s", uuid);
    }
    return d;
}

/* True: the device had passed. */
static bool doubt(struct usable_device *d)
{
    const bool passed = d->state == USABLE_PASSED;
    d->outdated = true;
    d->state = passed ? USABLE_UNCHECKED : d->state;
    return passed;
}

/* Forgets the devices that have gone, so that they are checked again if they return. */
static bool devices_follow(struct usable *u, const struct gpu_inventory *i, uint64_t setup)
{
    bool changed = false;
    size_t kept = 0;
    for (size_t k = 0; k < u->count; k++) {
        struct usable_device *d = &u->devices[k];
        const bool here = gpu_report_find(i, d->uuid) != nullptr;
        d->free = false;
        if (setup != u->setup || !here) {
            changed = doubt(d) || changed;
            d->due_us = 0;
            d->retry_ms = 0;
        }
        if (here || d->running) {
            u->devices[kept++] = *d;
        }
    }
    u->count = kept;
    u->setup = setup;
    return changed;
}

static void report_mark(struct gpu_report *r, const struct usable_device *d, bool free)
{
    if (d != nullptr && d->state == USABLE_FAILED && r->health == GPU_HEALTH_OK) {
        r->health = GPU_HEALTH_FAILED;
        r->why = d->why;
        r->fix = d->fix;
    } else if (free && (d == nullptr || d->state == USABLE_UNCHECKED)) {
        r->dirty = NODE_CHECKS_CUDA_PENDING;
    }
}

bool usable_read(struct usable *u, struct gpu_inventory *i, const struct clean *clean,
                 uint64_t setup)
{
    bool changed = devices_follow(u, i, setup);
    for (size_t k = 0; k < i->gpus_count; k++) {
        struct gpu_report *r = &i->gpus[k];
        if (r->mig || r->simulated) {
            continue;
        }
        const struct gpu_report *parent = gpu_report_find(i, r->parent);
        const uint64_t xids = r->xid_count + (parent != nullptr ? parent->xid_count : 0);
        const bool free =
            r->health == GPU_HEALTH_OK && r->dirty[0] == '\0' && !clean_is_held(clean, r->uuid);
        struct usable_device *d = device_get(u, r->uuid);
        if (d != nullptr) {
            const bool same = xids == d->xids && r->index == d->index &&
                              r->mig_index == d->mig_index && r->health == GPU_HEALTH_OK;
            changed = (!same && doubt(d)) || changed;
            d->index = r->index;
            d->mig_index = r->mig_index;
            d->xids = xids;
            d->free = free && i->state == GPU_STATE_OK;
        }
        report_mark(r, d, free);
    }
    return changed;
}

void usable_doubt(struct usable *u, const char *uuid)
{
    struct usable_device *d = device_find(u, uuid);
    if (d != nullptr) {
        (void)doubt(d);
    }
}

/* The longest due comes first, so that retries cannot keep other devices from their first check. */
const char *usable_take(struct usable *u, uint64_t now_us)
{
    struct usable_device *next = nullptr;
    for (struct usable_device *d = u->devices; d < u->devices + u->count; d++) {
        if (d->free && !d->running && d->state != USABLE_PASSED && d->due_us <= now_us &&
            (next == nullptr || d->due_us < next->due_us)) {
            next = d;
        }
    }
    if (next == nullptr) {
        return nullptr;
    }
    next->running = true;
    next->outdated = false;
    return next->uuid;
}

void usable_record(struct usable *u, const char *uuid, const char *why, const char *fix,
                   uint64_t now_us)
{
    struct usable_device *d = device_find(u, uuid);
    if (d == nullptr) {
        return;
    }
    if (why == nullptr) {
        d->state = d->outdated ? USABLE_UNCHECKED : USABLE_PASSED;
        d->retry_ms = 0;
        return;
    }
    d->state = USABLE_FAILED;
    (void)snprintf(d->why, sizeof d->why, "%s", why);
    (void)snprintf(d->fix, sizeof d->fix, "%s", fix);
    d->retry_ms = d->retry_ms == 0 ? USABLE_RETRY_MS_MIN : 2 * d->retry_ms;
    d->retry_ms = d->retry_ms < USABLE_RETRY_MS_MAX ? d->retry_ms : USABLE_RETRY_MS_MAX;
    d->due_us = now_us + d->retry_ms * UINT64_C(1000);
}

void usable_release(struct usable *u, const char *uuid)
{
    struct usable_device *d = device_find(u, uuid);
    if (d != nullptr) {
        d->running = false;
    }
}
