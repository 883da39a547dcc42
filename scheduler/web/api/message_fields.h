/* The fields of each message as data, made from skep.proto. JSON bodies, query strings and the
 * OpenAPI document all follow them.
 *
 * Thread: any; constants. */
#ifndef SCHEDULER_WEB_API_MESSAGE_FIELDS_H
#define SCHEDULER_WEB_API_MESSAGE_FIELDS_H

#include "proto/message.h"

enum field_kind {
    FIELD_U32,
    FIELD_U64,
    FIELD_BOOL,
    FIELD_STR,
    FIELD_BYTES,
    FIELD_ID,
    FIELD_DIGEST,
    FIELD_LIST,
    FIELD_NESTED,
};

struct message_fields;

struct message_field {
    const char *name;
    enum field_kind kind;
    size_t offset;
    size_t count_offset;                      /* of a list */
    const struct message_fields *(*of)(void); /* of a list's items, or of what is nested */
};

struct message_fields {
    const char *name;                 /* in camel case */
    size_t bytes;                     /* of the struct */
    const struct message_field *each; /* up to a NULL name */
};

/* Offsets count from the message's union member, such as m->call. */
const struct message_fields *message_fields_of(enum message_type type);

#endif
