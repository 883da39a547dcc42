/* Writes the files of a support bundle. Every text passes redaction.h on its way, also the reason
 * for a missing file.
 *
 * Thread: one; blocks on the disk. */
#ifndef CLI_SUPPORT_SUPPORT_FILES_H
#define CLI_SUPPORT_SUPPORT_FILES_H

#include "cli/evidence/bundle.h"

/* Changes the rows, whose texts then lie in the arena. */
struct status support_files_answer(struct bundle *b, size_t source, struct records *answer,
                                   struct arena *a, struct errmsg *msg);
struct status support_files_text(struct bundle *b, size_t source, struct bytes text,
                                 struct errmsg *msg);
struct status support_files_log(struct bundle *b, size_t source, struct bytes lines,
                                struct errmsg *msg);
void support_files_missing(struct bundle *b, size_t source, const char *why);

#endif
