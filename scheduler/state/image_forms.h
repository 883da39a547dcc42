/* The forms in which an image's record describes its chunks (common/store/image_map.h).
 *
 * Thread: any; no state. */
#ifndef SCHEDULER_STATE_IMAGE_FORMS_H
#define SCHEDULER_STATE_IMAGE_FORMS_H

#include "common/store/image_name.h"
#include "proto/message.h"

struct catalog;

static inline struct image_lists image_spec_stored(const struct image_spec *s)
{
    return image_lists_stored(s->bytes, s->lists, s->content_lists, s->content_chunks);
}

static inline struct image_lists image_spec_fixed(const struct image_spec *s)
{
    return (struct image_lists){.bytes = s->bytes, .digests = s->lists};
}

/* Whether it is stored in content-defined chunks, and also has fixed-size lists. */
static inline bool image_spec_has_both_forms(const struct image_spec *s)
{
    return s->content_chunks > 0 && s->bytes <= IMAGE_FIXED_BYTES_MAX && s->lists.size > 0;
}

/* A layer may omit the fixed-size form since cluster version 20, and any image since 21. */
static inline bool image_spec_omits_fixed(const struct image_spec *s)
{
    return s->content_chunks > 0 && s->bytes <= IMAGE_FIXED_BYTES_MAX && s->lists.size == 0;
}

/* Whether the record omits fixed-size lists that a cluster of this version needs. In images.c. */
bool images_need_fixed_lists(const struct catalog *c, const struct image_spec *spec);

/* Whether its digest is that of its lists, and not of its file. Nothing would verify fixed-size
 * lists beside them. */
static inline bool image_spec_is_named_by_lists(const struct image_spec *s)
{
    const struct image_lists stored = image_spec_stored(s);
    return s->lists.size == 0 && image_name_is_of_lists(&s->digest, &stored);
}

#endif
