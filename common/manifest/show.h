/* A function's settings as text, by the rows of keys.h: for `skep function show`, and for the
 * comparison of two revisions that `skep deploy --plan` prints.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_MANIFEST_SHOW_H
#define COMMON_MANIFEST_SHOW_H

#include "common/arena.h"
#include "common/manifest/keys.h"

/* The number of k->number_field. */
uint64_t manifest_number_show(const struct manifest_key *k, const void *record);
/* Replaces the buffer's content with the value as a NUL-terminated text, that of k->text_field.
 * NOMEM. */
struct status manifest_text_show(const struct manifest_key *k, const void *record,
                                 struct buffer *out);

/* The setting that stands for the package. The key of that name is listed as code.path. */
#define MANIFEST_SETTING_CODE "code"

/* One value of a revision, by its path: "timeout", "env.MODE", "schedules[0].cron". */
struct manifest_setting {
    const char *path;
    const char *value;
    bool hidden; /* value is a digest that only serves to compare */
    struct manifest_setting *next;
};

/* Lists the settings and the code of a revision, in the arena. Empty values are left out. NOMEM. */
struct status manifest_settings(const struct function_spec *spec, struct arena *a,
                                struct manifest_setting **out);

/* The hidden setting that stands for the package without skep.yaml. It is in no list of
 * manifest_settings. *out is NULL if the revision was stored without that digest. NOMEM. */
struct status manifest_files_setting(const struct function_spec *spec, struct arena *a,
                                     struct manifest_setting **out);

/* A digest would let its reader guess the value offline. So the client sends the digests of its own
 * hidden values, and the leader only confirms those that match: one guess per key and request. */
enum { MANIFEST_DIGESTS_BYTES_MAX = 32 << 10 };
/* Writes the paths and digests of the hidden settings as a NUL-terminated text. NOMEM. */
struct status manifest_digests_write(const struct manifest_setting *settings, struct buffer *out);
/* Empties each hidden value that is not the first digest for its path in that text. */
void manifest_settings_conceal(struct manifest_setting *settings, const char *digests);

struct manifest_change {
    const char *path;
    const char *before, *after; /* NULL: not set */
    bool hidden;
    struct manifest_change *next;
};

/* Lists what differs, in the arena; texts are borrowed from the settings. NOMEM. */
struct status manifest_diff(const struct manifest_setting *before,
                            const struct manifest_setting *after, struct arena *a,
                            struct manifest_change **out);

/* For two revisions whose files are equal except for skep.yaml: a changed key explains why their
 * packages differ, so the change of the code is removed. Without a changed key it stays. */
void manifest_diff_drop_code(struct manifest_change **changes);

#endif
