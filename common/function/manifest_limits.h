/* The limits and defaults of manifest keys that other code needs too. All others are only in their
 * rows of common/manifest/keys.c.
 *
 * Thread: any; constants only. */
#ifndef COMMON_FUNCTION_MANIFEST_LIMITS_H
#define COMMON_FUNCTION_MANIFEST_LIMITS_H

#include <stdint.h>

/* Texts: bytes without the NUL. */
enum {
    MANIFEST_COMMAND_ARGS_MAX = 62,
    MANIFEST_HOOK_WORDS_MAX = 32, /* of before_snapshot, and of after_restore */
    MANIFEST_ENV_KEY_BYTES_MAX = 127,
    MANIFEST_ENV_VALUE_BYTES_MAX = 3071,
    MANIFEST_REQUIRE_MAX = 16,
    MANIFEST_PREFER_MAX = 16,
    MANIFEST_ANTI_AFFINITY_MAX = 16,
    MANIFEST_CALLS_MAX = 64,
    MANIFEST_LABEL_BYTES_MAX = 63, /* key and value of a label, each */
    MANIFEST_EGRESS_MAX = 32,      /* rules */
    MANIFEST_SECRETS_MAX = 16,
    SECRET_BYTES_MAX = 32 << 10,         /* of a secret's value */
    SECRET_VARIABLE_BYTES_MAX = 8 << 10, /* of one that a function gets as a variable */
    MANIFEST_KEY_BYTES = 192,            /* room for the dotted path of a key and its NUL */
};

enum {
    MANIFEST_CPU_MILLIS_DEFAULT = 500,
    MANIFEST_PROCESSES_DEFAULT = 64,
    MANIFEST_SCALE_MAX_MAX = 10000,
    MANIFEST_QUEUE_MAX = 100000,
    MANIFEST_STOP_GRACE_MS_MAX = 300 * 1000,
    MANIFEST_STOP_GRACE_MS_DEFAULT = 2 * 1000,
    MANIFEST_STREAM_GRACE_MS_DEFAULT = 30 * 1000,
    MANIFEST_STREAM_GRACE_MS_MAX = 10 * 60 * 1000, /* A lower priority must not hold out longer. */
    MANIFEST_CATCH_UP_MAX = 100,
    MANIFEST_GPU_COUNT_MAX = 64,
    MANIFEST_GPU_MODEL_BYTES_MAX = 64,
    MANIFEST_GPU_WHOLE_MILLIS = 1000, /* a share is less */
    MANIFEST_PRIORITY_MAX = 9,
    MANIFEST_PRIORITY_DEFAULT = 5,
};

/* As placement.spread: over the nodes themselves, not over the values of a label. */
#define MANIFEST_SPREAD_NODE "node"

constexpr uint64_t MANIFEST_MEMORY_BYTES_MIN = UINT64_C(4) << 20;
constexpr uint64_t MANIFEST_MEMORY_BYTES_MAX = UINT64_C(16) << 40;
constexpr uint64_t MANIFEST_MEMORY_BYTES_DEFAULT = UINT64_C(256) << 20;
constexpr uint64_t MANIFEST_TMP_BYTES_DEFAULT = UINT64_C(64) << 20;

/* Rates are billionths a second. The least is one a day; a thousandth a second is this many. */
constexpr uint64_t MANIFEST_RATE_MILLI = 1000000;
constexpr uint64_t MANIFEST_RATE_NANO_MIN = 11574;
#define MANIFEST_RATE_NANO_MAX (1000 * 1000 * 1000 * MANIFEST_RATE_MILLI)

#endif
