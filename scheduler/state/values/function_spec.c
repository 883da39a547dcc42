#include "scheduler/state/values/function_spec.h"

#include <inttypes.h>
#include <string.h>

static struct status package_check(const struct function_spec *s, struct errmsg *msg)
{
    uint64_t chunks = s->chunks.size / DIGEST_BYTES;
    if (s->chunks.size % DIGEST_BYTES != 0 || chunks == 0 || chunks > SPEC_CHUNKS_MAX) {
        return status_fail(msg, STATUS_INVALID, "chunks: %zu bytes are not 1 to %d digests",
                           s->chunks.size, SPEC_CHUNKS_MAX);
    }
    if (s->package_bytes == 0 || s->package_bytes > chunks * CHUNK_BYTES_MAX) {
        return status_fail(msg, STATUS_INVALID,
                           "package_bytes: %" PRIu64 " is not between 1 and %" PRIu64,
                           s->package_bytes, chunks * CHUNK_BYTES_MAX);
    }
    return status_ok();
}

struct status function_spec_check(const struct function_spec *spec, enum manifest_age age,
                                  struct errmsg *msg)
{
    char key[MANIFEST_KEY_BYTES];
    struct status s = manifest_check(spec, age, key, msg);
    /* To a client, LIMIT means that the cluster is full. */
    TRY(status_prefix(msg, s.code == STATUS_LIMIT ? status_of(STATUS_INVALID) : s, "%s", key));
    return package_check(spec, msg);
}

uint32_t spec_priority(const struct function_spec *spec)
{
    return spec->priority == 0 ? MANIFEST_PRIORITY_DEFAULT : spec->priority;
}

bool spec_is_sensitive(const struct function_spec *spec)
{
    return spec->data_class != nullptr && strcmp(spec->data_class, "phi") == 0;
}

/* ---- Its size, made from its rows like the codec, so that no field can be left out. ---- */

#define ROW_BYTES_U32(name)
#define ROW_BYTES_U64(name)
#define ROW_BYTES_BOOL(name)
#define ROW_BYTES_STR(name) n += m->name == nullptr ? 0 : strlen(m->name);
#define ROW_BYTES_BYTES(name) n += m->name.size;
#define ROW_BYTES_F(kind, name) ROW_BYTES_##kind(name)
#define ROW_BYTES_L(type, name)                                                                    \
    for (size_t i = 0; i < m->name##_count; i++) {                                                 \
        n += bytes_##type(&m->name[i]);                                                            \
    }
#define ROW_COUNTER(type)                                                                          \
    static uint64_t bytes_##type(const struct type *m)                                             \
    {                                                                                              \
        uint64_t n = 0;                                                                            \
        FIELDS_##type(ROW_BYTES_F, ROW_BYTES_L, ROW_BYTES_M) return n;                             \
    }
ROW_COUNTER(text)
ROW_COUNTER(pair)
ROW_COUNTER(schedule_spec)
ROW_COUNTER(secret_use)
ROW_COUNTER(volume_use)
ROW_COUNTER(step_spec)
ROW_COUNTER(function_spec)

uint64_t function_spec_bytes(const struct function_spec *spec)
{
    return bytes_function_spec(spec);
}
