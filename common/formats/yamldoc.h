/* Reads a YAML file into a small tree that remembers lines, so that errors take one line:
 * FILE:LINE: KEY: problem. It refuses aliases, anchors, tags, duplicate keys and a second document,
 * and bounds the depth and the size.
 *
 * Thread: the owner's; no shared state. */
#ifndef COMMON_FORMATS_YAMLDOC_H
#define COMMON_FORMATS_YAMLDOC_H

#include "common/buffer.h"
#include "common/status.h"
#include "common/units.h"

#include <stdint.h>

enum {
    YAMLDOC_BYTES_MAX = 256 << 10,
    YAMLDOC_DEPTH_MAX = 8,
    YAMLDOC_NODES_MAX = 4096,
    YAMLDOC_KEY_BYTES_MAX = 128,
    YAMLDOC_PATH_BYTES = 256, /* of a dotted key path in messages, cut beyond */
};

enum yamlnode_kind { YAMLNODE_SCALAR, YAMLNODE_MAP, YAMLNODE_LIST };

/* A value; siblings are linked in the order of the file. */
struct yamlnode {
    enum yamlnode_kind kind;
    bool empty;     /* a key without a value: null, ~ or nothing */
    uint32_t line;  /* from 1: of the key where there is one, of the value otherwise */
    uint32_t index; /* among its siblings */
    uint32_t count; /* children */
    struct yamlnode *parent;
    struct yamlnode *first, *last; /* children */
    struct yamlnode *next;
    char *key;  /* in a map; NULL otherwise */
    char *text; /* scalars; never holds NUL or other control bytes but tab and newline */
};

struct yamldoc {
    char *name; /* as errors name the file */
    uint8_t *bytes;
    size_t size;
    struct yamlnode *root; /* NULL: the file holds nothing */
    size_t nodes_count, nodes_max;
};

struct yamldoc_limits {
    size_t bytes_max, nodes_max;
};

/* Reads a file. NOT_FOUND, DENIED, IO, LIMIT, INVALID, NOMEM; msg names the file. */
struct status yamldoc_open(struct yamldoc **out, const char *path, struct errmsg *msg);
/* The same from memory, which is copied; name stands for the file in messages. */
struct status yamldoc_parse(struct yamldoc **out, const char *name, struct bytes text,
                            struct errmsg *msg);
/* Like yamldoc_parse, with other limits, for the larger files that programs generate. */
struct status yamldoc_parse_within(struct yamldoc **out, const char *name, struct bytes text,
                                   struct yamldoc_limits limits, struct errmsg *msg);
void yamldoc_close(struct yamldoc *d);

/* Reads true, yes, on, false, no or off, in any case: YAML tools write them all. Returns false for
 * any other text, and leaves *out unchanged then. */
bool yamldoc_bool(const char *text, bool *out);
/* Whether the text is a boolean that is false. */
bool yamldoc_off(const char *text);

/* Writes the node's dotted path, which is cut when it does not fit. */
void yamlnode_path(const struct yamlnode *n, char path[YAMLDOC_PATH_BYTES]);
/* Returns the node at a key of the map, which may be NULL; NULL if there is none. */
const struct yamlnode *yamlnode_child(const struct yamlnode *map, const char *key);
/* The value at a path such as "scaling.max" or "peers[1].id" (from 0); NULL when there is none. */
const struct yamlnode *yamldoc_find(const struct yamldoc *d, const char *path);

/* Composes "FILE:LINE: PATH: text"; the line is that of the path's deepest part that exists. An
 * empty path is left out. */
struct status yamldoc_fail(const struct yamldoc *d, const char *path, enum status_code code,
                           struct errmsg *msg, const char *format, ...)
    __attribute__((format(printf, 5, 6)));
/* Puts "FILE:LINE: PATH: " in front of msg; returns s. */
struct status yamldoc_blame(const struct yamldoc *d, const char *path, struct status s,
                            struct errmsg *msg);

/* The same two for a node. */
struct status yamldoc_fail_node(const struct yamldoc *d, const struct yamlnode *n,
                                enum status_code code, struct errmsg *msg, const char *format, ...)
    __attribute__((format(printf, 5, 6)));
struct status yamldoc_blame_node(const struct yamldoc *d, const struct yamlnode *n, struct status s,
                                 struct errmsg *msg);
/* Fails with INVALID and the likely cause. nearest: a known key that is close, or "". */
struct status yamldoc_unknown_key(const struct yamldoc *d, const struct yamlnode *n,
                                  const char *nearest, struct errmsg *msg);

#endif
