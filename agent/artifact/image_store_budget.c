/* Reports the images to the node's disk budget, which admits and evicts them. */
#include "agent/artifact/image_store_internal.h"

#include <unistd.h>

static bool is_unused(const struct image *i)
{
    return (i->state == IMAGE_KEPT || i->state == IMAGE_MOUNTED) && i->refs == 0 &&
           i != i->store->scrubbed;
}

/* In the sparse vault, a part file without a fetch takes only the space that was written. */
static uint64_t allocated_bytes(const struct image *i)
{
    const struct image_store *s = i->store;
    char path[IMAGE_STORE_PATH_BYTES];
    if (i->state == IMAGE_REMOVING) {
        return 0;
    }
    if (i->file != FILE_INCOMPLETE || (i->fetch != nullptr && image_fetch_has_space(i->fetch))) {
        return i->bytes;
    }
    if (s->folder == s->vault_folder) {
        const uint64_t written = image_file_part_written(s->folder, &i->id);
        return written < i->bytes ? written : i->bytes;
    }
    image_file_path(s->folder, &i->id, "part", path);
    return access(path, F_OK) == 0 ? i->bytes : 0;
}

bool image_store_is_coming(const struct image *i)
{
    return i->state == IMAGE_PAUSED || i->state == IMAGE_FETCHING || i->waits != nullptr;
}

/* Until a copy is complete, it is expected to be as large as the image. */
static uint64_t copy_pending_bytes(const struct image *i, uint64_t copied)
{
    return i->store->unpacks && image_store_is_coming(i) && copied < i->bytes ? i->bytes - copied
                                                                              : 0;
}

static void budget_list(void *data, struct disk_listing *out)
{
    struct image_store *s = data;
    out->directory = s->folder == s->data_folder ? s->folder : out->directory;
    out->bytes_max = s->bytes_max;
    out->count_max = IMAGE_STORE_IMAGES_MAX - IMAGE_STORE_IMAGES_MAX / 8; /* Removals take time. */
    for (struct image *i = s->images; i != nullptr; i = i->hh.next) {
        const uint64_t allocated = allocated_bytes(i),
                       bytes = image_store_is_coming(i) ? i->bytes : allocated;
        const uint64_t copied = i->state == IMAGE_REMOVING ? 0 : i->copy.bytes;
        const uint64_t uncopied = copy_pending_bytes(i, copied);
        if (i->state == IMAGE_REMOVING) {
            disk_listing_add(out, (struct disk_item){.kind = STORED_IMAGE,
                                                     .bytes = i->removed_bytes,
                                                     .leaving = true});
        }
        if (i->state != IMAGE_REMOVING || image_store_is_coming(i)) {
            disk_listing_add(out, (struct disk_item){.kind = STORED_IMAGE,
                                                     .id = i->id,
                                                     .record = i,
                                                     .use = &i->use,
                                                     .bytes = bytes + copied + uncopied,
                                                     .pending_bytes = bytes - allocated + uncopied,
                                                     .capped_bytes = bytes,
                                                     .in_use = !is_unused(i)});
        }
    }
}

static void budget_evict(void *data, const struct disk_item *item)
{
    const struct image_store *s = data;
    struct image *i = item->record;
    if (s->watcher.evicted != nullptr) {
        s->watcher.evicted(s->watcher.data, &i->id);
    }
    if (status_is_ok(image_store_work_start(i, WORK_REMOVE, 0))) {
        i->state = IMAGE_REMOVING;
        i->file = FILE_INCOMPLETE;
        i->removed_bytes = item->bytes;
    }
}

void image_store_use_budget(struct image_store *s, struct disk_budget *budget)
{
    s->budget = budget;
    disk_budget_attach(budget, STORED_IMAGE,
                       (struct disk_store){s, budget_list, budget_evict, image_store_resume});
}

struct status image_store_admit(struct image_store *s, struct image *i,
                                const struct image_wanted *w, struct errmsg *msg)
{
    const uint64_t allocated = i == nullptr ? 0 : allocated_bytes(i);
    const uint64_t bytes = w->lists.bytes > allocated ? w->lists.bytes - allocated : 0;
    const bool copies = s->unpacks && (i == nullptr || i->state != IMAGE_MOUNTED);
    const struct disk_request request = {STORED_IMAGE, w->function,
                                         bytes + (copies ? w->lists.bytes : 0), bytes};
    if (i == nullptr) {
        return HASH_COUNT(s->images) < IMAGE_STORE_IMAGES_MAX
                   ? disk_budget_admit(s->budget, &request, msg)
                   : status_fail(msg, STATUS_LIMIT, "image: the node already holds %d images",
                                 IMAGE_STORE_IMAGES_MAX);
    }
    if (image_store_is_coming(i)) {
        return status_ok();
    }
    disk_use_note(&i->use, w->function);
    i->refs++;
    const struct status admitted = disk_budget_admit(s->budget, &request, msg);
    i->refs--;
    return admitted;
}
