/* The mounts on which the sentry allows set-ID bits: those that only instances use. */
#ifndef AGENT_CELL_SENTRY_SET_ID_H
#define AGENT_CELL_SENTRY_SET_ID_H

#include <stddef.h>
#include <stdint.h>

enum { OWN_MOUNTS_MAX = 32 };

struct own_mounts {
    uint64_t ids[OWN_MOUNTS_MAX]; /* as in statx(2) */
    size_t count;
};

#endif
