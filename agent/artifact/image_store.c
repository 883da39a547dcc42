#include "agent/artifact/image_store.h"

#include "agent/artifact/image_pull.h"
#include "agent/artifact/image_store_internal.h"
#include "agent/disk/removal_queue.h"
#include "common/check.h"
#include "common/log.h"
#include "common/mem.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <utlist.h>

void image_store_root(const struct image_store *s, const struct digest *image,
                      char out[IMAGE_STORE_PATH_BYTES])
{
    image_file_path(s->folder, image, "mnt", out);
}

struct image *image_store_find(const struct image_store *s, const struct digest *id)
{
    struct image *i;
    HASH_FIND(hh, s->images, id, sizeof *id, i);
    return i;
}

struct image *image_store_add(struct image_store *s, const struct digest *id, uint64_t bytes)
{
    struct image *i = mem_zalloc(1, sizeof *i);
    if (i == nullptr) {
        return nullptr;
    }
    *i = (struct image){.id = *id, .store = s, .bytes = bytes};
    HASH_ADD(hh, s->images, id, sizeof i->id, i);
    if (i->hh.tbl == nullptr) {
        mem_free(i);
        return nullptr;
    }
    return i;
}

static void image_free(struct image *i)
{
    CHECK(i->fetch == nullptr && i != i->store->scrubbed);
    CHECK(i->waits == nullptr);
    buffer_close(&i->lists);
    image_check_close(&i->scrub);
    HASH_DEL(i->store->images, i);
    mem_free(i);
}

static bool is_complete(const struct image *i)
{
    return i->file != FILE_INCOMPLETE && i->file != FILE_DAMAGED;
}

static void images_free(struct image_store *s)
{
    struct image *i;
    struct image *next;
    HASH_ITER(hh, s->images, i, next) {
        i->waits = nullptr;
        image_free(i);
    }
}

static void free_all(struct image_store *s)
{
    images_free(s);
    image_relay_close(&s->relay);
    mem_free(s);
}

/* ---- On the thread pool ---- */

static struct status mount_checked(struct work *w)
{
    struct image *i = w->image;
    if (w->until > 0) {
        TRY(image_check_all(i->store->folder, &i->id, w->until, &w->msg));
    }
    const struct status mounted = image_file_mount(i->store->folder, &i->id, &w->msg);
    return mounted.code != STATUS_UNSUPPORTED
               ? mounted
               : image_file_unpack(i->store->folder, &i->id, i->store->data_folder, &i->copy,
                                   &w->msg);
}

static void on_work(uv_work_t *work)
{
    struct work *w = work->data;
    struct image *i = w->image;
    switch (w->kind) {
    case WORK_MOUNT:
        w->status = mount_checked(w);
        break;
    case WORK_UNMOUNT:
        w->status = image_file_unmount(i->store->folder, &i->id, &w->msg);
        break;
    case WORK_REMOVE:
        w->status = image_file_unmount(i->store->folder, &i->id, &w->msg);
        image_file_evict(i->store->folder, &i->id);
        break;
    case WORK_SCRUB:
        w->status = image_check_step(&i->scrub, i->store->folder, &i->id, w->until, &w->msg);
        break;
    }
}

/* ---- On the loop ---- */

static void on_work_done(uv_work_t *work, int status);

struct status image_store_work_start(struct image *i, enum work_kind kind, uint64_t until)
{
    struct work *w = mem_zalloc(1, sizeof *w);
    if (w == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    *w = (struct work){.kind = kind, .image = i, .until = until};
    w->work.data = w;
    if (kind == WORK_REMOVE || kind == WORK_UNMOUNT) {
        removal_queue_add(i->store->loop, &w->work, i, on_work, on_work_done);
    } else {
        CHECK(uv_queue_work(i->store->loop, &w->work, on_work, on_work_done) == 0);
    }
    i->store->works++;
    return status_ok();
}

/* False when the store is closing; it may be freed then. */
static bool work_end(struct image_store *s)
{
    const bool closing = s->closing;
    if (--s->works == 0 && closing) {
        free_all(s);
    }
    return !closing;
}

static void tell(struct image *i, struct status s, const char *message)
{
    struct image_wait *waits = i->waits, *w, *next;
    i->waits = nullptr;
    i->again = false;
    DL_FOREACH_SAFE(waits, w, next) {
        DL_DELETE(waits, w);
        w->done(w->data, s, message);
    }
}

static void back_to_kept(struct image *i, struct status why, const char *message)
{
    char text[ERRMSG_BYTES_MAX];
    (void)snprintf(text, sizeof text, "image: %s", message);
    i->state = IMAGE_KEPT;
    tell(i, why, text);
}

static void on_fetched(void *data, struct status s, const char *message);

/* A fetch may use half of the processors. Beside many other fetches it gets one lane, because a
 * sender limits the lanes of each node. */
static uint32_t fetch_lanes_max(const struct image_store *s)
{
    uint32_t fetches = 0;
    for (const struct image *i = s->images; i != nullptr; i = i->hh.next) {
        fetches += i->fetch != nullptr;
    }
    if (fetches >= IMAGE_STORE_FETCHES_MAX) {
        return 1;
    }
    const uint32_t half = uv_available_parallelism() / 2;
    if (half < IMAGE_PULL_LANES_MIN) {
        return IMAGE_PULL_LANES_MIN;
    }
    return half < IMAGE_PULL_LANES_MAX ? half : IMAGE_PULL_LANES_MAX;
}

static struct status fetch_start(struct image *i, struct errmsg *msg)
{
    struct image_store *s = i->store;
    const struct pair source = {.key = i->source, .value = i->address};
    const struct image_wanted wanted = {
        .digest = i->id,
        .lists = {i->bytes, i->content_chunks, bytes_of(i->lists.data, i->lists.size)},
        .source = &source};
    i->number = ++s->number_last;
    const struct image_fetch_config config = {.loop = s->loop,
                                              .env = s->env,
                                              .relay = &s->relay,
                                              .folder = s->folder,
                                              .disk = s->folder == s->vault_folder ? s->data_folder
                                                                                   : nullptr,
                                              .number = i->number,
                                              .lanes_max = fetch_lanes_max(s),
                                              .data = i,
                                              .done = on_fetched};
    TRY(image_fetch_start(&i->fetch, &config, &wanted, msg));
    s->works++;
    i->file = FILE_INCOMPLETE;
    i->state = IMAGE_FETCHING;
    return status_ok();
}

static uint32_t fetches_of(const struct image_store *s, const void *start)
{
    uint32_t count = 0;
    for (const struct image *i = s->images; i != nullptr; i = i->hh.next) {
        for (const struct image_wait *w = i->waits; i->fetch != nullptr && w != nullptr;
             w = w->next) {
            count += w->start == start;
        }
    }
    return count;
}

/* The limit is per start, so that each start makes progress. */
static bool fetch_must_wait(const struct image *i)
{
    bool busy = i->waits != nullptr;
    for (const struct image_wait *w = i->waits; busy && w != nullptr; w = w->next) {
        busy = fetches_of(i->store, w->start) >= IMAGE_STORE_FETCHES_MAX;
    }
    return busy || disk_budget_must_wait(i->store->budget, STORED_IMAGE);
}

static bool unpack_must_wait(const struct image_store *s)
{
    uint32_t count = 0;
    for (const struct image *i = s->images; i != nullptr; i = i->hh.next) {
        count += i->state == IMAGE_MOUNTING;
    }
    return count >= IMAGE_STORE_UNPACKS_MAX || disk_budget_must_wait(s->budget, STORED_IMAGE);
}

/* Mounts a complete file, and fetches any other. */
static struct status provide(struct image *i, struct errmsg *msg)
{
    if (is_complete(i) ? i->store->unpacks && unpack_must_wait(i->store) : fetch_must_wait(i)) {
        i->state = IMAGE_PAUSED;
        return status_ok();
    }
    if (!is_complete(i)) {
        return fetch_start(i, msg);
    }
    if (!status_is_ok(
            image_store_work_start(i, WORK_MOUNT, i->file == FILE_FOUND ? i->bytes : 0))) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    i->state = IMAGE_MOUNTING;
    return status_ok();
}

static void provide_or_tell(struct image *i)
{
    struct errmsg msg = {.text = ""};
    const struct status s = provide(i, &msg);
    if (!status_is_ok(s)) {
        back_to_kept(i, s, msg.text);
    }
}

void image_store_keep(struct image *i)
{
    i->state = IMAGE_KEPT;
    if (i->waits != nullptr || (i->file == FILE_DAMAGED && i->lists.size > 0)) {
        provide_or_tell(i);
    }
}

void image_store_resume(void *data)
{
    const struct image_store *s = data;
    for (struct image *i = s->images; i != nullptr; i = i->hh.next) {
        if (i->state == IMAGE_PAUSED) {
            image_store_keep(i);
        }
    }
}

static void on_fetched(void *data, struct status s, const char *message)
{
    struct image *i = data;
    i->fetch = nullptr;
    if (!work_end(i->store)) {
        return;
    }
    if (status_is_ok(s)) {
        i->file = FILE_CHECKED;
        provide_or_tell(i);
    } else {
        back_to_kept(i, s, message);
    }
    image_store_resume(i->store);
}

/* Unmounts an image that is not needed, or that is damaged. */
void image_store_maybe_unmount(struct image *i)
{
    const bool needed = i->refs > 0 || (i->stays_mounted && is_complete(i));
    if (i->state == IMAGE_MOUNTED && (!needed || i->file == FILE_DAMAGED) && !i->store->closing &&
        status_is_ok(image_store_work_start(i, WORK_UNMOUNT, 0))) {
        i->state = IMAGE_UNMOUNTING;
    }
}

/* Unmounts the least recently used of too many idle images. */
static void idle_mounts_limit(struct image_store *s)
{
    struct image *oldest = nullptr;
    uint32_t count = 0;
    for (struct image *i = s->images; i != nullptr; i = i->hh.next) {
        if (i->state == IMAGE_MOUNTED && i->refs == 0 && i->copy.bytes == 0) {
            oldest = count++ == 0 || i->use.used_ms < oldest->use.used_ms ? i : oldest;
        }
    }
    if (count > IMAGE_STORE_IDLE_MOUNTS_MAX) {
        oldest->stays_mounted = false;
        image_store_maybe_unmount(oldest);
    }
}

static void mount_ended(struct image *i, const struct work *w)
{
    if (status_is_ok(w->status)) {
        i->state = IMAGE_MOUNTED;
        i->store->unpacks = i->copy.bytes > 0;
        i->stays_mounted = i->stays_mounted || i->copy.bytes > 0;
        i->file = w->until > 0 ? FILE_CHECKED : i->file;
        if (i->file != FILE_DAMAGED) {
            for (const struct image_wait *k = i->waits; k != nullptr; k = k->next) {
                i->refs++;
            }
            tell(i, status_ok(), "");
        }
        image_store_maybe_unmount(i);
        idle_mounts_limit(i->store);
    } else if (w->status.code != STATUS_UNSUPPORTED && w->status.code != STATUS_LIMIT &&
               !i->again) {
        /* The file is lost or damaged. It is fetched once more. */
        LOG_WARN("fetching an image again", LOG_STR("why", w->msg.text));
        i->file = FILE_INCOMPLETE;
        i->again = true;
        provide_or_tell(i);
    } else {
        back_to_kept(i, w->status, w->msg.text);
    }
}

void image_store_chunk(struct image_store *s, uint64_t ticket, struct status status,
                       struct bytes data, const char *message)
{
    for (struct image *i = s->images; i != nullptr; i = i->hh.next) {
        if (i->fetch != nullptr && i->number == image_fetch_number(ticket)) {
            image_fetch_answer(i->fetch, ticket, status, data, message);
            return;
        }
    }
}

static void on_work_done(uv_work_t *work, int)
{
    const struct work w = *(struct work *)work->data;
    struct image *i = w.image;
    mem_free(work->data);
    if (w.kind == WORK_SCRUB) {
        i->store->scrubbed = nullptr;
    }
    if (!work_end(i->store)) {
        return;
    }
    if (w.kind == WORK_SCRUB) {
        image_store_slice_ended(i, &w);
    } else if (w.kind == WORK_MOUNT) {
        mount_ended(i, &w);
        image_store_resume(i->store);
    } else if (w.kind == WORK_REMOVE && i->waits == nullptr) {
        image_free(i);
    } else {
        if (!status_is_ok(w.status)) {
            LOG_WARN("cannot unmount an image", LOG_STR("why", w.msg.text));
        }
        i->copy.bytes = 0;
        image_store_keep(i);
    }
}

/* ---- Holding ---- */

static struct status wanted_keep(struct image *i, const struct image_wanted *w)
{
    const struct pair *source = w->source;
    const bool fits = source != nullptr && strlen(source->key) < sizeof i->source &&
                      strlen(source->value) < sizeof i->address;
    (void)snprintf(i->source, sizeof i->source, "%s", fits ? source->key : "");
    (void)snprintf(i->address, sizeof i->address, "%s", fits ? source->value : "");
    if (i->bytes != w->lists.bytes && i->file == FILE_FOUND) {
        i->file = FILE_INCOMPLETE;
    }
    i->bytes = w->lists.bytes;
    i->stays_mounted = w->stays_mounted;
    i->content_chunks = w->lists.content_chunks;
    i->lists.size = 0;
    return buffer_append(&i->lists, w->lists.digests.data, w->lists.digests.size);
}

bool image_store_has(const struct image_store *s, const struct digest *image)
{
    const struct image *i = image_store_find(s, image);
    return i != nullptr && is_complete(i);
}

const char *image_store_folder(const struct image_store *s)
{
    return s->folder;
}

struct image_relay *image_store_relay(struct image_store *s)
{
    return &s->relay;
}

struct status image_store_get(struct image_store *s, const struct image_wanted *w,
                              struct image_wait *wait, bool *here, struct errmsg *msg)
{
    if (!status_is_ok(image_lists_check(&w->lists, nullptr))) {
        return status_fail(msg, STATUS_INVALID,
                           "image: the scheduler sent an invalid size or chunk list");
    }
    struct image *i = image_store_find(s, &w->digest);
    if (i != nullptr && i->state == IMAGE_MOUNTED && i->refs == 0 &&
        !image_file_mounted(s->folder, &i->id)) {
        i->state = IMAGE_KEPT; /* Somebody has cleaned up the cache. */
        i->copy.bytes = 0;
    }
    *here = i != nullptr && i->state == IMAGE_MOUNTED && i->file != FILE_DAMAGED;
    if (*here) {
        TRY(i->refs == 0 ? image_store_admit(s, i, w, msg) : status_ok());
        i->stays_mounted = w->stays_mounted || i->copy.bytes > 0;
        i->refs++;
        image_store_scrub_want(i);
        return status_ok();
    }
    TRY(image_store_admit(s, i, w, msg));
    if (i == nullptr) {
        i = image_store_add(s, &w->digest, w->lists.bytes);
    }
    if (i == nullptr || !status_is_ok(wanted_keep(i, w))) {
        return status_fail(msg, STATUS_NOMEM, "image: out of memory");
    }
    disk_use_note(&i->use, image_store_is_coming(i) ? nullptr : w->function);
    image_store_scrub_want(i);
    DL_APPEND(i->waits, wait);
    removal_queue_hurry(i);
    if (i->state == IMAGE_KEPT || i->state == IMAGE_PAUSED) {
        const struct status provided = provide(i, msg);
        if (!status_is_ok(provided)) {
            DL_DELETE(i->waits, wait);
            return status_prefix(msg, provided, "image");
        }
    }
    image_store_maybe_unmount(i);
    return status_ok();
}

struct fetch_progress image_store_progress(const struct image_store *s, const struct digest *image)
{
    const struct image *i = image_store_find(s, image);
    if (i == nullptr) {
        return (struct fetch_progress){};
    }
    struct fetch_progress progress = {.bytes = i->bytes};
    if (i->fetch != nullptr) {
        progress = image_fetch_progress(i->fetch);
    }
    /* Progress must not go back, and a complete file may yet fail to mount. */
    const uint64_t fetched = i->file == FILE_CHECKED ? i->bytes : progress.done_bytes;
    const uint64_t copied = i->state == IMAGE_MOUNTING ? i->copy.bytes : 0;
    const uint64_t both = (fetched + (copied < i->bytes ? copied : i->bytes)) / 2;
    progress.done_bytes = s->unpacks ? both : fetched;
    return progress;
}

void image_store_forget(struct image_store *s, const struct digest *image, struct image_wait *wait)
{
    struct image *i = image_store_find(s, image);
    if (i != nullptr) {
        DL_DELETE(i->waits, wait);
        if (i->state == IMAGE_PAUSED && i->waits == nullptr) {
            image_store_keep(i); /* The disk budget no longer expects the image. */
        }
    }
}

struct status image_store_hold(struct image_store *s, const struct digest *image,
                               const char *function)
{
    struct image *i = image_store_find(s, image);
    if (i == nullptr || i->state != IMAGE_MOUNTED) {
        return status_of(STATUS_NOT_FOUND);
    }
    disk_use_note(&i->use, function);
    i->refs++;
    image_store_scrub_want(i);
    return status_ok();
}

void image_store_put(struct image_store *s, const struct digest *image)
{
    struct image *i = image_store_find(s, image);
    if (i != nullptr) {
        CHECK(i->refs > 0);
        i->refs--;
        image_store_maybe_unmount(i);
        idle_mounts_limit(s);
    }
}

void image_store_settle(struct image_store *s)
{
    for (struct image *i = s->images; i != nullptr; i = i->hh.next) {
        image_store_maybe_unmount(i);
    }
}

struct image_store_stats image_store_stats(const struct image_store *s)
{
    struct image_store_stats t = {.files = HASH_COUNT(s->images)};
    for (const struct image *i = s->images; i != nullptr; i = i->hh.next) {
        t.bytes += i->bytes;
        t.mounted += i->state == IMAGE_MOUNTED;
    }
    return t;
}

/* ---- Opening ---- */

/* A name of the folder: DIGEST.erofs or DIGEST.part becomes a file that is kept, mounted or not. */
static struct status name_take(struct image_store *s, const char *name, struct errmsg *msg)
{
    char path[IMAGE_STORE_PATH_BYTES];
    struct digest id;
    struct stat st;
    if (image_file_name_is(name, "mnt", &id) && !image_file_mounted(s->folder, &id)) {
        (void)!status_is_ok(image_file_unmount(s->folder, &id, nullptr)); /* an unfinished copy */
    }
    const bool whole = image_file_name_is(name, "erofs", &id);
    if (!whole && !image_file_name_is(name, "part", &id)) {
        return status_ok();
    }
    image_file_path(s->folder, &id, whole ? "erofs" : "part", path);
    if (lstat(path, &st) != 0 || image_store_find(s, &id) != nullptr) {
        return status_ok();
    }
    struct image *i = image_store_add(s, &id, (uint64_t)st.st_size);
    if (i == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    i->use.used_ms = (uint64_t)st.st_mtime * 1000;
    i->file = whole ? FILE_FOUND : FILE_INCOMPLETE;
    i->state = whole && image_file_mounted(s->folder, &id) ? IMAGE_MOUNTED : IMAGE_KEPT;
    i->copy.bytes = i->state == IMAGE_MOUNTED && image_file_unpacked(s->folder, &id) ? i->bytes : 0;
    return status_ok();
}

static struct status folder_scan(struct image_store *s, struct errmsg *msg)
{
    if (mkdir(s->folder, 0700) != 0 && errno != EEXIST) {
        return status_fail(msg, status_from_errno(errno), "make %s: %s", s->folder,
                           strerror(errno));
    }
    DIR *dir = opendir(s->folder);
    if (dir == nullptr) {
        return status_fail(msg, status_from_errno(errno), "open %s: %s", s->folder,
                           strerror(errno));
    }
    struct status st = status_ok();
    for (const struct dirent *e = readdir(dir); e != nullptr && status_is_ok(st);
         e = readdir(dir)) {
        st = name_take(s, e->d_name, msg);
    }
    (void)closedir(dir);
    return st;
}

bool image_store_is_idle(const struct image_store *s)
{
    const struct image *i = s->images;
    while (i != nullptr && (i->state == IMAGE_KEPT || i->state == IMAGE_MOUNTED)) {
        i = i->hh.next;
    }
    return i == nullptr && s->works == 0;
}

void image_store_move(struct image_store *s, const char *directory)
{
    struct errmsg msg = {.text = ""};
    CHECK(image_store_is_idle(s));
    images_free(s);
    if (s->folder == s->data_folder) {
        (void)snprintf(s->vault_folder, sizeof s->vault_folder, "%s/images", directory);
        s->folder = s->vault_folder;
        image_relay_move(&s->relay, s->folder);
    }
    if (!status_is_ok(folder_scan(s, &msg))) {
        LOG_WARN("cannot read the image cache", LOG_STR("why", msg.text));
    }
}

struct status image_store_open(struct image_store **out, uv_loop_t *loop, const char *data,
                               uint64_t bytes_max, const struct image_env *env, struct errmsg *msg)
{
    if (strlen(data) + DIGEST_STRING_BYTES + 16 > IMAGE_STORE_PATH_BYTES) {
        return status_fail(msg, STATUS_LIMIT, "data: path is too long");
    }
    struct image_store *s = mem_zalloc(1, sizeof *s);
    if (s == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    *s = (struct image_store){.loop = loop, .env = *env, .bytes_max = bytes_max};
    (void)snprintf(s->data_folder, sizeof s->data_folder, "%s/images", data);
    s->folder = s->data_folder;
    image_relay_init(&s->relay, s->folder);
    struct errmsg why = {.text = ""};
    s->unpacks = !status_is_ok(image_file_able(&why));
    if (s->unpacks) {
        LOG_INFO("images are unpacked, which takes twice their disk space",
                 LOG_STR("why", why.text));
    }
    struct status st = folder_scan(s, msg);
    if (!status_is_ok(st)) {
        free_all(s);
        return st;
    }
    *out = s;
    return status_ok();
}

void image_store_close(struct image_store *s)
{
    if (s == nullptr) {
        return;
    }
    s->closing = true;
    s->works++; /* A fetch may end at once. */
    for (struct image *i = s->images; i != nullptr; i = i->hh.next) {
        i->copy.canceled = true;
        if (i->fetch != nullptr) {
            image_fetch_cancel(i->fetch);
        }
    }
    (void)work_end(s);
}
