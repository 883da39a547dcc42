/* Verifies the image files of an earlier agent in slices, while instances use them. */
#include "agent/artifact/image_store_internal.h"
#include "common/log.h"

void image_store_scrub_want(struct image *i)
{
    if (i->file == FILE_FOUND &&
        (i->state == IMAGE_MOUNTED || i->bytes > IMAGE_STORE_SMALL_BYTES)) {
        i->file = FILE_SCRUBBING;
        i->scrub_bytes = i->bytes;
        i->scrub_since_ms = uv_now(i->store->loop);
    }
}

static void scrub_next(struct image_store *s)
{
    for (struct image *i = s->images; i != nullptr && s->scrubbed == nullptr; i = i->hh.next) {
        if (i->file != FILE_SCRUBBING ||
            (s->starting && uv_now(s->loop) - i->scrub_since_ms < IMAGE_STORE_YIELD_MS_MAX)) {
            continue;
        }
        if (status_is_ok(image_store_work_start(i, WORK_SCRUB, i->scrub_bytes))) {
            s->scrubbed = i;
        }
    }
}

static void damage_found(struct image *i, const char *hex, const char *why)
{
    const struct image_watcher *watcher = &i->store->watcher;
    LOG_ERROR("an image is damaged on the disk; its instances end, and it is fetched again",
              LOG_STR("digest", hex), LOG_STR("why", why));
    i->file = FILE_DAMAGED;
    watcher->damaged(watcher->data, &i->id);
    if (i->state == IMAGE_KEPT) {
        image_store_keep(i);
    } else {
        image_store_maybe_unmount(i);
    }
}

void image_store_slice_ended(struct image *i, const struct work *w)
{
    char hex[DIGEST_STRING_BYTES];
    const enum status_code code = w->status.code;
    digest_format(&i->id, hex);
    if (i->file != FILE_SCRUBBING) {
        /* A fetch has taken the file over. */
    } else if (code == STATUS_CORRUPT || code == STATUS_IO) {
        damage_found(i, hex, w->msg.text);
    } else if (code == STATUS_NOT_FOUND) {
        i->file = FILE_INCOMPLETE; /* A mount keeps the file that was removed. */
    } else if (code != STATUS_OK) {
        image_check_close(&i->scrub);
        return; /* The next tick begins again. */
    } else if (i->scrub.pass == IMAGE_CHECK_PASSED) {
        LOG_INFO("image scrubbed", LOG_STR("digest", hex));
        i->file = FILE_CHECKED;
    }
    if (i->file != FILE_SCRUBBING) {
        image_check_close(&i->scrub);
    }
    scrub_next(i->store);
}

void image_store_tick(struct image_store *s, bool starting, struct image_watcher watcher)
{
    s->starting = starting;
    s->watcher = watcher;
    scrub_next(s);
}

bool image_store_is_scrubbing(const struct image_store *s, const struct digest *image)
{
    const struct image *i = image_store_find(s, image);
    return i != nullptr && i->file == FILE_SCRUBBING;
}
