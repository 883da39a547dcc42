/* Reads the values of an exercise file from its YAML tree. Each failure is INVALID or LIMIT, with
 * "FILE:LINE: KEY: cause".
 *
 * Thread: the owner's. */
#ifndef CLI_EXERCISE_EXERCISE_VALUE_H
#define CLI_EXERCISE_EXERCISE_VALUE_H

#include "cli/exercise/exercise_file.h"
#include "common/formats/yamldoc.h"

struct exercise_reader {
    const struct yamldoc *doc;
    struct arena *arena; /* of the texts that are read */
    struct errmsg *msg;
};

#define VALUE_FAIL(r, n, ...) yamldoc_fail_node((r)->doc, n, STATUS_INVALID, (r)->msg, __VA_ARGS__)

/* NULL: the mapping is NULL, or lacks the key. */
const struct yamlnode *value_child(const struct yamlnode *map, const char *key);
/* The node must be NULL, or a mapping with only these keys (up to a NULL), each with a value. */
struct status value_mapping(const struct exercise_reader *r, const struct yamlnode *n,
                            const char *const *keys);
/* A list's first item, or the node itself; and the item after `item`, or NULL. */
const struct yamlnode *value_first(const struct yamlnode *n);
const struct yamlnode *value_next(const struct yamlnode *n, const struct yamlnode *item);

/* These leave *out unchanged for a node that is NULL. */
struct status value_text(const struct exercise_reader *r, const struct yamlnode *n,
                         const char **out);
/* The index of the value among the words (up to a NULL). */
struct status value_word(const struct exercise_reader *r, const struct yamlnode *n,
                         const char *const *words, size_t *out);
struct status value_number(const struct exercise_reader *r, const struct yamlnode *n,
                           enum unit unit, uint64_t min, uint64_t max, uint64_t *out);
struct status value_bound(const struct exercise_reader *r, const struct yamlnode *n,
                          enum amount amount, struct bound *out);

/* exercise_steps.c: the list under the key `steps`. */
struct status exercise_steps_read(const struct exercise_reader *r, const struct yamlnode *list,
                                  struct exercise *e);
/* exercise_checks.c: the mapping under the key `checks`, which may be NULL. */
struct status exercise_checks_read(const struct exercise_reader *r, const struct yamlnode *map,
                                   struct exercise *e);

#endif
