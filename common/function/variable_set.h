/* Reads a secret that is a set of environment variables: a .env file, or a flat JSON object.
 *
 *     # a comment                         {"USER": "shop", "PORT": 5432}
 *     export USER=shop # another
 *     KEY="two\nlines"
 *
 * Both kinds of quotes may span lines, and only double quotes have escapes. Nothing is expanded.
 *
 * Thread: any; no shared state, and no allocation. */
#ifndef COMMON_FUNCTION_VARIABLE_SET_H
#define COMMON_FUNCTION_VARIABLE_SET_H

#include "common/buffer.h"

enum { VARIABLE_SET_MAX = 512 }; /* variables of one secret */
enum { VARIABLE_SET_NAMES_BYTES = 160 };

/* A format for the result of variable_set_find_references. */
#define VARIABLE_SET_REFERENCE_TEXT                                                                \
    "Skep does not expand the reference to another variable in %s; write that variable's value "   \
    "instead, or use single quotes to keep the text"

/* In place of a variable's name, between the leader and a cell: the secret is such a set. */
#define VARIABLE_SET_MARK "*"

/* Writes NAME=VALUE and a NUL for each variable to out, and sets *size. out has text.size + 1
 * bytes, or is NULL for a mere check.
 *
 * INVALID for the first mistake; the message has its line, and no part of the text. out then has
 * the variables that could be read, since their values must still be masked. */
struct status variable_set_parse(struct bytes text, uint8_t *out, size_t *size, struct errmsg *msg);

/* Whether a valid .env file has values that other tools would expand: ${NAME}, or $NAME of an
 * earlier variable, outside single quotes. out gets the names of the variables with such values, as
 * many as fit, and no part of a value. */
bool variable_set_find_references(struct bytes text, char out[VARIABLE_SET_NAMES_BYTES]);

#endif
