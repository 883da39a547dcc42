#include "agent/artifact/image_draft.h"

#include "agent/artifact/image_store_internal.h"
#include "common/file.h"

#include <stdio.h>
#include <sys/random.h>

struct status image_draft_reserve(struct image_store *s, struct digest *draft, const char *function,
                                  uint64_t bytes, struct errmsg *msg)
{
    struct image *i = image_store_find(s, draft);
    const struct image_wanted more = {.lists.bytes = bytes - (i != nullptr ? i->bytes : 0),
                                      .function = function};
    TRY(image_store_admit(s, nullptr, &more, msg));
    if (i == nullptr && getrandom(draft, sizeof *draft, 0) != sizeof *draft) {
        return file_error(msg, "name", "the layer");
    }
    if (i == nullptr && (i = image_store_add(s, draft, bytes)) == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    i->state = IMAGE_FETCHING;
    i->bytes = bytes;
    disk_use_note(&i->use, function);
    return status_ok();
}

bool image_draft_must_wait(const struct image_store *s)
{
    return disk_budget_must_wait(s->budget, STORED_IMAGE);
}

/* A layer has a random UUID, so the store cannot have its digest yet. */
struct status image_draft_finish(struct image_store *s, struct digest *draft,
                                 const struct image_spec *image, struct errmsg *msg)
{
    char part[IMAGE_FILE_PATH_BYTES], whole[IMAGE_FILE_PATH_BYTES];
    struct image *made = image_store_add(s, &image->digest, image->bytes);
    if (made == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    made->use = image_store_find(s, draft)->use;
    disk_use_note(&made->use, nullptr);
    image_file_path(s->folder, draft, "part", part);
    image_file_path(s->folder, &made->id, "erofs", whole);
    if (rename(part, whole) != 0) {
        return file_error(msg, "rename", part);
    }
    made->file = FILE_CHECKED;
    image_draft_discard(s, draft);
    return status_ok();
}

void image_draft_discard(struct image_store *s, struct digest *draft)
{
    struct image *i = image_store_find(s, draft);
    if (i != nullptr) {
        i->state =
            status_is_ok(image_store_work_start(i, WORK_REMOVE, 0)) ? IMAGE_REMOVING : IMAGE_KEPT;
    }
    *draft = (struct digest){};
}
