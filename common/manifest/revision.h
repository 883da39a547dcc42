/* The id of a revision.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_MANIFEST_REVISION_H
#define COMMON_MANIFEST_REVISION_H

#include "common/status.h"
#include "proto/message.h"

/* The SHA-256 of the encoded spec: its settings and the digests of its chunks. NOMEM. */
struct status manifest_revision(const struct function_spec *spec, struct digest *out);

#endif
