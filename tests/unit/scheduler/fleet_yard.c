#include "tests/unit/scheduler/fleet_yard.h"

#include "common/mem.h"

#include <stdcountof.h>
#include <stdio.h>

static struct {
    struct fleet *fleet;
    struct yard_node *nodes;
    struct yard_function *functions;
    struct yard_instance *instances;
    uint32_t revisions;
} yard;

struct fleet *yard_fleet(void)
{
    if (yard.fleet == nullptr) {
        yard.fleet = fleet_new();
    }
    return yard.fleet;
}

int yard_clear(void **)
{
    fleet_check(yard_fleet());
    for (struct yard_node *n = yard.nodes; n != nullptr; n = n->next) {
        n->facts.ready = false;
        yard_describe(n);
    }
    for (struct yard_instance *i; (i = yard.instances) != nullptr; mem_free(i)) {
        yard.instances = i->next;
        yard_stop(i);
    }
    for (struct yard_function *f; (f = yard.functions) != nullptr; mem_free(f)) {
        yard.functions = f->next;
        fleet_group_free(yard.fleet, f->group);
    }
    for (struct yard_node *n; (n = yard.nodes) != nullptr; mem_free(n)) {
        yard.nodes = n->next;
        fleet_node_remove(yard.fleet, n->node);
        mem_free(n->inventory.gpus);
    }
    fleet_free(yard.fleet);
    yard.fleet = nullptr;
    return 0;
}

struct yard_node *yard_node(const char *name)
{
    struct yard_node *n = mem_must(mem_zalloc(1, sizeof *n));
    (void)snprintf(n->name, sizeof n->name, "%s", name);
    n->node = fleet_node_add(yard_fleet(), n->name, n);
    n->facts = (struct fleet_facts){.ready = true, .labels = n->labels};
    n->next = yard.nodes;
    yard.nodes = n;
    yard_resize(n, 1000, 1000);
    return n;
}

void yard_describe(struct yard_node *n)
{
    fleet_node_describe(yard.fleet, n->node, &n->facts);
}

void yard_resize(struct yard_node *n, uint64_t cpu_millis, uint64_t memory_bytes)
{
    n->facts.cpu_millis = cpu_millis;
    n->facts.memory_bytes = memory_bytes;
    yard_describe(n);
}

void yard_label(struct yard_node *n, const char *key, const char *value)
{
    assert_true(n->facts.labels_count < countof(n->labels));
    n->labels[n->facts.labels_count++] = (struct pair){.key = key, .value = value};
    yard_describe(n);
}

static const char *uuid_of(size_t index)
{
    static char uuids[GPUS_MAX][4];
    assert_true(index < GPUS_MAX);
    (void)snprintf(uuids[index], sizeof uuids[index], "%u", (unsigned)index);
    return uuids[index];
}

struct yard_node *yard_gpus(struct yard_node *n, size_t count, const char *model, uint64_t memory)
{
    struct gpu_inventory *v = &n->inventory;
    v->gpus = mem_must(mem_realloc(v->gpus, (v->gpus_count + count) * sizeof *v->gpus));
    for (size_t i = 0; i < count; i++, v->gpus_count++) {
        v->gpus[v->gpus_count] = (struct gpu_report){.uuid = uuid_of(v->gpus_count),
                                                     .model = model,
                                                     .parent = "",
                                                     .profile = "",
                                                     .memory_bytes = memory};
    }
    v->state = GPU_STATE_OK;
    v->shared = true;
    n->facts.gpus = v;
    yard_describe(n);
    return n;
}

struct yard_function *yard_function(const char *name, uint32_t cpu_millis, uint64_t memory_bytes)
{
    struct yard_function *f = mem_must(mem_zalloc(1, sizeof *f));
    const uint32_t number = ++yard.revisions;
    f->group = fleet_group_new(yard_fleet(), name);
    f->spec = (struct function_spec){.cpu_millis = cpu_millis, .memory_bytes = memory_bytes};
    f->revision = (struct digest){{0, (uint8_t)number, (uint8_t)(number >> 8)}};
    f->next = yard.functions;
    yard.functions = f;
    yard_ask(f);
    return f;
}

struct yard_function *yard_gpu_function(uint32_t count, uint32_t share_millis, const char *model)
{
    struct yard_function *f = yard_function("gpu", 10, 10);
    f->spec.gpu_count = count;
    f->spec.gpu_share_millis = share_millis;
    f->spec.gpu_model = model;
    yard_ask(f);
    return f;
}

void yard_ask(struct yard_function *f)
{
    fleet_group_ask(yard.fleet, f->group, &f->spec, &f->revision, f->image);
}

const char *yard_where(struct yard_function *f)
{
    struct fleet_choice choice;
    if (!fleet_choose(yard.fleet, f->group, YARD_NOW_US, &choice)) {
        return "nowhere";
    }
    return ((const struct yard_node *)fleet_node_owner(choice.node))->name;
}

static struct yard_instance *take(struct yard_function *f, const struct fleet_choice *choice)
{
    struct yard_instance *i = mem_must(mem_zalloc(1, sizeof *i));
    struct text uuids[GPUS_MAX];
    for (size_t k = 0; k < f->spec.gpu_count; k++) {
        i->gpus[k] = choice->gpus[k];
        uuids[k].text = uuid_of(choice->gpus[k]);
    }
    i->node = fleet_node_owner(choice->node);
    i->hold = fleet_take(yard.fleet, f->group, choice->node,
                         &(struct fleet_claim){.revision = &f->revision,
                                               .spec = &f->spec,
                                               .cpu_millis = f->spec.cpu_millis,
                                               .memory_bytes = f->spec.memory_bytes,
                                               .gpus = uuids,
                                               .gpus_count = f->spec.gpu_count,
                                               .gpu_share_millis = f->spec.gpu_share_millis,
                                               .owner = i});
    i->next = yard.instances;
    yard.instances = i;
    return i;
}

struct yard_instance *yard_start(struct yard_function *f)
{
    struct fleet_choice choice;
    assert_true(fleet_choose(yard.fleet, f->group, YARD_NOW_US, &choice));
    return take(f, &choice);
}

struct yard_instance *yard_report(struct yard_function *f, struct yard_node *n, size_t first_gpu)
{
    struct fleet_choice choice = {.node = n->node};
    for (size_t k = 0; k < f->spec.gpu_count; k++) {
        choice.gpus[k] = first_gpu + k;
    }
    return take(f, &choice);
}

struct yard_instance *yard_load(struct yard_node *n, uint32_t cpu_millis, uint64_t memory_bytes)
{
    return yard_report(yard_function("load", cpu_millis, memory_bytes), n, 0);
}

void yard_stop(struct yard_instance *i)
{
    if (i->hold != nullptr) {
        fleet_give(yard.fleet, i->hold);
        i->hold = nullptr;
    }
}

uint32_t yard_failing(const struct yard_function *f, const struct yard_node *n)
{
    return fleet_failing(f->group, n->node, nullptr, 0);
}
