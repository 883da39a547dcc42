#include "scheduler/placement/node_tree.h"

#include "common/check.h"

#include <stdlib.h>

#define MOST(a, b) ((a) > (b) ? (a) : (b))
#define LEAST(a, b) ((a) < (b) ? (a) : (b))

struct node_name node_name_of(const char *text)
{
    struct node_name name = {.text = text};
    for (size_t i = 0; i < sizeof name.head && text[i] != '\0'; i++) {
        name.head[i / 8] |= (uint64_t)(uint8_t)text[i] << (56 - i % 8 * 8);
    }
    return name;
}

static inline void offer_join(struct node_offer *restrict a, const struct node_offer *restrict b)
{
    a->cpu_millis = MOST(a->cpu_millis, b->cpu_millis);
    a->memory_bytes = MOST(a->memory_bytes, b->memory_bytes);
    a->marks |= b->marks;
    a->kinds |= b->kinds;
    a->reads = MOST(a->reads, b->reads);
    a->gap_millis = MOST(a->gap_millis, b->gap_millis);
    a->idle = MOST(a->idle, b->idle);
    a->devices = LEAST(a->devices, b->devices);
    a->cpu_share = MOST(a->cpu_share, b->cpu_share);
    a->memory_share = MOST(a->memory_share, b->memory_share);
    a->both_shares = MOST(a->both_shares, b->both_shares);
    a->cpu_unit = LEAST(a->cpu_unit, b->cpu_unit);
    a->memory_unit = LEAST(a->memory_unit, b->memory_unit);
    if (node_name_compare(&b->name, &a->name) < 0) {
        a->name = b->name;
    }
}

bool node_offer_equals(const struct node_offer *a, const struct node_offer *b)
{
    return a->cpu_millis == b->cpu_millis && a->memory_bytes == b->memory_bytes &&
           a->marks == b->marks && a->kinds == b->kinds && a->reads == b->reads &&
           a->gap_millis == b->gap_millis && a->idle == b->idle && a->devices == b->devices &&
           a->cpu_share == b->cpu_share && a->memory_share == b->memory_share &&
           a->both_shares == b->both_shares && a->cpu_unit == b->cpu_unit &&
           a->memory_unit == b->memory_unit && node_name_compare(&a->name, &b->name) == 0;
}

static int height(const struct node_branch *b)
{
    return b == nullptr ? 0 : b->height;
}

static void sum_up(struct node_branch *b)
{
    struct node_offer all = b->own;
    int below = 0;
    for (int side = 0; side < 2; side++) {
        if (b->sides[side] != nullptr) {
            offer_join(&all, &b->sides[side]->all);
            below = MOST(below, b->sides[side]->height);
        }
    }
    b->all = all;
    b->height = below + 1;
}

/* The branch on that side takes the place of b. */
static struct node_branch *lift(struct node_branch *b, int side)
{
    struct node_branch *top = b->sides[side];
    b->sides[side] = top->sides[!side];
    top->sides[!side] = b;
    sum_up(b);
    sum_up(top);
    return top;
}

static struct node_branch *balance(struct node_branch *b)
{
    const int lean = height(b->sides[1]) - height(b->sides[0]);
    if (abs(lean) < 2) {
        sum_up(b);
        return b;
    }
    const int side = lean > 0;
    struct node_branch *tall = b->sides[side];
    if (height(tall->sides[!side]) > height(tall->sides[side])) {
        b->sides[side] = lift(tall, !side);
    }
    return lift(b, side);
}

static bool is_behind(const struct node_branch *a, const struct node_branch *b)
{
    for (size_t i = 0; i < NODE_ORDER_WORDS; i++) {
        if (a->order[i] != b->order[i]) {
            return a->order[i] > b->order[i];
        }
    }
    const int names = node_name_compare(&a->own.name, &b->own.name);
    return names != 0 ? names > 0 : a->id > b->id;
}

static struct node_branch *with(struct node_branch *top, struct node_branch *b)
{
    if (top == nullptr) {
        return b;
    }
    node_branch_prefetch(top);
    const int side = is_behind(b, top), before = height(top->sides[side]);
    top->sides[side] = with(top->sides[side], b);
    if (top->sides[side]->height != before) {
        return balance(top);
    }
    offer_join(&top->all, &b->own);
    return top;
}

static struct node_branch *without_first(struct node_branch *top, struct node_branch **first)
{
    if (top->sides[0] == nullptr) {
        *first = top;
        return top->sides[1];
    }
    top->sides[0] = without_first(top->sides[0], first);
    return balance(top);
}

static struct node_branch *without(struct node_branch *top, const struct node_branch *b)
{
    CHECK(top != nullptr);
    node_branch_prefetch(top);
    if (top != b) {
        const int side = is_behind(b, top);
        top->sides[side] = without(top->sides[side], b);
        return balance(top);
    }
    if (b->sides[1] == nullptr) {
        return b->sides[0];
    }
    struct node_branch *heir;
    struct node_branch *rest = without_first(b->sides[1], &heir);
    heir->sides[0] = b->sides[0];
    heir->sides[1] = rest;
    return balance(heir);
}

void node_tree_insert(struct node_tree *t, struct node_branch *b)
{
    b->sides[0] = b->sides[1] = nullptr;
    sum_up(b);
    t->root = with(t->root, b);
    t->count++;
}

void node_tree_remove(struct node_tree *t, struct node_branch *b)
{
    t->root = without(t->root, b);
    t->count--;
    b->height = 0;
}

static void refresh(struct node_branch *b)
{
    if (b != nullptr) {
        refresh(b->sides[0]);
        refresh(b->sides[1]);
        sum_up(b);
    }
}

void node_tree_refresh(struct node_tree *t)
{
    refresh(t->root);
}

/* Returns how many nodes the branch has. *last: the one before them, then the last of them. */
static size_t check(const struct node_branch *b, const struct node_branch **last)
{
    if (b == nullptr) {
        return 0;
    }
    const size_t before = check(b->sides[0], last);
    struct node_branch again = *b;
    sum_up(&again);
    CHECK(again.height == b->height && node_offer_equals(&again.all, &b->all));
    CHECK(abs(height(b->sides[0]) - height(b->sides[1])) < 2);
    CHECK(*last == nullptr || is_behind(b, *last));
    *last = b;
    return before + 1 + check(b->sides[1], last);
}

void node_tree_check(const struct node_tree *t)
{
    const struct node_branch *last = nullptr;
    CHECK(check(t->root, &last) == t->count);
}
