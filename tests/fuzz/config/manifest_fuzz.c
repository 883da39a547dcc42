/* skep.yaml: whatever the bytes, one line of error or a manifest that the leader accepts, new or
 * stored, and that does not differ from itself. */
#include "common/check.h"
#include "manifest/check.h"
#include "manifest/load.h"
#include "manifest/revision.h"
#include "manifest/show.h"

#include <stdint.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct arena a = {0};
    struct function_spec m;
    struct errmsg msg = {""};
    struct status s = manifest_parse("f", bytes_of(data, size), &a, &m, &msg);
    if (!status_is_ok(s)) {
        CHECK(strncmp(msg.text, "f:", 2) == 0);
        CHECK(strpbrk(msg.text, "\n\r\x1b") == NULL);
        arena_close(&a);
        return 0;
    }
    char key[MANIFEST_KEY_BYTES];
    struct digest revision;
    struct manifest_setting *settings;
    struct manifest_change *changes;
    CHECK(status_is_ok(manifest_check(&m, MANIFEST_NEW, key, &msg)));
    CHECK(status_is_ok(manifest_check(&m, MANIFEST_STORED, key, &msg)));
    CHECK(status_is_ok(manifest_revision(&m, &revision)));
    CHECK(status_is_ok(manifest_settings(&m, &a, &settings)));
    CHECK(status_is_ok(manifest_diff(settings, settings, &a, &changes)) && changes == NULL);
    arena_close(&a);
    return 0;
}
