/* Everything that a memory snapshot depends on: the code and settings that made the process, and
 * the machine it may run on again. A process remembers which instructions its processor has, where
 * the kernel put the vdso and what its code was, so a snapshot is only restored where every part is
 * the same. All parts are texts that people can read; the caller fills them in.
 *
 * Thread: any; there is no shared state. */
#ifndef AGENT_SNAPSHOT_STORE_KEY_H
#define AGENT_SNAPSHOT_STORE_KEY_H

#include "common/buffer.h"
#include "common/ids.h"

enum {
    SNAPSHOT_KEY_PART_BYTES = 256, /* of a part's text, with its NUL */
    SNAPSHOT_KEY_JSON_BYTES_MAX = 32 << 10,
};

/* One row a part: its name here and in JSON, how a difference begins, what the old text and the new
 * one were. An empty text means "none" and is a value like any other. */
#define SNAPSHOT_KEY_PARTS(X)                                                                      \
    X(format, "format", "it was written as", "this agent writes")                                  \
    X(code, "code", "it was created from revision", "the function is now")                         \
    X(settings, "settings", "it was created with", "the function now has")                         \
    X(image, "image", "it was created in", "the function now has")                                 \
    X(sandbox, "sandbox", "it was created in", "the function now runs in")                         \
    X(runner, "runner", "it was created by", "this node has")                                      \
    X(kernel, "kernel", "it was created on", "this node has")                                      \
    X(vdso, "vdso", "it was created with", "this node has")                                        \
    X(page_size, "page size", "it was created with", "this node has")                              \
    X(cpu, "CPU", "it was created on", "this node has")                                            \
    X(gpu_driver, "GPU driver", "it was created with", "this node has")

/* All zeros is a valid key whose parts are all "none". */
struct snapshot_key {
#define SNAPSHOT_KEY_MEMBER(name, label, was, is) char name[SNAPSHOT_KEY_PART_BYTES];
    SNAPSHOT_KEY_PARTS(SNAPSHOT_KEY_MEMBER)
#undef SNAPSHOT_KEY_MEMBER
};

/* Appends one JSON object, always the same bytes for the same key. INVALID (a part that is not
 * UTF-8), NOMEM; out is unchanged then. */
struct status snapshot_key_encode(const struct snapshot_key *key, struct buffer *out,
                                  struct errmsg *msg);
/* Decodes a key. INVALID: the text is no such object, or a part is missing, unknown or too long.
 * LIMIT: over SNAPSHOT_KEY_JSON_BYTES_MAX. *out is written only on success. */
struct status snapshot_key_decode(struct bytes json, struct snapshot_key *out, struct errmsg *msg);
/* The SHA-256 of what snapshot_key_encode writes: the snapshot's name. INVALID, NOMEM. */
struct status snapshot_key_digest(const struct snapshot_key *key, struct digest *out,
                                  struct errmsg *msg);

/* Whether a snapshot with the key `made` does not fit where `now` is asked for. msg (may be NULL)
 * has the first part that differs: "kernel: it was made on 6.1.0-18 and this node has 6.1.0-20". */
bool snapshot_key_differs(const struct snapshot_key *made, const struct snapshot_key *now,
                          struct errmsg *msg);

#endif
