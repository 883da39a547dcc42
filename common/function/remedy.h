/* Names the manifest key that would cure an error. It recognizes the error by its text, so it works
 * for every runtime.
 *
 * Thread: any; no state. */
#ifndef COMMON_FUNCTION_REMEDY_H
#define COMMON_FUNCTION_REMEDY_H

#include "common/buffer.h"

/* What is known of the instance. */
enum remedy_fact {
    REMEDY_NO_EGRESS = 1 << 0,
    REMEDY_TMP_NOEXEC = 1 << 1,
    REMEDY_HAS_VOLUMES = 1 << 2,
    REMEDY_NO_GPU = 1 << 3,
    REMEDY_MIXED_PACKAGES = 1 << 4,   /* It has its own Python packages on the node's root. */
    REMEDY_ROOT_FELL_BACK = 1 << 5,   /* Its node lacks the writable root that is its default. */
    REMEDY_EGRESS_FELL_BACK = 1 << 6, /* Its node lacks the egress that it has as an option. */
    REMEDY_READ_ONLY_IMAGE = 1 << 7,  /* It runs an image as user 1000, on a read-only root. */
    REMEDY_NO_INTERFACES = 1 << 8,
};

#define REMEDY_WRITABLE_ROOT                                                                       \
    "this node has no writable root, which needs a root agent and Linux 5.19; see skep node show"

/* What sudo prints when its set-user-ID bit has no effect. */
#define REMEDY_SUDO_SIGN_PRIVILEGES "\"no new privileges\" flag is set"
#define REMEDY_SUDO_SIGN_USER "sudo: effective uid is not 0"

/* The size for the message of an instance's end, with which the remedy survives the prefixes that
 * the leader adds. */
enum { REMEDY_END_BYTES = 200 };

/* Returns the advice for an error or the end of a log, or NULL. facts: bits of enum remedy_fact. */
const char *remedy_find(struct bytes text, unsigned facts);
/* Adds the advice to the first line of the message, and cuts the message so that both fit into size
 * bytes, at least REMEDY_END_BYTES. Does nothing for NULL, or if the message has the advice. */
void remedy_add(char *message, size_t size, const char *advice);

#endif
