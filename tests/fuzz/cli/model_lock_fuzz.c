/* A section that is read from any models.lock reads the same from its own text. */
#include "cli/packages/model_lock.h"
#include "common/check.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct project p = {.arena = {.bytes_max = SIZE_MAX / 2}};
    struct build b = {.project = &p};
    struct model_section first, second;
    const char *lock = size > 0 ? arena_text(&p.arena, (const char *)data, size) : nullptr;
    const char *commit = model_lock_commit(&b, lock, "a/b");
    CHECK(commit == nullptr || strlen(commit) == 40 || strlen(commit) == 64);
    const char *contents = model_lock_contents(&b, lock, "a/b");
    CHECK(contents[0] == '\0' || (commit != nullptr && strncmp(contents, "  content ", 10) == 0));
    if (model_lock_find(&b, lock, "a/b", &first)) {
        CHECK(model_lock_find(&b, first.text, "a/b", &second));
        CHECK(strcmp(first.text, second.text) == 0 && first.count == second.count);
        for (size_t i = 0; i < first.count; i++) {
            CHECK(first.files[i].sha256 == nullptr || strlen(first.files[i].sha256) == 64);
        }
    }
    arena_close(&p.arena);
    return 0;
}
