#include "agent/artifact/code_store_internal.h"

#include "agent/disk/removal_queue.h"
#include "common/check.h"
#include "common/clock.h"
#include "common/log.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    TICKET_INDEX_BITS = 16,
    TIMEOUT_TRIES = 6, /* A timeout counts as so many more tries, since it takes long. */
    FETCHES_MAX = 3    /* of one revision, until its chunks are all here */
};
static_assert(CHUNKS_MAX < 1 << TICKET_INDEX_BITS, "a ticket holds a chunk's index");

void code_store_folder(const struct code_store *c, const struct digest *revision,
                       char out[CODE_STORE_PATH_BYTES_MAX])
{
    char text[DIGEST_STRING_BYTES];
    digest_format(revision, text);
    int n = snprintf(out, CODE_STORE_PATH_BYTES_MAX, "%s/%s", c->folder, text);
    CHECK(n > 0 && n < CODE_STORE_PATH_BYTES_MAX);
}

static struct revision *revision_find(const struct code_store *c, const struct digest *id)
{
    struct revision *r;
    HASH_FIND(hh, c->revisions, id, sizeof *id, r);
    return r;
}

static struct revision *revision_new(struct code_store *c, const struct digest *id,
                                     enum revision_state state)
{
    struct revision *r = mem_zalloc(1, sizeof *r);
    if (r == nullptr) {
        return nullptr;
    }
    *r = (struct revision){.id = *id, .code = c, .state = state, .failed = status_ok()};
    r->doubted = state == REVISION_HERE; /* An earlier agent process unpacked it. */
    HASH_ADD(hh, c->revisions, id, sizeof r->id, r);
    if (r->hh.tbl == nullptr) {
        mem_free(r);
        return nullptr;
    }
    return r;
}

static void revision_free(struct revision *r)
{
    CHECK(r->works == 0);
    CHECK(r->waits == nullptr);
    HASH_DEL(r->code->revisions, r);
    mem_free(r->chunks);
    mem_free(r->missing);
    mem_free(r);
}

static void revisions_free(struct code_store *c)
{
    struct revision *r;
    struct revision *tmp;
    HASH_ITER(hh, c->revisions, r, tmp) {
        r->waits = nullptr;
        revision_free(r);
    }
}

static void free_all(struct code_store *c)
{
    revisions_free(c);
    chunk_store_close(c->store);
    uv_mutex_destroy(&c->store_lock);
    mem_free(c);
}

/* ---- Fetching ---- */

static void on_work_done(uv_work_t *work, int status);

static struct status work_start(struct revision *r, enum work_kind kind, uint32_t index,
                                struct bytes data)
{
    struct code_store_work *w = mem_zalloc(1, sizeof *w);
    if (w == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    *w = (struct code_store_work){.kind = kind, .revision = r, .code = r->code, .index = index};
    w->work.data = w;
    struct status s = buffer_append(&w->data, data.data, data.size);
    if (!status_is_ok(s)) {
        mem_free(w);
        return s;
    }
    if (kind == WORK_REMOVE) {
        removal_queue_add(r->code->loop, &w->work, r, code_store_work_run, on_work_done);
    } else {
        CHECK(uv_queue_work(r->code->loop, &w->work, code_store_work_run, on_work_done) == 0);
    }
    r->works++;
    r->code->works++;
    return status_ok();
}

static void sweep_start(struct code_store *c);

static void on_swept(uv_work_t *work, int)
{
    struct code_store *c = work->data;
    digests_close(&c->sweep_spares);
    c->sweeping = false;
    if (--c->works == 0 && c->closing) {
        free_all(c);
    } else if (c->sweep_due && !c->closing) {
        sweep_start(c);
    }
}

static void sweep_start(struct code_store *c)
{
    c->sweep_due = c->sweeping;
    if (c->sweeping) {
        return;
    }
    for (const struct revision *r = c->revisions; r != nullptr; r = r->hh.next) {
        for (uint32_t i = 0; r->chunks != nullptr && i < r->chunks_count; i++) {
            /* Without memory, the fetch asks for the chunk again. */
            (void)!status_is_ok(digests_add(&c->sweep_spares, &r->chunks[i]));
        }
    }
    c->sweeping = true;
    c->works++;
    c->sweep.data = c;
    CHECK(uv_queue_work(c->loop, &c->sweep, code_store_sweep_run, on_swept) == 0);
}

/* Tells all who wait. Each holds the revision when it is there. */
static void tell(struct revision *r, struct status s, const char *message)
{
    struct code_store_wait *w;
    struct code_store_wait *next;
    struct code_store_wait *waits = r->waits;
    r->waits = nullptr;
    DL_FOREACH_SAFE(waits, w, next) {
        DL_DELETE(waits, w);
        w->done(w->data, s, message);
    }
}

static void fetch_fail(struct revision *r, struct status s, const char *message)
{
    if (status_is_ok(r->failed)) {
        r->failed = s;
        (void)snprintf(r->message, sizeof r->message, "code: %s", message);
    }
}

static void revision_here(struct revision *r)
{
    struct code_store *c = r->code;
    const uint64_t now_ms = clock_unix_ms(clock_real());
    r->verified_ms = now_ms > r->verified_ms ? now_ms : r->verified_ms;
    r->doubted = r->corrupt = false;
    r->state = REVISION_HERE;
    r->repeats = 0;
    r->damaged = false;
    mem_free(r->chunks);
    mem_free(r->missing);
    r->chunks = nullptr;
    r->missing = nullptr;
    uint32_t waiting = 0;
    struct code_store_wait *w;
    DL_FOREACH(r->waits, w) {
        waiting++;
    }
    r->refs += waiting;
    tell(r, status_ok(), "");
    sweep_start(c);
}

/* The leader comes first: code is small, and a follower may not have a new revision yet. */
static void chunk_ask(struct revision *r, uint32_t index)
{
    const struct code_store_env *env = &r->code->env;
    const uint64_t ticket = CODE_STORE_TICKET | r->number << TICKET_INDEX_BITS | index;
    const struct status s = env->ask(env->data, &r->chunks[index], ticket, ++r->tries[index]);
    if (status_is_ok(s)) {
        r->asked++;
    } else {
        fetch_fail(r, s, "no scheduler to fetch the code from");
    }
}

static void chunk_ask_again(struct revision *r, uint32_t index, struct status why,
                            const char *message)
{
    r->tries[index] = (uint8_t)(r->tries[index] + (why.code == STATUS_TIMEOUT ? TIMEOUT_TRIES : 0));
    if (status_is_ok(r->failed) && r->tries[index] < CODE_STORE_TRIES_MAX) {
        chunk_ask(r, index);
    } else {
        fetch_fail(r, why, message);
    }
}

static void ask_more(struct revision *r)
{
    while (status_is_ok(r->failed) && r->asked + r->storing < CODE_STORE_WINDOW &&
           r->next < r->chunks_count) {
        uint32_t index = r->next++;
        if (r->missing[index]) {
            r->tries[index] = 0;
            chunk_ask(r, index);
        }
    }
}

/* Its files are lost or unverified. Instances keep what they have; the next start tries again. */
static void fetch_give_up(struct revision *r)
{
    mem_free(r->chunks);
    mem_free(r->missing);
    r->chunks = nullptr;
    r->missing = nullptr;
    r->failed = status_ok();
    r->asked = r->repeats = 0;
    r->damaged = false;
    r->state = REVISION_HERE;
}

static bool is_lost(const struct revision *r);

/* Goes on with a fetch; frees r when it has failed. Last touch. */
static void fetch_next(struct revision *r)
{
    r->paused = status_is_ok(r->failed) && r->next == 0 &&
                disk_budget_must_wait(r->code->budget, STORED_CODE);
    if (r->paused) {
        return;
    }
    ask_more(r);
    if (!status_is_ok(r->failed)) {
        if (r->works > 0) {
            return;
        }
        if (r->doubted && !r->corrupt && r->failed.code == STATUS_NOT_FOUND && !is_lost(r)) {
            /* The schedulers have lost the code, so this copy is the best that is left. */
            LOG_WARN("cannot verify unpacked code", LOG_STR("why", r->message));
            fetch_give_up(r);
            revision_here(r);
            return;
        }
        struct status failed = r->failed;
        char message[ERRMSG_BYTES_MAX];
        memcpy(message, r->message, sizeof message);
        struct code_store_wait *waits = r->waits;
        r->waits = nullptr;
        struct revision told = {.waits = waits};
        if (r->refs > 0 || r->doubted) {
            fetch_give_up(r);
        } else {
            revision_free(r);
        }
        tell(&told, failed, message);
        return;
    }
    if (r->next == r->chunks_count && r->asked == 0 && r->storing == 0 && !r->unpacking) {
        r->unpacking = true;
        struct status s = work_start(r, WORK_UNPACK, 0, (struct bytes){});
        if (!status_is_ok(s)) {
            fetch_fail(r, s, "out of memory");
            fetch_next(r);
        }
    }
}

static void fetch_start(struct revision *r)
{
    r->state = REVISION_FETCHING;
    r->next = 0;
    r->unpacking = false;
    r->number = ++r->code->number_last;
    struct status s = work_start(r, WORK_SCAN, 0, (struct bytes){});
    if (!status_is_ok(s)) {
        fetch_fail(r, s, "out of memory");
        fetch_next(r);
    }
}

static void removed(struct revision *r, const struct code_store_work *w)
{
    if (!status_is_ok(w->status)) {
        LOG_WARN("cannot remove unused code", LOG_STR("why", w->msg.text));
    }
    r->bytes = 0;
    if (r->waits != nullptr) {
        fetch_start(r);
        return;
    }
    revision_free(r);
}

/* Asks for the space to fetch and unpack so many chunks. r is NULL for a new revision. */
static struct status space_ask(struct code_store *c, const struct revision *r, size_t chunks,
                               const char *function, struct errmsg *msg)
{
    const uint64_t bytes = (uint64_t)chunks * CHUNK_BYTES;
    const struct disk_request request = {.kind = STORED_CODE,
                                         .function = function,
                                         .bytes = 2 * bytes,
                                         .capped_bytes = r == nullptr ? bytes : 0};
    return disk_budget_admit(c->budget, &request, msg);
}

/* A repair needs space beside the old files. Without that space, damaged files are removed so that
 * the next start may fit, and files without a recorded digest are used as they are. */
static void verified(struct revision *r, struct code_store_work *w)
{
    const struct status space = status_is_ok(w->status) ? w->status
                                                        : space_ask(r->code, r, r->chunks_count,
                                                                    r->use.function.text, &w->msg);
    r->verifying = false;
    r->corrupt = w->status.code == STATUS_CORRUPT;
    if (!status_is_ok(w->status) && status_is_ok(space)) {
        fetch_start(r);
    } else if (!r->corrupt) {
        revision_here(r);
    } else {
        fetch_give_up(r);
        if (r->refs == 0 && status_is_ok(work_start(r, WORK_REMOVE, 0, (struct bytes){}))) {
            r->state = REVISION_REMOVING;
        }
        tell(r, space, w->msg.text);
    }
}

/* Has another fetch emptied the full store of chunks that this one had, or the disk spoilt one? */
static bool is_to_repeat(const struct revision *r, const struct code_store_work *w)
{
    return w->kind == WORK_UNPACK &&
           (w->status.code == STATUS_NOT_FOUND || w->status.code == STATUS_CORRUPT) &&
           r->repeats + 1 < FETCHES_MAX;
}

static void on_work_done(uv_work_t *work, int)
{
    struct code_store_work *w = work->data;
    struct code_store *c = w->code;
    struct revision *r = w->revision;
    c->works--;
    r->works--;
    if (c->closing) {
        if (c->works == 0) {
            free_all(c);
        }
    } else if (w->kind == WORK_REMOVE) {
        removed(r, w);
    } else if (w->kind == WORK_VERIFY) {
        verified(r, w);
    } else if (w->kind == WORK_PUT && w->status.code == STATUS_CORRUPT) {
        r->storing--;
        chunk_ask_again(r, w->index, w->status, w->msg.text);
        fetch_next(r);
    } else if (is_to_repeat(r, w)) {
        r->repeats++;
        r->damaged |= w->status.code == STATUS_CORRUPT;
        fetch_start(r);
    } else if (!status_is_ok(w->status)) {
        r->storing -= w->kind == WORK_PUT;
        fetch_fail(r, w->status, w->msg.text);
        fetch_next(r);
    } else if (w->kind == WORK_UNPACK) {
        r->bytes = w->bytes;
        revision_here(r);
    } else {
        r->storing -= w->kind == WORK_PUT;
        fetch_next(r);
    }
    buffer_close(&w->data);
    mem_free(w);
}

void code_store_chunk(struct code_store *c, uint64_t ticket, struct status status,
                      struct bytes data, const char *message)
{
    uint64_t number = (ticket & ~CODE_STORE_TICKET) >> TICKET_INDEX_BITS;
    uint32_t index = (uint32_t)(ticket & ((1 << TICKET_INDEX_BITS) - 1));
    struct revision *r = c->revisions;
    while (r != nullptr && (r->state != REVISION_FETCHING || r->number != number)) {
        r = r->hh.next;
    }
    if (r == nullptr || r->asked == 0 || index >= r->chunks_count) {
        return;
    }
    r->asked--;
    if (!status_is_ok(status)) {
        chunk_ask_again(r, index, status, message);
    } else if (status_is_ok(r->failed)) {
        struct status s = work_start(r, WORK_PUT, index, data);
        if (status_is_ok(s)) {
            r->storing++;
        } else {
            fetch_fail(r, s, "out of memory");
        }
    }
    fetch_next(r);
}

/* ---- The disk budget ---- */

static struct disk_item item_of(struct revision *r)
{
    struct disk_item item = {.kind = STORED_CODE,
                             .id = r->id,
                             .record = r,
                             .use = &r->use,
                             .bytes = r->bytes,
                             .capped_bytes = r->bytes,
                             .in_use = r->refs > 0 || r->verifying,
                             .leaving = r->state == REVISION_REMOVING && r->waits == nullptr};
    if (!r->verifying && (r->state == REVISION_FETCHING || r->waits != nullptr)) {
        /* A fetch needs space for the chunks that it lacks, and for the unpacked files. */
        const uint32_t asked = r->state == REVISION_FETCHING ? r->next : 0;
        const uint64_t more = ((uint64_t)r->chunks_count * 2 - asked) * CHUNK_BYTES;
        item.in_use = true;
        item.bytes += more;
        item.pending_bytes = r->unpacking ? 0 : more;
    }
    return item;
}

static void budget_list(void *data, struct disk_listing *out)
{
    struct code_store *c = data;
    struct disk_item chunks = {.kind = STORED_CODE, .bytes = c->chunk_bytes, .unnamed = true};
    out->directory = c->moved ? c->data : c->folder;
    out->bytes_max = c->chunk_bytes_max;
    out->count_max = CODE_STORE_UNUSED_MAX;
    for (struct revision *r = c->revisions; r != nullptr; r = r->hh.next) {
        const struct disk_item item = item_of(r);
        chunks.in_use = chunks.in_use || r->state == REVISION_FETCHING;
        out->count_max += item.in_use;
        disk_listing_add(out, item);
    }
    /* The chunks of a failed fetch stay for its next try, unless their space is needed. */
    if (chunks.bytes > 0) {
        chunks.leaving = c->sweeping && !chunks.in_use;
        out->count_max += !chunks.leaving;
        disk_listing_add(out, chunks);
    }
}

static void budget_evict(void *data, const struct disk_item *item)
{
    struct revision *r = item->record;
    if (r == nullptr) {
        sweep_start(data);
    } else if (status_is_ok(work_start(r, WORK_REMOVE, 0, (struct bytes){}))) {
        r->state = REVISION_REMOVING;
    }
}

static void budget_resume(void *data)
{
    struct code_store *c = data;
    struct revision *r, *next;
    HASH_ITER(hh, c->revisions, r, next) {
        if (r->paused) {
            fetch_next(r);
        }
    }
}

void code_store_use_budget(struct code_store *c, struct disk_budget *budget)
{
    c->budget = budget;
    disk_budget_attach(budget, STORED_CODE,
                       (struct disk_store){c, budget_list, budget_evict, budget_resume});
}

/* Admits a fetch of so many chunks, or with 0, the use of a stored revision. r may be NULL. */
static struct status budget_admit(struct code_store *c, struct revision *r, size_t chunks,
                                  const char *function, struct errmsg *msg)
{
    if (r == nullptr) {
        return space_ask(c, r, chunks, function, msg);
    }
    disk_use_note(&r->use, function);
    if (r->state == REVISION_FETCHING || r->waits != nullptr || (r->refs > 0 && chunks == 0)) {
        return status_ok();
    }
    r->refs++;
    const struct status s = space_ask(c, r, chunks, function, msg);
    r->refs--;
    return s;
}

/* ---- Holding ---- */

/* Remembers what the revision is made of, for the fetch. */
static struct status chunks_keep(struct revision *r, struct bytes chunks)
{
    size_t count = chunks.size / DIGEST_BYTES;
    struct digest *digests = mem_zalloc(count, sizeof *digests);
    bool *missing = mem_zalloc(count, sizeof *missing);
    if (digests == nullptr || missing == nullptr) {
        mem_free(digests);
        mem_free(missing);
        return status_of(STATUS_NOMEM);
    }
    if (count > 0) {
        memcpy(digests, chunks.data, count * DIGEST_BYTES);
    }
    mem_free(r->chunks);
    mem_free(r->missing);
    r->chunks = digests;
    r->missing = missing;
    r->chunks_count = (uint32_t)count;
    return status_ok();
}

/* Somebody has removed its folder. */
static bool is_lost(const struct revision *r)
{
    char folder[CODE_STORE_PATH_BYTES_MAX];
    code_store_folder(r->code, &r->id, folder);
    return access(folder, F_OK) != 0 && errno == ENOENT;
}

struct status code_store_get(struct code_store *c, const struct digest *revision,
                             struct bytes chunks, struct code_store_wait *wait, bool *here,
                             struct errmsg *msg)
{
    if (chunks.size == 0 || chunks.size % DIGEST_BYTES != 0 ||
        chunks.size / DIGEST_BYTES > CHUNKS_MAX) {
        return status_fail(msg, STATUS_INVALID, "code: the list of chunks is malformed");
    }
    struct revision *r = revision_find(c, revision);
    const bool known = r != nullptr && r->state == REVISION_HERE, stored = known && !is_lost(r);
    TRY(budget_admit(c, r, stored ? 0 : chunks.size / DIGEST_BYTES, wait->function, msg));
    if (stored && !r->doubted) {
        r->refs++;
        *here = true;
        return status_ok();
    }
    if (r != nullptr && r->state == REVISION_FETCHING) {
        DL_APPEND(r->waits, wait);
        *here = false;
        return status_ok();
    }
    bool fresh = r == nullptr;
    if (fresh) {
        if (HASH_COUNT(c->revisions) >= CODE_STORE_REVISIONS_MAX) {
            return status_fail(msg, STATUS_LIMIT, "code: the node already holds %d revisions",
                               CODE_STORE_REVISIONS_MAX);
        }
        r = revision_new(c, revision, REVISION_FETCHING);
        if (r == nullptr) {
            return status_fail(msg, STATUS_NOMEM, "code: out of memory");
        }
        disk_use_note(&r->use, wait->function);
    }
    struct status s = r->chunks == nullptr ? chunks_keep(r, chunks) : status_ok();
    if (status_is_ok(s) && (fresh || known)) {
        s = work_start(r, stored ? WORK_VERIFY : WORK_SCAN, 0, (struct bytes){});
    }
    if (status_is_ok(s) && (fresh || known)) {
        r->verifying = stored;
        r->number = ++c->number_last;
        r->state = REVISION_FETCHING;
        r->next = 0;
        r->unpacking = false;
    }
    if (!status_is_ok(s)) {
        if (fresh) {
            revision_free(r);
        }
        return status_fail(msg, s.code, "code: out of memory");
    }
    DL_APPEND(r->waits, wait); /* of a revision being removed: fetched anew after that */
    removal_queue_hurry(r);
    *here = false;
    return status_ok();
}

void code_store_doubt(struct code_store *c, const struct digest *revision, uint64_t since_ms)
{
    struct revision *r = revision_find(c, revision);
    if (r != nullptr && r->state == REVISION_HERE && r->verified_ms < since_ms) {
        r->doubted = true;
        r->verified_ms = since_ms; /* The leader's clock may be ahead of the node's. */
    }
}

struct fetch_progress code_store_progress(const struct code_store *c, const struct digest *revision)
{
    const struct revision *r = revision_find(c, revision);
    if (r == nullptr) {
        return (struct fetch_progress){};
    }
    uint32_t open = r->asked + r->storing;
    uint64_t done = r->state == REVISION_FETCHING && r->next > open ? r->next - open : 0;
    return (struct fetch_progress){.done_bytes = done * CHUNK_BYTES,
                                   .bytes = (uint64_t)r->chunks_count * CHUNK_BYTES};
}

void code_store_forget(struct code_store *c, const struct digest *revision,
                       struct code_store_wait *wait)
{
    struct revision *r = revision_find(c, revision);
    if (r != nullptr) {
        DL_DELETE(r->waits, wait);
    }
}

struct status code_store_hold(struct code_store *c, const struct digest *revision)
{
    struct revision *r = revision_find(c, revision);
    if (r == nullptr) {
        return status_of(STATUS_NOT_FOUND);
    }
    CHECK(r->state == REVISION_HERE);
    r->refs++;
    return status_ok();
}

void code_store_put(struct code_store *c, const struct digest *revision)
{
    struct revision *r = revision_find(c, revision);
    if (r == nullptr) {
        return;
    }
    CHECK(r->refs > 0);
    r->refs--;
}

static struct status revision_adopt(struct code_store *c, const struct digest *id,
                                    struct errmsg *msg)
{
    char path[CODE_STORE_PATH_BYTES_MAX];
    struct stat st;
    struct revision *r = revision_new(c, id, REVISION_HERE);
    if (r == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    code_store_folder(c, id, path);
    r->bytes = code_store_folder_bytes(path);
    r->use.used_ms = stat(path, &st) == 0 ? (uint64_t)st.st_ctime * 1000 : 0;
    return status_ok();
}

/* Takes the complete revisions of the folder in; removes what a crash left. */
static struct status scan_folder(struct code_store *c, struct errmsg *msg)
{
    DIR *dir = opendir(c->folder);
    if (dir == nullptr) {
        return status_fail(msg, status_from_errno(errno), "open %s: %s", c->folder,
                           strerror(errno));
    }
    struct status s = status_ok();
    for (const struct dirent *e = readdir(dir); e != nullptr && status_is_ok(s); e = readdir(dir)) {
        struct digest id;
        if (e->d_name[0] == '.') {
            continue;
        }
        if (status_is_ok(digest_parse(e->d_name, &id, nullptr)) &&
            HASH_COUNT(c->revisions) < CODE_STORE_REVISIONS_MAX) {
            s = revision_adopt(c, &id, msg);
            continue;
        }
        char path[CODE_STORE_PATH_BYTES_MAX + NAME_MAX + 2];
        (void)snprintf(path, sizeof path, "%s/%s", c->folder, e->d_name);
        s = code_store_folder_remove(path, msg);
    }
    (void)closedir(dir);
    return s;
}

static struct status folder_make(const char *path, struct errmsg *msg)
{
    if (mkdir(path, 0700) != 0 && errno != EEXIST) {
        return status_fail(msg, status_from_errno(errno), "make %s: %s", path, strerror(errno));
    }
    return status_ok();
}

/* Begins to use the directories below `directory`. Unchanged after a failure. */
static struct status folders_open(struct code_store *c, const char *directory, struct errmsg *msg)
{
    char code[CODE_STORE_PATH_BYTES_MAX], chunks[CODE_STORE_PATH_BYTES_MAX];
    struct chunk_store *store;
    (void)snprintf(code, sizeof code, "%s/code", directory);
    (void)snprintf(chunks, sizeof chunks, "%s/chunks", directory);
    TRY(folder_make(code, msg));
    TRY(chunk_store_open(&store, chunks, c->chunk_bytes_max, msg));
    chunk_store_close(c->store);
    c->store = store;
    c->chunk_bytes = chunk_store_bytes(store);
    memcpy(c->folder, code, sizeof code);
    return status_ok();
}

bool code_store_is_idle(const struct code_store *c)
{
    const struct revision *r = c->revisions;
    while (r != nullptr && r->state == REVISION_HERE) {
        r = r->hh.next;
    }
    return r == nullptr && c->works == 0;
}

struct status code_store_move(struct code_store *c, const char *directory, struct errmsg *msg)
{
    CHECK(code_store_is_idle(c));
    TRY(folders_open(c, directory, msg));
    c->moved = true;
    revisions_free(c);
    if (!status_is_ok(scan_folder(c, msg))) {
        LOG_WARN("cannot read the code cache", LOG_STR("path", c->folder));
    }
    return status_ok();
}

bool code_store_left_behind(const struct code_store *c, const struct digest *revision)
{
    char text[DIGEST_STRING_BYTES], path[CODE_STORE_PATH_BYTES_MAX + sizeof text + 8];
    digest_format(revision, text);
    (void)snprintf(path, sizeof path, "%s/code/%s", c->data, text);
    return c->moved && access(path, F_OK) == 0;
}

struct status code_store_open(struct code_store **out, uv_loop_t *loop, const char *data,
                              uint64_t chunk_bytes_max, const struct code_store_env *env,
                              struct errmsg *msg)
{
    if (strlen(data) + DIGEST_STRING_BYTES + 16 > CODE_STORE_PATH_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "data: path is too long");
    }
    struct code_store *c = mem_zalloc(1, sizeof *c);
    if (c == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    c->loop = loop;
    c->env = *env;
    c->chunk_bytes_max = chunk_bytes_max;
    (void)snprintf(c->data, sizeof c->data, "%s", data);
    int rc = uv_mutex_init(&c->store_lock);
    CHECK(rc == 0);
    struct status s = folders_open(c, data, msg);
    if (status_is_ok(s)) {
        s = scan_folder(c, msg);
    }
    if (!status_is_ok(s)) {
        free_all(c);
        return s;
    }
    *out = c;
    return status_ok();
}

void code_store_close(struct code_store *c)
{
    if (c == nullptr) {
        return;
    }
    c->closing = true;
    if (c->works == 0) {
        free_all(c);
    }
}
