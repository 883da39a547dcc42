/* A shadow cluster as the conductor sees it: a `skep exercise shadow` process, and the lines that
 * it reports over the socket that is its standard input. Closing the socket, which the conductor's
 * death also does, ends all processes of the shadow and removes its directory (shadow_keeper.c).
 *
 * Thread: one, blocking. */
#ifndef CLI_EXERCISE_SHADOW_H
#define CLI_EXERCISE_SHADOW_H

#include "common/status.h"

#include <stdatomic.h>
#include <stddef.h>
#include <sys/types.h>

#define SHADOW_PREFIX "skep-shadow-"
/* The tasks. A check only makes the namespaces and the directory. */
#define SHADOW_CHECK "check"
#define SHADOW_RESTORE "restore-backup"
#define SHADOW_MAJORITY "majority-lost"
/* The shadow's paths of the descriptors in shadow_order.files. */
#define SHADOW_BACKUP_PATH "/proc/self/fd/3"
#define SHADOW_CA_PATH "/proc/self/fd/4"
#define SHADOW_KEY_PATH "/proc/self/fd/5"

enum { SHADOW_BACKUP, SHADOW_CA, SHADOW_KEY, SHADOW_FILES };
enum { SHADOW_LINE_BYTES_MAX = 1024 };

/* The first character of a line. The last line is DONE, FAILED or BROKEN. */
enum shadow_line {
    SHADOW_EVENT = 'e',
    SHADOW_ITEM = 'i', /* an item of inventory.h that was restored */
    SHADOW_RTO = 't',  /* milliseconds */
    SHADOW_RPO = 'p',
    SHADOW_LOST = 'l',
    SHADOW_DONE = 'd',
    SHADOW_FAILED = 'f', /* a step of the runbook failed */
    SHADOW_BROKEN = 'b', /* the rehearsal could not be set up or observed */
};

struct shadow_order {
    const char *task;
    const char *parent;      /* of the shadow's directory */
    int files[SHADOW_FILES]; /* borrowed; -1: none */
    const char *cluster_key; /* as --cluster-key takes it; NULL: none */
};

typedef void (*shadow_each)(void *data, enum shadow_line kind, const char *text);

/* Runs the task, and calls `each` (may be NULL) for all lines but the last. Nothing of the shadow
 * is left when it returns. FAILED: the line FAILED; CANCELED: interrupted; otherwise UNAVAILABLE.
 */
struct status shadow_run(const struct shadow_order *order, shadow_each each, void *data,
                         const atomic_bool *interrupted, struct errmsg *msg);

/* Inside the shadow: reports a line. */
void shadow_say(enum shadow_line kind, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* --dir if it is given, else $TMPDIR, else /var/tmp. */
const char *shadow_parent(const char *given);
/* Removes the user's shadow directories in `parent` that no process has locked. */
void shadow_sweep(const char *parent);

#endif
