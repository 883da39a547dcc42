#include "manifest/revision.h"

#include "common/store/digest.h"
#include "proto/codec.h"

struct status manifest_revision(const struct function_spec *spec, struct digest *out)
{
    struct buffer encoded = {0};
    TRY(function_spec_encode(spec, &encoded));
    const struct bytes whole = bytes_of(encoded.data, encoded.size);
    struct status s = digest_of(&whole, 1, out);
    buffer_close(&encoded);
    return s;
}
