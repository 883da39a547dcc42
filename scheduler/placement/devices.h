/* A node's GPUs as the fleet keeps them: those that could be given at some time, the ones with the
 * least memory first, and how much of each is held. gpu_fit.h says what a device is.
 *
 * Thread: the fleet's. */
#ifndef SCHEDULER_PLACEMENT_DEVICES_H
#define SCHEDULER_PLACEMENT_DEVICES_H

#include "proto/message.h"
#include "scheduler/placement/tags.h"

enum { DEVICE_MILLIS = 1000, DEVICE_COLUMNS_MAX = 64 };

struct fleet_group;

/* What an instance needs of a node. */
struct shape {
    uint64_t memory_bytes, gpu_memory_bytes;
    struct tag *model; /* NULL: any */
    uint32_t cpu_millis;
    uint32_t gpus;
    uint32_t gpu_millis; /* of each: DEVICE_MILLIS, a share of the only one, or 0 without any */
};

/* A shape without its padding. */
#define SHAPE_KEY_BYTES (offsetof(struct shape, gpu_millis) + sizeof(uint32_t))

static inline bool shape_shares(const struct shape *s)
{
    return s->gpus > 0 && s->gpu_millis < DEVICE_MILLIS;
}

static inline bool shape_equals(const struct shape *a, const struct shape *b)
{
    return a->cpu_millis == b->cpu_millis && a->memory_bytes == b->memory_bytes &&
           a->gpus == b->gpus && a->gpu_millis == b->gpu_millis && a->model == b->model &&
           a->gpu_memory_bytes == b->gpu_memory_bytes;
}

/* Devices that no function can tell apart. */
struct device_kind {
    struct gpu_report report; /* what gpu_is_of_kind reads */
    uint64_t bit;             /* in sets of kinds; of more than 64 kinds, some have the same */
    size_t references;
    uint64_t asked_model; /* the id of the last model that was compared, and the answer */
    bool is_that_model;
    uint64_t mix_version; /* gpu_mix_columns_of keeps its answer here */
    float columns[DEVICE_COLUMNS_MAX];
    struct device_kind *prev, *next;
};

struct device_kinds {
    struct device_kind *all;
    uint64_t made;
};

struct device_use {
    uint32_t millis;
    const struct fleet_group *sharer; /* NULL unless all its holds are shares of this one */
};

struct device {
    struct device_kind *kind;
    struct device_use use;
    bool dirty;
    uint8_t index; /* in the inventory */
    char *uuid;
};

struct placement_devices {
    struct device *all;
    uint32_t count;
    bool shared;
};

/* What is free of a node. */
struct vacancy {
    float cpu_millis, memory_bytes;
    const struct placement_devices *devices;
};

/* The devices that a policy would give, as bits, and what that costs. */
struct device_move {
    uint64_t devices;
    float cost;
};

bool device_kind_is_model(struct device_kind *k, const struct tag *model);

static inline bool device_kind_suits(struct device_kind *k, const struct shape *s)
{
    return k->report.memory_bytes >= s->gpu_memory_bytes &&
           (s->model == nullptr || device_kind_is_model(k, s->model));
}

/* The bits of the kinds that suit. */
uint64_t device_kinds_suiting(const struct device_kinds *kinds, const struct shape *s);

/* Whether devices_init would make the same of this inventory, which may be NULL. */
bool devices_match(const struct placement_devices *d, const struct gpu_inventory *inventory);
/* Nothing is held of them. */
void devices_init(struct placement_devices *d, struct device_kinds *kinds,
                  const struct gpu_inventory *inventory);
void devices_close(struct placement_devices *d, struct device_kinds *kinds);

/* Whether what is left of a device is enough for an instance of the group. */
static inline bool device_use_admits(struct device_use use, const struct fleet_group *g,
                                     const struct shape *s)
{
    return use.millis == 0 || (use.sharer == g && use.millis + s->gpu_millis <= DEVICE_MILLIS);
}

/* The thousandths that somebody could still have. */
static inline uint32_t device_rest(const struct device *d)
{
    const bool open =
        d->use.millis == 0 || (d->use.sharer != nullptr && d->use.millis < DEVICE_MILLIS);
    return open && !d->dirty ? DEVICE_MILLIS - d->use.millis : 0;
}

/* As bits: the whole devices that s gets, or those among which its share has the choice, which are
 * the group's own and the first idle one. 0: there are too few. g: NULL stands for every group. */
uint64_t devices_options(const struct placement_devices *d, const struct fleet_group *g,
                         const struct shape *s);

#endif
