/* What the files with tables of manifest keys (keys.h) share.
 *
 * Thread: any; constants. */
#ifndef COMMON_MANIFEST_KEY_ROWS_H
#define COMMON_MANIFEST_KEY_ROWS_H

#include "common/manifest/keys.h"

/* A row starts with one of these. RECORD is the struct that has the field. */
#define FIELD(path_, kind_, field)                                                                 \
    .path = (path_), .kind = (kind_), .offset = offsetof(RECORD, field)
#define NUMBER(path_, field, unit_, min_, max_)                                                    \
    FIELD(path_, MANIFEST_NUMBER, field), .size = sizeof((RECORD *)nullptr)->field,                \
        .unit = UNIT_##unit_, .range = {min_, max_}, .number_field = #field
#define TEXT(path_, field) FIELD(path_, MANIFEST_TEXT, field), .text_field = #field
#define SWITCH(path_, field)                                                                       \
    FIELD(path_, MANIFEST_SWITCH, field), .text_field = #field, .default_text = "no",              \
        WORDS("yes", "no")
#define LIST(path_, kind_, field, min_, max_)                                                      \
    FIELD(path_, MANIFEST_##kind_, field), .size = sizeof *((RECORD *)nullptr)->field,             \
        .count_offset = offsetof(RECORD, field##_count), .range = {min_, max_}
#define WORDS(...)                                                                                 \
    .words = (const char *const[])                                                                 \
    {                                                                                              \
        __VA_ARGS__, nullptr                                                                       \
    }

extern const struct manifest_key manifest_step_secret_keys[];
struct status manifest_env_check(const char *key, const char *value, struct errmsg *msg);

#endif
