/* Texts and digests that placement compares, each kept once, so that equal ones are one pointer. A
 * tag lists the nodes that carry it, and a node's tag_set lists its tags.
 *
 * Thread: the fleet's. */
#ifndef SCHEDULER_PLACEMENT_TAGS_H
#define SCHEDULER_PLACEMENT_TAGS_H

#include "common/hash.h"

enum tag_sort {
    TAG_KEY,   /* of a label */
    TAG_LABEL, /* its value, below the tag of its key */
    TAG_FUNCTION,
    TAG_MODEL, /* the words by which a function asks for a GPU */
    TAG_SNAPSHOT,
    TAG_IMAGE,
    TAG_CACHE, /* by its qualified name */
    TAG_DIRECTORY,
    TAG_NAMESPACE, /* its reserved nodes carry it */
    TAG_WRITABLE_ROOT,
    TAG_EGRESS,
    TAG_TAKEN,  /* by a group that spreads over nodes: it has an instance there */
    TAG_OPENED, /* by a group: a device there has room for another of its shares */
};

struct tag_set;

struct tag {
    uint64_t id;   /* never given twice */
    uint64_t mark; /* its bit in the summaries of node_tree.h; 0: it has none */
    struct tag_set **carriers;
    size_t carriers_count, carriers_capacity;
    size_t references;
    size_t shunned;     /* of a function: how often anti_affinity names it */
    struct tag *key;    /* of a label */
    struct tag *values; /* of a key: the labels that nodes carry */
    size_t values_count;
    struct tag *prev, *next; /* among these */
    UT_hash_handle hh;
    char bytes[]; /* the sort, the id of the key, the text and a NUL */
};

struct tag_entry {
    uint64_t id;
    struct tag *tag;
    size_t at; /* among the tag's carriers */
};

struct tag_set {
    struct tag_entry *entries; /* by id */
    size_t count, capacity;
    uint64_t marks; /* of its tags */
};

enum { TAG_MARKS_MAX = 57 };

struct tags {
    struct tag *all;
    uint64_t ids;
    uint64_t inverted; /* marks of TAG_TAKEN: a search is after the nodes without it */
    struct tag *marked[TAG_MARKS_MAX];
    uint64_t mark_used[TAG_MARKS_MAX]; /* the decision that last looked at it */
};

/* These four return the tag with one more reference, which tags_release ends. */
struct tag *tags_hold(struct tags *t, enum tag_sort sort, const void *bytes, size_t size);
struct tag *tags_hold_text(struct tags *t, enum tag_sort sort, const char *text);
struct tag *tags_hold_label(struct tags *t, const char *key, const char *value);
struct tag *tags_hold_new(struct tags *t, enum tag_sort sort); /* one that nobody else has */
/* tag may be NULL. */
void tags_release(struct tags *t, struct tag *tag);
/* NULL: nobody holds it. */
struct tag *tags_find(const struct tags *t, enum tag_sort sort, const void *bytes, size_t size);
/* Gives the tag a mark, if one is free, has lain unused for long, or serves far fewer nodes. None
 * moves that this decision has used. True: the marks of sets have changed. */
bool tags_mark(struct tags *t, struct tag *tag, uint64_t decision);

/* One more reference; tag may be NULL. */
void tag_keep(struct tag *tag);
const char *tag_text(const struct tag *tag);

bool tag_set_has(const struct tag_set *s, const struct tag *tag);
/* A set holds a reference of its own. Both return whether it has changed. */
bool tag_set_add(struct tag_set *s, struct tag *tag);
bool tag_set_remove(struct tag_set *s, struct tags *t, struct tag *tag);
void tag_set_close(struct tag_set *s, struct tags *t);

#endif
