/* The files that a step copies from the function's directory: their digest, and their stream.
 *
 * Thread: one, blocking. */
#ifndef CLI_BUILD_STEP_FILES_H
#define CLI_BUILD_STEP_FILES_H

#include "cli/build/steps.h"
#include "common/function/package_list.h"

struct step_files {
    const struct package_list *folder; /* only its root and path are used */
    const struct step_source *source;
    struct package_entry *entries; /* of each file, as it was when it was hashed */
    struct digest digest;          /* of the names, modes, links and contents, but not the times */
    uint64_t bytes;                /* of the contents */
};

/* The caller sets folder and source. NOT_FOUND, DENIED, CONFLICT, IO. */
struct status step_files_hash(struct step_files *f, struct arena *a, struct errmsg *msg);
/* In a builder, asks the client for those that it has withheld. Returns whether there are any. */
bool step_files_request(const struct package_list *folder, const struct step_source *source);

/* Zeros are the start of a stream (common/runner/copy_stream.h). The caller closes `pending`. */
struct step_stream {
    struct buffer pending; /* the caller removes what it has sent */
    size_t file;           /* files_count: the stream ends with `pending` */
    uint64_t offset;       /* in that file */
    int64_t seconds;       /* the time of all files */
};

/* Appends to the stream until at least `size` bytes are pending. CONFLICT for a file that has
 * changed since it was hashed, because the layer would not match its key. */
struct status step_files_read(const struct step_files *f, struct step_stream *s, size_t size,
                              struct errmsg *msg);

#endif
