/* A bounded reader of JSON (RFC 8259) for the bodies of requests. It makes a small tree in an
 * arena, whose texts are at most as long as the input. It skips a UTF-8 byte order mark, and
 * leaves out an object's members that are null: serializers write null for what is not set.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_WEB_BASE_JSON_IN_H
#define SCHEDULER_WEB_BASE_JSON_IN_H

#include "common/arena.h"
#include "common/buffer.h"

enum { JSON_IN_DEPTH_MAX = 8, JSON_IN_VALUES_MAX = 4096 };

enum json_in_kind {
    JSON_IN_NULL,
    JSON_IN_BOOL,
    JSON_IN_WHOLE,  /* not negative, and fits 64 bits: 1000, 1000.0, 1e3 */
    JSON_IN_NUMBER, /* any other number; its value is not kept */
    JSON_IN_STRING,
    JSON_IN_LIST,
    JSON_IN_OBJECT,
};

struct json_in {
    enum json_in_kind kind;
    struct bytes key;  /* in an object; a key may come twice */
    struct bytes text; /* of a string: UTF-8, which may hold NULs; one follows it, as the key */
    uint64_t number;   /* of a whole number; 1 for true */
    size_t count;      /* of a list's or an object's members */
    struct json_in *first, *next;
};

/* INVALID, also beyond a limit, with what is wrong at which byte; NOMEM. */
struct status json_in_parse(struct bytes text, struct arena *a, const struct json_in **out,
                            struct errmsg *msg);
bool json_in_is(const struct json_in *member, const char *key);
/* Is the whole text a number of the kind JSON_IN_WHOLE? */
bool json_in_whole(struct bytes text, uint64_t *out);
/* What a string holds as base64, in the arena: either alphabet of RFC 4648, with or without padding
 * and line breaks. INVALID, NOMEM. */
struct status json_in_base64(const struct json_in *string, struct arena *a, struct bytes *out,
                             struct errmsg *msg);

#endif
