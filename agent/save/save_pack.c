#include "agent/save/save_pack.h"

#include "agent/artifact/image_file.h"
#include "agent/artifact/image_sharing.h"
#include "agent/layer/layer_pack.h"
#include "agent/save/process_freeze.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/folders.h"
#include "common/function/layer_kind.h"
#include "common/mem.h"
#include "common/rootfs/root_path.h"
#include "common/utf8.h"
#include "common/vuln/package_search.h"

#include <dirent.h>
#include <fcntl.h>
#include <string.h>

/* The Python client of release 0.2.0 keeps a sandbox's secret variables in this file in /tmp. */
#define CLIENT_SETTINGS_NAME ".skep-sandbox"

enum { WINDOW_BYTES = 16 * IMAGE_CHUNK_BYTES };

/* ---- How the image runs. The overlay also shows mount points, so these look into the layers. */

static bool has_files(struct layer_views *all, const struct layer_view *in, unsigned depth);

static bool is_or_has_file(struct layer_views *all, const struct layer_view *in, size_t layer,
                           const char *name, unsigned depth)
{
    AUTO_VIEW struct layer_view child = {};
    struct stat st;
    if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0 ||
        layer_view_find(in, name, &st) != in->fds[layer] || S_ISCHR(st.st_mode)) {
        return false;
    }
    return !S_ISDIR(st.st_mode) || depth == LAYER_DEPTH_MAX ||
           !layer_view_child(all, in, name, &child) || has_files(all, &child, depth + 1);
}

static bool has_files(struct layer_views *all, const struct layer_view *in, unsigned depth)
{
    bool found = false;
    for (size_t k = 0; k < in->count && !found; k++) {
        DIR *directory = in->fds[k] >= 0 ? folders_list(in->fds[k], ".") : nullptr;
        if (directory == nullptr) {
            continue;
        }
        for (const struct dirent *e; !found && (e = readdir(directory)) != nullptr;) {
            found = is_or_has_file(all, in, k, e->d_name, depth);
        }
        (void)closedir(directory);
    }
    return found;
}

/* False for the root directory. */
static bool directory_open(const struct save_source *s, struct layer_views *all, const char *path,
                           struct layer_view *out)
{
    char real[ROOT_PATH_BYTES_MAX + 1];
    struct stat st;
    return beneath_resolve(s->root, path, true, real) && layer_view_path(all, real, out) &&
           layer_view_find(out, "", &st) >= 0;
}

static struct status run_describe(struct save_pack *p)
{
    struct layer_views all = {.root = p->source.layers};
    AUTO_VIEW struct layer_view app = {};
    AUTO_VIEW struct layer_view home = {};
    struct account *a = &p->account;
    if (accounts_find(p->source.root, p->order->user, a, &p->user_error).code == STATUS_NOMEM) {
        return status_of(STATUS_NOMEM);
    }
    p->user_error.text[IMAGE_RUN_TEXT_BYTES_MAX] = '\0';
    const bool has_home =
        utf8_is_valid(a->home, strlen(a->home)) && directory_open(&p->source, &all, a->home, &home);
    p->run =
        (struct image_run){.user_error = p->user_error.text,
                           .uid = a->uid,
                           .gid = a->gid,
                           .groups = a->groups,
                           .groups_count = a->groups_count,
                           .home = has_home ? a->home : "",
                           .has_app = directory_open(&p->source, &all, LAYER_FILES_FOLDER, &app) &&
                                      has_files(&all, &app, 0),
                           .saved_app = p->source.app >= 0};
    p->image.run = &p->run;
    p->image.run_count = 1;
    return status_ok();
}

/* ---- The layer ---- */

static void frozen_pack(void *data)
{
    struct save_pack *p = data;
    const struct save_source *s = &p->source;
    struct layer_packing how = {.upper = s->app,
                                .image = p->fd,
                                .ids = s->ids,
                                .bytes_max = p->reserved_bytes,
                                .plain = s->root < 0,
                                .omitted = CLIENT_SETTINGS_NAME,
                                .needed_bytes = &p->needed_bytes,
                                .cancel = &p->cancel};
    if (!how.plain) {
        how.upper = s->layers.fds[0];
        how.lowers = s->layers.fds + 1;
        how.lowers_count = s->layers.count - 1;
        how.merged = how.lowers_count - p->order->kept;
        how.app = s->app >= 0 ? &s->app : nullptr;
    }
    p->status = layer_pack(&how, &p->msg);
    if (status_is_ok(p->status) && !how.plain) {
        p->status = run_describe(p);
    }
}

static struct status chunks_cut(struct save_pack *p, struct buffer *window, struct digester *whole)
{
    struct image_map *m = &p->map;
    for (uint64_t at = 0, from = 0, end = 0; at < m->bytes;) {
        if (end - at < IMAGE_CHUNK_BYTES && end < m->bytes) {
            from = at;
            end = m->bytes - at < WINDOW_BYTES ? m->bytes : at + WINDOW_BYTES;
            TRY(status_of(atomic_load(&p->cancel) ? STATUS_CANCELED : STATUS_OK));
            TRY(file_range_read(p->fd, from, (size_t)(end - from), window, "the layer", &p->msg));
        }
        struct bytes data = bytes_of(window->data + (at - from), (size_t)(end - at));
        data.size = image_content_cut(data);
        m->chunks[m->count] = (struct image_chunk){.offset = at, .size = data.size};
        TRY(digest_of(&data, 1, &m->chunks[m->count++].digest));
        TRY(digester_add(whole, data));
        at += data.size;
    }
    if (m->count > IMAGE_CONTENT_CHUNKS_MAX) {
        return status_fail(&p->msg, STATUS_LIMIT,
                           "the layer is too large: it has more than %d chunks",
                           IMAGE_CONTENT_CHUNKS_MAX);
    }
    for (uint32_t i = 0; i < image_map_lists(m); i++) {
        TRY(image_map_list(m, i, window));
        TRY(digest_of(&(struct bytes){window->data, window->size}, 1, &p->lists[i]));
    }
    p->image.bytes = m->bytes;
    p->image.content_chunks = m->count;
    p->image.content_lists = bytes_of(p->lists, (size_t)image_map_lists(m) * DIGEST_BYTES);
    return digester_finish(whole, &p->image.digest);
}

static struct status file_describe(struct save_pack *p)
{
    struct stat st;
    if (fstat(p->fd, &st) != 0 || (uint64_t)st.st_size > IMAGE_BYTES_MAX) {
        return status_fail(&p->msg, STATUS_LIMIT, "the layer is too large");
    }
    const size_t chunks_max = (size_t)st.st_size / IMAGE_CONTENT_BYTES_MIN + 1;
    p->map = (struct image_map){.bytes = (uint64_t)st.st_size,
                                .by_content = true,
                                .chunks = mem_zalloc(chunks_max, sizeof *p->map.chunks)};
    /* After a crash, the store checks only a small file before it mounts the file. */
    const bool syncs = st.st_size > IMAGE_STORE_SMALL_BYTES;
    if (syncs) {
        (void)sync_file_range(p->fd, 0, 0, SYNC_FILE_RANGE_WRITE);
    }
    struct buffer window = {};
    struct digester whole = {};
    const struct status s =
        p->map.chunks != nullptr ? chunks_cut(p, &window, &whole) : status_of(STATUS_NOMEM);
    digester_close(&whole);
    buffer_close(&window);
    TRY(s);
    return !syncs || fdatasync(p->fd) == 0 ? status_ok()
                                           : file_error(&p->msg, "write", "the layer");
}

static struct status layer_make(struct save_pack *p)
{
    char path[IMAGE_FILE_PATH_BYTES];
    bool resumed;
    TRY(image_file_prepare(p->folder, &p->draft, p->reserved_bytes, &resumed, &p->msg));
    image_file_path(p->folder, &p->draft, "part", path);
    if (p->fd < 0 && (p->fd = open(path, O_RDWR | O_NOFOLLOW | O_CLOEXEC)) < 0) {
        return file_error(&p->msg, "open", path);
    }
    TRY(process_freeze_during(p->source.supervisor, frozen_pack, p));
    TRY(p->status);
    if (!p->order->with_app) { /* Saved sandboxes have no inventory. */
        TRY(package_search_root(p->source.root, &p->cancel, &p->inventory));
    }
    save_source_close(&p->source);
    TRY(file_describe(p));
    image_sharing_offer(p->folder, &p->image.digest, &p->map);
    return status_ok();
}

void save_pack_run(struct save_pack *p)
{
    p->needed_bytes = 0;
    p->msg.text[0] = '\0';
    p->status = layer_make(p);
    save_source_close(&p->source);
}

void save_pack_close(struct save_pack *p)
{
    save_source_close(&p->source);
    cleanup_close(&p->fd);
    p->fd = -1;
    image_map_close(&p->map);
    buffer_close(&p->inventory);
}
