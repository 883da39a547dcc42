/* Keeps each node that takes instances in its tree, and one with GPUs in the packer too. */
#include "scheduler/placement/fleet_internal.h"

#include <stdcountof.h>

enum {
    SIZE_BITS = 11, /* Machines of one type differ in the lower bits of their memory. */
    GAP_STEP_MILLIS = 125,
    KINDS_PRIME = 2039,
};

static bool takes_instances(const struct fleet_node *n)
{
    return n->ready && n->normal && n->use.cpu_millis <= n->cpu_millis &&
           n->use.memory_bytes <= n->memory_bytes;
}

static double unit_of(uint64_t total)
{
    return total == 0 ? 0 : SHARE_ONE / (double)total;
}

static uint64_t marks_of(const struct fleet *f, const struct fleet_node *n)
{
    return (n->tags.marks ^ f->tags.inverted) | n->able | (n->devices.shared ? ABLE_SHARES : 0);
}

static struct node_offer offer_of(const struct fleet *f, const struct fleet_node *n)
{
    struct node_offer o = {.cpu_millis = n->cpu_millis - n->use.cpu_millis,
                           .memory_bytes = n->memory_bytes - n->use.memory_bytes,
                           .marks = marks_of(f, n),
                           .reads = n->reads,
                           .devices = (uint8_t)n->devices.count,
                           .cpu_unit = unit_of(n->cpu_millis),
                           .memory_unit = unit_of(n->memory_bytes),
                           .name = n->name};
    o.cpu_share = (double)o.cpu_millis * o.cpu_unit;
    o.memory_share = (double)o.memory_bytes * o.memory_unit;
    o.both_shares = o.cpu_share + o.memory_share;
    for (uint32_t i = 0; i < n->devices.count; i++) {
        const uint16_t rest = (uint16_t)device_rest(&n->devices.all[i]);
        o.kinds |= rest > 0 ? n->devices.all[i].kind->bit : 0;
        o.gap_millis = rest > o.gap_millis ? rest : o.gap_millis;
        o.idle = (uint8_t)(o.idle + (rest == DEVICE_MILLIS));
    }
    return o;
}

static uint64_t size_class(uint64_t amount)
{
    const int low = amount >> SIZE_BITS == 0 ? 0 : 64 - SIZE_BITS - __builtin_clzll(amount);
    return (uint64_t)low << SIZE_BITS | amount >> low;
}

/* Nodes lie together that have the same devices left, then the same size, then are short of the
 * same resource. Among them the emptier come first. */
static void order_set(struct node_branch *b, const struct fleet_node *n)
{
    const struct node_offer *o = &b->own;
    const struct {
        uint64_t value;
        int bits;
    } fields[] = {{o->idle, 7},
                  {o->gap_millis / GAP_STEP_MILLIS, 4},
                  {o->devices, 7},
                  {o->kinds % KINDS_PRIME, 11},
                  {size_class(n->cpu_millis), 6 + SIZE_BITS},
                  {size_class(n->memory_bytes), 6 + SIZE_BITS},
                  {o->cpu_share < o->memory_share, 1}};
    b->order[0] = 0;
    for (size_t i = 0; i < countof(fields); i++) {
        b->order[0] = b->order[0] << fields[i].bits | fields[i].value;
    }
    b->order[1] = ~(uint64_t)(o->both_shares * 1024) << 32 | (uint32_t)o->cpu_millis;
    b->id = n->id;
}

/* Bounds over nodes of one size are tight, those over several are not. */
static struct node_tree *tree_of(struct fleet *f, const struct node_branch *b)
{
    return b->own.devices > 0
               ? &f->with_gpus
               : &f->plain[(b->order[0] * UINT64_C(0x9e3779b97f4a7c15) >> 32) % FLEET_PLAIN_TREES];
}

static void tree_leave(struct fleet *f, struct fleet_node *n)
{
    if (n->branch.height > 0) {
        node_tree_remove(tree_of(f, &n->branch), &n->branch);
    }
}

void fleet_index_drop(struct fleet *f, struct fleet_node *n)
{
    tree_leave(f, n);
    if (n->packed != nullptr) {
        packer_remove(f->packer, n->packed);
        n->packed = nullptr;
    }
}

static void pack(struct fleet *f, struct fleet_node *n)
{
    const struct vacancy v = {(float)n->branch.own.cpu_millis, (float)n->branch.own.memory_bytes,
                              &n->devices};
    if (f->packer == nullptr) {
        f->packer = packer_new(&f->tags, f->policy);
    }
    if (n->packed == nullptr) {
        n->packed = packer_add(f->packer, n, &v);
    } else {
        packer_update(f->packer, n->packed, &v);
    }
}

void fleet_index_put(struct fleet *f, struct fleet_node *n)
{
    if (!takes_instances(n)) {
        fleet_index_drop(f, n);
        return;
    }
    tree_leave(f, n);
    n->branch.own = offer_of(f, n);
    order_set(&n->branch, n);
    node_tree_insert(tree_of(f, &n->branch), &n->branch);
    if (n->devices.count > 0 && !f->is_copy) {
        pack(f, n);
    }
}

bool fleet_index_mark(struct fleet *f, struct tag *tag)
{
    if (tag->mark == 0 && tag->carriers_count <= FLEET_FEW_NODES_MAX) {
        return false;
    }
    if (tags_mark(&f->tags, tag, f->decisions)) {
        for (struct fleet_node *n = f->nodes; n != nullptr; n = n->next) {
            n->branch.own.marks = marks_of(f, n);
        }
        for (size_t i = 0; i < FLEET_PLAIN_TREES; i++) {
            node_tree_refresh(&f->plain[i]);
        }
        node_tree_refresh(&f->with_gpus);
    }
    return tag->mark != 0;
}

void fleet_index_check(const struct fleet *f)
{
    size_t plain = 0, with_gpus = 0;
    for (const struct fleet_node *n = f->nodes; n != nullptr; n = n->next) {
        CHECK(takes_instances(n) == (n->branch.height > 0));
        CHECK((n->packed != nullptr) == (takes_instances(n) && n->devices.count > 0));
        if (takes_instances(n)) {
            const struct node_offer offer = offer_of(f, n);
            CHECK(node_offer_equals(&offer, &n->branch.own));
            plain += n->devices.count == 0;
            with_gpus += n->devices.count > 0;
        }
    }
    for (size_t i = 0; i < FLEET_PLAIN_TREES; i++) {
        node_tree_check(&f->plain[i]);
        plain -= f->plain[i].count;
    }
    node_tree_check(&f->with_gpus);
    CHECK(plain == 0 && with_gpus == f->with_gpus.count);
    CHECK(with_gpus == (f->packer == nullptr ? 0 : packer_check(f->packer)));
}
