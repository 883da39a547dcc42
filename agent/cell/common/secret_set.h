/* The secrets of an instance on their way from the agent to skep-cell, in a memory file:
 *
 *     u64 index | u32 count | for each: name, variable, value, each as u32 size | bytes
 *
 * Thread: any; no shared state. */
#ifndef AGENT_CELL_COMMON_SECRET_SET_H
#define AGENT_CELL_COMMON_SECRET_SET_H

#include "agent/cell/common/logmask.h"
#include "common/buffer.h"
#include "common/function/manifest_limits.h"
#include "common/ids.h"

struct secret_entry {
    struct name name;
    char variable[MANIFEST_ENV_KEY_BYTES_MAX + 1]; /* empty: it is a file of that name */
    bool is_set;                                   /* that file is also a set of variables */
    struct bytes value;                            /* borrowed */
};

struct secret_set {
    uint64_t index; /* the agent's; it comes back with the answer */
    struct secret_entry entries[MANIFEST_SECRETS_MAX];
    size_t count;
};

/* Adds a secret. variable may be VARIABLE_SET_MARK. INVALID for a name that no file may have and
 * for what no variable can be, LIMIT; the set is unchanged then. */
struct status secret_set_add(struct secret_set *s, struct bytes name, struct bytes variable,
                             struct bytes value, struct errmsg *msg);

/* Writes the set to a memory file, which the caller closes. NOMEM, IO. */
struct status secret_set_memory(const struct secret_set *s, int *fd, struct errmsg *msg);
/* Reads such a file into *text, which is empty and which the values borrow from; the caller ends it
 * with secret_set_wipe in any case. As secret_set_decode; NOMEM, IO. */
struct status secret_set_read(int fd, struct buffer *text, struct secret_set *out,
                              struct errmsg *msg);
/* Bounded. As secret_set_add; CORRUPT. */
struct status secret_set_decode(struct bytes text, struct secret_set *out, struct errmsg *msg);
/* Fills *out, which is empty, with the variables of all sets, as variable_set_parse writes them.
 * The caller ends it with secret_set_wipe in any case. INVALID, NOMEM. */
struct status secret_set_variables(const struct secret_set *s, struct buffer *out,
                                   struct errmsg *msg);
/* Adds the values to the mask. Those of the first set stay there for good. NOMEM. */
struct status secret_set_hide(const struct secret_set *s, struct logmask *m);

/* Writes the values of a mask to a memory file, which the caller closes. NOMEM, IO. */
struct status secret_mask_memory(const struct logmask *m, int *fd, struct errmsg *msg);
/* Adds the values of such a file to the mask. As logmask_load; IO. */
struct status secret_mask_read(int fd, struct logmask *m, struct errmsg *msg);

/* Wipes and closes a buffer. */
void secret_set_wipe(struct buffer *text);

#endif
