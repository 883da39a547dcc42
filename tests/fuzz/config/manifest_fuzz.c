/* skep.yaml: whatever the bytes, one line of error or a manifest that the leader accepts, new or
 * stored, and that does not differ from itself. */
#include "common/check.h"
#include "common/manifest/check.h"
#include "common/manifest/load.h"
#include "common/manifest/revision.h"
#include "common/manifest/show.h"

#include <stdint.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void spec_check(const struct function_spec *m, struct arena *a)
{
    char key[MANIFEST_KEY_BYTES];
    struct errmsg msg = {""};
    struct digest revision;
    struct manifest_setting *settings;
    struct manifest_change *changes;
    CHECK(status_is_ok(manifest_check(m, MANIFEST_NEW, key, &msg)));
    CHECK(status_is_ok(manifest_check(m, MANIFEST_STORED, key, &msg)));
    CHECK(status_is_ok(manifest_revision(m, &revision)));
    CHECK(status_is_ok(manifest_settings(m, a, &settings)));
    CHECK(status_is_ok(manifest_diff(settings, settings, a, &changes)) && changes == nullptr);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct arena a = {.bytes_max = SIZE_MAX / 2};
    struct manifest_functions m = {};
    struct errmsg msg = {""};
    if (!status_is_ok(manifest_parse_all("f", bytes_of(data, size), &a, &m, &msg))) {
        CHECK(strncmp(msg.text, "f:", 2) == 0);
        CHECK(strpbrk(msg.text, "\n\r\x1b") == nullptr);
    }
    for (size_t i = 0; i < m.count; i++) {
        spec_check(&m.specs[i], &a);
    }
    arena_close(&a);
    return 0;
}
