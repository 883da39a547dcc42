/* Compares the keys of a YAML mapping with the dotted paths of a table. The loaders of the manifest
 * and of the configuration files use it before they read values.
 *
 * Thread: the owner's; no shared state. */
#ifndef COMMON_FORMATS_YAMLKEYS_H
#define COMMON_FORMATS_YAMLKEYS_H

#include "common/formats/yamldoc.h"

enum { YAMLKEYS_MAX = 256 };

struct yamlkeys {
    const char *paths[YAMLKEYS_MAX]; /* borrowed; the keys of a section are adjacent */
    bool required[YAMLKEYS_MAX];
    size_t count;
    bool top;            /* errors do not list the keys of a file's top level, which are many */
    const char *suggest; /* a further key to suggest at the document's root, or NULL */
};

void yamlkeys_add(struct yamlkeys *keys, const char *path, bool required);

/* Refuses unknown keys, sections that are not mappings, and required keys that are present without
 * a value. INVALID. */
struct status yamlkeys_check(const struct yamlkeys *keys, const struct yamldoc *d,
                             const struct yamlnode *map, struct errmsg *msg);

/* Returns the node at the first `size` bytes of a dotted path below map, or NULL. */
const struct yamlnode *yamlkeys_find(const struct yamlnode *map, const char *path, size_t size);
/* Returns the node at a dotted path below map, or NULL if it is missing or has no value. */
const struct yamlnode *yamlkeys_value(const struct yamlnode *map, const char *path);

/* Refuses a key that is present without a value. Use it where the default turns a protection off,
 * which a template's unset variable must not do silently. INVALID. */
struct status yamlkeys_need_value(const struct yamldoc *d, const struct yamlnode *map,
                                  const char *path, struct errmsg *msg);

#endif
