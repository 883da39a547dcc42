/* Reads skep.yaml into a function_spec, by the rows of keys.h, and validates it. An error is one
 * line: FILE:LINE: KEY: what is wrong.
 *
 * Thread: any, blocking; no shared state. */
#ifndef COMMON_MANIFEST_LOAD_H
#define COMMON_MANIFEST_LOAD_H

#include "common/arena.h"
#include "common/manifest/keys.h"

/* The file's name in a function's directory. */
#define MANIFEST_FILE "skep.yaml"

enum { MANIFEST_FUNCTIONS_MAX = 64 };

struct manifest_functions {
    struct function_spec *specs; /* in the order of the file */
    size_t count;
    bool several; /* the file has the key `functions`, perhaps with one entry */
    uint32_t sizes_omitted[MANIFEST_FUNCTIONS_MAX];   /* for spec_sizes_default */
    bool concurrency_implied[MANIFEST_FUNCTIONS_MAX]; /* by `web` */
    bool interfaces_implied[MANIFEST_FUNCTIONS_MAX];  /* by an image, for a new revision */
    uint32_t *step_lines[MANIFEST_FUNCTIONS_MAX];     /* of each entry of build.steps */
};

/* Fills everything but the package, with defaults for missing keys; no text is NULL. *out is
 * written only on success, and its texts and lists are in the arena. NOT_FOUND, DENIED, IO,
 * INVALID, LIMIT, UNSUPPORTED, NOMEM. */
struct status manifest_load(const char *path, struct arena *a, struct manifest_functions *out,
                            struct errmsg *msg);
/* The same from memory; name stands for the file in messages. */
struct status manifest_parse_all(const char *name, struct bytes text, struct arena *a,
                                 struct manifest_functions *out, struct errmsg *msg);
/* The same for a manifest that must have exactly one function. */
struct status manifest_parse(const char *name, struct bytes text, struct arena *a,
                             struct function_spec *out, struct errmsg *msg);

/* Moves a function of the namespace `default` into another namespace, together with the functions
 * that it names. INVALID or LIMIT if a name gets too long, NOMEM; the spec is unusable then. */
struct status manifest_move(struct function_spec *spec, const char *space, struct arena *a,
                            struct errmsg *msg);

#endif
