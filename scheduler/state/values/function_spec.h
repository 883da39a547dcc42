/* What the schedulers need to know of a revision's spec beyond its fields.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_STATE_VALUES_FUNCTION_SPEC_H
#define SCHEDULER_STATE_VALUES_FUNCTION_SPEC_H

#include "common/manifest/check.h"

enum { SPEC_CHUNKS_MAX = 1024 };

/* Validates the settings (manifest_check) and the package, since schedulers trust no client.
 * INVALID or UNSUPPORTED; the message starts with the key. */
struct status function_spec_check(const struct function_spec *spec, enum manifest_age age,
                                  struct errmsg *msg);

/* How many bytes its texts and lists have: the same on every replica. */
uint64_t function_spec_bytes(const struct function_spec *spec);

/* 1 to 9, with the default filled in. */
uint32_t spec_priority(const struct function_spec *spec);

/* Whether data_class is phi: the function's payloads never stand in the log. */
bool spec_is_sensitive(const struct function_spec *spec);

#endif
