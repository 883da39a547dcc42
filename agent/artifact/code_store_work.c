/* The code store's work on files. Thread: the pool's, blocking. */
#include "agent/artifact/code_store_internal.h"

#include "agent/artifact/code_repair.h"
#include "agent/artifact/ephemeral_fs.h"

#include <errno.h>
#include <fts.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static bool keep_of_revision(void *data, const struct digest *digest)
{
    const struct revision *r = data;
    for (uint32_t i = 0; i < r->chunks_count; i++) {
        if (digest_compare(&r->chunks[i], digest) == 0) {
            return true;
        }
    }
    return false;
}

/* Creates the directory of the chunks again if somebody has deleted it. */
static void chunks_reopen(struct code_store *c)
{
    char path[CODE_STORE_PATH_BYTES_MAX + 16];
    struct chunk_store *store;
    (void)snprintf(path, sizeof path, "%s/../chunks", c->folder);
    if (access(path, F_OK) != 0 &&
        status_is_ok(chunk_store_open(&store, path, c->chunk_bytes_max, nullptr))) {
        chunk_store_close(c->store);
        c->store = store;
    }
}

/* Where one chunk was damaged others may be: all are read then, which removes those that are. */
static void work_scan(const struct code_store_work *w)
{
    struct revision *r = w->revision;
    struct chunk_store *store = w->code->store;
    struct buffer chunk = {};
    for (uint32_t i = 0; i < r->chunks_count; i++) {
        if (r->damaged) {
            (void)!status_is_ok(chunk_store_get(store, &r->chunks[i], &chunk, nullptr));
        }
        r->missing[i] = !chunk_store_has(store, &r->chunks[i]);
    }
    buffer_close(&chunk);
}

/* Removes a folder, under another name: what is left of it when this is cut short does not count as
 * complete. */
struct status code_store_folder_remove(const char *folder, struct errmsg *msg)
{
    char gone[CODE_STORE_PATH_BYTES_MAX + NAME_MAX + 8];
    (void)snprintf(gone, sizeof gone, "%s.gone", folder);
    TRY(package_remove(gone, msg));
    if (rename(folder, gone) != 0 && errno != ENOENT) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", folder, strerror(errno));
    }
    return package_remove(gone, msg);
}

/* A full store is a cache that may be emptied of all but this revision's chunks. */
static void work_put(struct code_store_work *w)
{
    struct chunk_store *store = w->code->store;
    const struct digest *digest = &w->revision->chunks[w->index];
    struct bytes data = bytes_of(w->data.data, w->data.size);
    w->status = chunk_store_put(store, digest, data, &w->msg);
    if (w->status.code == STATUS_LIMIT) {
        struct status collected =
            chunk_store_collect(store, keep_of_revision, w->revision, nullptr, &w->msg);
        w->status =
            status_is_ok(collected) ? chunk_store_put(store, digest, data, &w->msg) : collected;
    }
}

/* Many small files take much more space than their archive. */
uint64_t code_store_folder_bytes(char *path)
{
    char *const paths[] = {path, nullptr};
    uint64_t bytes = 0;
    FTS *tree = fts_open(paths, FTS_PHYSICAL | FTS_NOCHDIR, nullptr);
    if (tree == nullptr) {
        return 0;
    }
    for (const FTSENT *e = fts_read(tree); e != nullptr; e = fts_read(tree)) {
        if (e->fts_info == FTS_F || e->fts_info == FTS_D || e->fts_info == FTS_SL) {
            bytes += (uint64_t)e->fts_statp->st_blocks * S_BLKSIZE;
        }
    }
    (void)fts_close(tree);
    return bytes;
}

static bool is_spared(void *data, const struct digest *digest)
{
    return digests_find(data, digest) != nullptr;
}

void code_store_sweep_run(uv_work_t *work)
{
    struct code_store *c = work->data;
    struct digests *spares = &c->sweep_spares;
    digests_sort(spares);
    uv_mutex_lock(&c->store_lock);
    /* Chunks that remain are listed as idle, and evicted later. */
    (void)!status_is_ok(chunk_store_collect(c->store, is_spared, spares, nullptr, nullptr));
    c->chunk_bytes = chunk_store_bytes(c->store);
    uv_mutex_unlock(&c->store_lock);
}

static void work_unpack(struct code_store_work *w)
{
    char folder[CODE_STORE_PATH_BYTES_MAX];
    code_store_folder(w->code, &w->revision->id, folder);
    struct chunk_reader reader = {.store = w->code->store,
                                  .digests = w->revision->chunks,
                                  .count = w->revision->chunks_count};
    w->status = code_repair_unpack(chunk_reader_read, &reader, folder, &w->msg);
    buffer_close(&reader.buffer);
    w->bytes = code_store_folder_bytes(folder);
}

void code_store_work_run(uv_work_t *work)
{
    struct code_store_work *w = work->data;
    w->status = status_ok();
    if (w->kind == WORK_REMOVE || w->kind == WORK_VERIFY) {
        char folder[CODE_STORE_PATH_BYTES_MAX];
        code_store_folder(w->code, &w->revision->id, folder);
        w->status = w->kind == WORK_REMOVE ? code_store_folder_remove(folder, &w->msg)
                                           : code_repair_verify(folder);
        return;
    }
    if (w->code->moved && w->kind != WORK_SCAN) {
        uint64_t bytes = (uint64_t)w->revision->chunks_count * CHUNK_BYTES;
        w->status = ephemeral_fs_room(w->code->data, bytes, &w->msg);
        if (!status_is_ok(w->status)) {
            return;
        }
    }
    uv_mutex_lock(&w->code->store_lock);
    if (w->kind == WORK_SCAN) {
        chunks_reopen(w->code);
        work_scan(w);
    } else if (w->kind == WORK_PUT) {
        work_put(w);
    } else {
        work_unpack(w);
    }
    w->code->chunk_bytes = chunk_store_bytes(w->code->store);
    uv_mutex_unlock(&w->code->store_lock);
}
