/* What a daemon finds when it looks for inputs and outputs that must be gone: the oldest thing of
 * each kind, and markers (common/retention.h) in the files of a folder.
 *
 * Thread: any, blocking; no shared state. */
#ifndef COMMON_LEFTOVERS_H
#define COMMON_LEFTOVERS_H

#include "common/retention.h"

#include <stdatomic.h>

enum {
    FINDING_TEXT_BYTES = 256,
    LEFTOVERS_DEPTH_MAX = 8, /* of folders */
    /* Whatever is no longer than this lies whole in one piece of its file. */
    LEFTOVERS_WHOLE_BYTES = 1024,
};

/* As RetentionFinding in proto/skep.proto. */
struct finding {
    const char *kind; /* lives for ever */
    uint64_t count, age_ms, limit_ms;
    char oldest[FINDING_TEXT_BYTES], marker[FINDING_TEXT_BYTES], error[FINDING_TEXT_BYTES];
};

/* Counts a thing of that time; one of the future has no age. */
void finding_count(struct finding *f, const char *name, uint64_t time_ms, uint64_t now_ms);
/* Notes where a marker of that time lies, if it is older than the limit. UINT64_MAX: none does. */
void finding_marker(struct finding *f, const char *where, uint64_t time_ms, uint64_t now_ms);
/* Notes what could not be looked at. The first one stays. */
void finding_error(struct finding *f, const char *where, const char *why);

struct leftovers {
    const char *needle;
    uint64_t now_ms;         /* the cluster's */
    const char *const *skip; /* names in the top folder that are left out; ends with NULL */
    const atomic_bool *canceled;
    /* For what is sealed; both may be NULL. They return as marker_oldest. piece: begins at a
     * multiple of 8 bytes in its file. file: a whole one, whose failure it notes in f. */
    void *data;
    uint64_t (*piece)(void *data, struct bytes piece);
    uint64_t (*file)(void *data, int fd, const char *path, struct finding *f);
};

/* Reads and counts all files below the folder. It follows no link, and enters no file system that
 * is mounted deeper than in the folder itself. A file that goes meanwhile is no error. */
void leftovers_search(const struct leftovers *l, const char *folder, struct finding *f);

#endif
