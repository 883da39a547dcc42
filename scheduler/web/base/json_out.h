/* JSON, written straight into a buffer. Whatever bytes go in, what comes out is valid UTF-8.
 *
 * Each value takes its key, a plain word; NULL in a list and at the top. Want of memory sets
 * `failed`, which the owner tests once at the end.
 *
 * Thread: the owner's. */
#ifndef SCHEDULER_WEB_BASE_JSON_OUT_H
#define SCHEDULER_WEB_BASE_JSON_OUT_H

#include "common/buffer.h"
#include "proto/message.h"

/* All zeros is an empty one. */
struct json_out {
    struct buffer text;
    bool comma; /* a value stands before the next */
    bool failed;
};

void json_out_close(struct json_out *o);
/* Empties it, and keeps its memory. */
void json_out_reset(struct json_out *o);
struct bytes json_out_bytes(const struct json_out *o);

/* bracket: '{' or '[', and '}' or ']'. */
void json_out_begin(struct json_out *o, const char *key, char bracket);
void json_out_end(struct json_out *o, char bracket);

/* A byte that is no UTF-8 becomes U+FFFD. */
void json_out_string(struct json_out *o, const char *key, struct bytes text);
void json_out_text(struct json_out *o, const char *key, const char *text);
void json_out_base64(struct json_out *o, const char *key, struct bytes data);
void json_out_number(struct json_out *o, const char *key, uint64_t value);
void json_out_bool(struct json_out *o, const char *key, bool value);
void json_out_null(struct json_out *o, const char *key);
void json_out_id(struct json_out *o, const char *key, struct id128 id, char prefix);
/* A value that is JSON already. */
void json_out_raw(struct json_out *o, const char *key, struct bytes value);
/* A row of an answer of the leader, as an object. */
void json_out_record(struct json_out *o, const char *key, const struct record *r);

/* The bytes of the well-formed character that the text begins with; 0: there is none. */
size_t json_character_size(struct bytes text);
/* How many bytes at the text's beginning are ASCII that stands for itself in a JSON string. */
size_t json_plain_size(struct bytes text);
bool json_is_text(struct bytes data);

#endif
