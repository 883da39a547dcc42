/* The validator of a function's settings, for the CLI and for the leader. It checks each key
 * against its row (keys.h), then the rules between keys (rules.c). Replicas do not call it when
 * they apply a command, so its limits can change without a new cluster version.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_MANIFEST_CHECK_H
#define COMMON_MANIFEST_CHECK_H

#include "common/manifest/keys.h"

/* A backup may hold revisions that a leader with wider limits accepted. They are checked against
 * `stored` ranges, and keys with KEY_STORED_LOOSE only against MANIFEST_STORED_BYTES_MAX. */
enum manifest_age { MANIFEST_NEW, MANIFEST_STORED };
enum { MANIFEST_STORED_BYTES_MAX = 4096 };

/* Checks everything but the package. On failure (INVALID, LIMIT, UNSUPPORTED), key is the path as
 * in skep.yaml ("scaling.max") and msg says what is wrong, without the key. */
struct status manifest_check(const struct function_spec *spec, enum manifest_age age,
                             char key[MANIFEST_KEY_BYTES], struct errmsg *msg);

/* Checks a number, or the length of a list. written: the number as the file has it, or NULL.
 * LIMIT. */
struct status manifest_range_check(const struct manifest_key *k, struct manifest_range range,
                                   uint64_t value, const char *written, struct errmsg *msg);

#endif
