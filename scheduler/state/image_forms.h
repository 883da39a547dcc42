/* The forms in which an image's record describes its chunks (common/store/image_map.h).
 *
 * Thread: any; no state. */
#ifndef SCHEDULER_STATE_IMAGE_FORMS_H
#define SCHEDULER_STATE_IMAGE_FORMS_H

#include "common/store/image_map.h"
#include "proto/message.h"

static inline struct image_lists image_spec_stored(const struct image_spec *s)
{
    return image_lists_stored(s->bytes, s->lists, s->content_lists, s->content_chunks);
}

static inline struct image_lists image_spec_fixed(const struct image_spec *s)
{
    return (struct image_lists){.bytes = s->bytes, .digests = s->lists};
}

/* Whether it is stored in content-defined chunks, and older agents can still fetch it. */
static inline bool image_spec_has_both_forms(const struct image_spec *s)
{
    return s->content_chunks > 0 && s->bytes <= IMAGE_FIXED_BYTES_MAX && s->lists.size > 0;
}

/* A layer of a stack may omit the fixed-size form, since no older agent gets it. */
static inline bool image_spec_omits_fixed(const struct image_spec *s)
{
    return s->content_chunks > 0 && s->bytes <= IMAGE_FIXED_BYTES_MAX && s->lists.size == 0;
}

#endif
