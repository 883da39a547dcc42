#include "common/manifest/revision.h"

#include "common/manifest/release.h"
#include "common/store/digest.h"
#include "proto/codec.h"

struct status manifest_revision(const struct function_spec *spec, struct digest *out)
{
    struct buffer encoded = {};
    /* A manifest without scaling.idle keeps the revision that it had before `auto` existed. */
    struct function_spec named = *spec;
    named.idle_auto = false;
    named.files_digest = (struct bytes){};
    spec_release_clear(&named);
    TRY(function_spec_encode(&named, &encoded));
    const struct bytes whole = bytes_of(encoded.data, encoded.size);
    struct status s = digest_of(&whole, 1, out);
    buffer_close(&encoded);
    return s;
}
