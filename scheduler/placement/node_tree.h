/* The nodes that take instances, in a balanced tree (AVL) whose every branch knows the best that
 * any of its nodes offers. A search leaves out each branch that cannot fit, or cannot win. Nodes
 * that are alike lie side by side, the emptiest first, which makes these bounds tight.
 *
 * Thread: the fleet's. */
#ifndef SCHEDULER_PLACEMENT_NODE_TREE_H
#define SCHEDULER_PLACEMENT_NODE_TREE_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* head: its first 16 bytes as numbers, which settle most comparisons. */
struct node_name {
    uint64_t head[2];
    const char *text;
};

/* Of a branch: the most of each, unless it says otherwise. Shares are in millionths. */
struct node_offer {
    uint64_t cpu_millis, memory_bytes; /* free */
    uint64_t marks;                    /* of tags, and what it is able to do */
    uint64_t kinds;                    /* of devices that are not used up */
    uint32_t reads;
    uint16_t gap_millis;                         /* free on one device */
    uint8_t idle;                                /* devices */
    uint8_t devices;                             /* the fewest */
    double cpu_share, memory_share, both_shares; /* free */
    double cpu_unit, memory_unit;                /* the least share that one of each is */
    struct node_name name;                       /* the smallest */
};

enum { NODE_ORDER_WORDS = 2 };

/* What a way down the tree reads comes first. */
struct node_branch {
    struct node_branch *sides[2];
    uint64_t order[NODE_ORDER_WORDS]; /* then the name, then the id */
    int height;                       /* 0: it is in no tree */
    struct node_offer all, own;
    uint64_t id;
};

struct node_tree {
    struct node_branch *root;
    size_t count;
};

struct node_name node_name_of(const char *text);

static inline int node_name_compare(const struct node_name *a, const struct node_name *b)
{
    if (a->head[0] != b->head[0]) {
        return a->head[0] < b->head[0] ? -1 : 1;
    }
    if (a->head[1] != b->head[1]) {
        return a->head[1] < b->head[1] ? -1 : 1;
    }
    return a->text == b->text ? 0 : strcmp(a->text, b->text);
}

/* Has the processor fetch both sides, of which a way down reads one soon and the other later. */
static inline void node_branch_prefetch(const struct node_branch *b)
{
    for (size_t at = 0; at < offsetof(struct node_branch, own); at += 64) {
        __builtin_prefetch((const void *)((uintptr_t)b->sides[0] + at));
        __builtin_prefetch((const void *)((uintptr_t)b->sides[1] + at));
    }
}

/* own, order and id are set, and stay so while it is in the tree. */
void node_tree_insert(struct node_tree *t, struct node_branch *b);
void node_tree_remove(struct node_tree *t, struct node_branch *b);
/* Sums up all branches again, after marks in own have changed. */
void node_tree_refresh(struct node_tree *t);
bool node_offer_equals(const struct node_offer *a, const struct node_offer *b);
/* Aborts unless the tree is in order, balanced and summed up. */
void node_tree_check(const struct node_tree *t);

#endif
