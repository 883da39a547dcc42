/* Short forms of IDs: a beginning (v-01MAMNY8), or a beginning and an end with an ellipsis between
 * them, as the dashboard shows (v-...CPQVHX, also with the character U+2026). Pure.
 *
 * Thread: any; no shared state. */
#ifndef SKEP_SHORT_ID_H
#define SKEP_SHORT_ID_H

#include "common/ids.h"

/* The bits that a short form gives, and their values. */
struct short_id {
    struct id128 mask, value;
};

/* prefix: the letter of the kind, as for id_parse. An empty text matches every ID. False: no ID of
 * that kind has this form. */
bool short_id_parse(const char *text, char prefix, struct short_id *out);

static inline bool short_id_matches(const struct short_id *s, struct id128 id)
{
    return (id.high & s->mask.high) == s->value.high && (id.low & s->mask.low) == s->value.low;
}

/* Whether the text is a whole or short ID that is not meant as a name, which is in lower case. */
bool short_id_is_no_name(const char *text);

#endif
