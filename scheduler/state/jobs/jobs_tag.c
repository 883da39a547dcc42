/* Which input a key came with. The tag outlives the input, so it needs a secret: who learns tags
 * alone can test no guesses. The secret is part of the state, so that a restored cluster still
 * knows the inputs of before. */
#include "common/hash.h"
#include "common/store/digest.h"
#include "scheduler/state/jobs/jobs_internal.h"

#include <stdcountof.h>
#include <string.h>

struct status jobs_secret_take(struct job_table *t, struct bytes secret)
{
    if (secret.size != 0 && secret.size != sizeof t->secret) {
        return status_of(STATUS_CORRUPT);
    }
    if (secret.size != 0 && !t->has_secret) {
        memcpy(t->secret, secret.data, sizeof t->secret);
        t->has_secret = true;
    }
    return status_ok();
}

/* As states of version 1 have it. */
static struct job_tag plain_tag(const struct command_spawn *s)
{
    const struct bytes parts[] = {s->payload, bytes_of(&s->payload_ref, sizeof s->payload_ref),
                                  bytes_of(&s->payload_bytes, sizeof s->payload_bytes)};
    uint64_t h = HASH_FNV1A;
    for (size_t i = 0; i < countof(parts); i++) {
        h = hash_fnv1a(h, parts[i].data, parts[i].size);
    }
    struct job_tag tag = {.keyed = false};
    memcpy(tag.v, &h, sizeof h);
    return tag;
}

/* Of the input's digest, wherever the input travels: in the log, or beside it. */
static struct job_tag keyed_tag(const struct job_table *t, const struct command_spawn *s)
{
    struct digest input = s->payload_ref, tagged;
    if (digest_is_zero(&input)) {
        /* Out of memory ends the process. */
        CHECK(status_is_ok(digest_of(&s->payload, 1, &input)));
    }
    const struct bytes parts[] = {bytes_of(t->secret, sizeof t->secret),
                                  bytes_of(input.v, sizeof input.v)};
    CHECK(status_is_ok(digest_of(parts, countof(parts), &tagged)));
    struct job_tag tag = {.keyed = true};
    memcpy(tag.v, tagged.v, sizeof tag.v);
    return tag;
}

struct job_tag job_tag_make(const struct job_table *t, const struct command_spawn *s)
{
    return t->has_secret ? keyed_tag(t, s) : plain_tag(s);
}

bool job_tag_fits(const struct job_table *t, const struct job_tag *first,
                  const struct command_spawn *s)
{
    const struct job_tag now = first->keyed ? keyed_tag(t, s) : plain_tag(s);
    return memcmp(now.v, first->v, sizeof now.v) == 0;
}

struct job_tag job_tag_of(const struct state_job *s)
{
    struct job_tag tag = {.keyed = s->input_tag.size == sizeof tag.v};
    if (tag.keyed) {
        memcpy(tag.v, s->input_tag.data, sizeof tag.v);
    } else {
        memcpy(tag.v, &s->key_check, sizeof s->key_check);
    }
    return tag;
}

void job_tag_put(const struct job_tag *tag, struct state_job *out)
{
    if (tag->keyed) {
        out->input_tag = bytes_of(tag->v, sizeof tag->v);
    } else {
        memcpy(&out->key_check, tag->v, sizeof out->key_check);
    }
}
