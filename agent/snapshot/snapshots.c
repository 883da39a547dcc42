/* The table of this node's snapshots: the state of each, and whether a start may use it. */
#include "agent/snapshot/snapshots_internal.h"

#include "agent/snapshot/format/layout.h"
#include "agent/snapshot/snapshot_work.h"
#include "agent/snapshot/store/node.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/retention.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { AGAIN_DOUBLINGS_MAX = 8 };

uint64_t snapshots_now_ms(void)
{
    return clock_unix_ms(clock_real());
}

struct snapshots_entry *snapshots_find(const struct snapshots *t, const struct digest *revision)
{
    struct snapshots_entry *e;
    HASH_FIND(hh, t->entries, revision, sizeof *revision, e);
    return e;
}

struct snapshots_entry *snapshots_entry_new(struct snapshots *t, const struct digest *revision)
{
    struct snapshots_entry *e =
        HASH_COUNT(t->entries) < SNAPSHOTS_MAX ? mem_zalloc(1, sizeof *e) : nullptr;
    if (e == nullptr) {
        return nullptr;
    }
    e->revision = *revision;
    e->table = t;
    e->files = (struct cell_restore){-1, -1};
    HASH_ADD(hh, t->entries, revision, sizeof e->revision, e);
    if (e->hh.tbl == nullptr) {
        mem_free(e);
        return nullptr;
    }
    return e;
}

void snapshots_files_close(struct snapshots_entry *e)
{
    cleanup_close(&e->files.state_fd);
    cleanup_close(&e->files.memory_fd);
    e->files = (struct cell_restore){-1, -1};
    snapshot_cache_remove(&e->table->cache, &e->cached);
}

/* The state has been checked. That of gVisor has another magic number. */
static void closed_peers_read(struct snapshots_entry *e)
{
    struct snapshot_header h;
    ssize_t size = 0;
    if (pread(e->files.state_fd, &h, sizeof h, 0) == sizeof h &&
        memcmp(h.magic, SNAPSHOT_MAGIC, sizeof h.magic) == 0 && h.closed_peers != 0) {
        size = pread(e->files.state_fd, e->closed_peers, sizeof e->closed_peers - 1,
                     (off_t)h.sections[SNAPSHOT_TEXT].offset + h.closed_peers);
        e->table->changed = true;
    }
    e->closed_peers[size > 0 ? size : 0] = '\0';
}

void snapshots_files_take(struct snapshots_entry *e, struct cell_restore files)
{
    struct stat st;
    e->files = files;
    e->closed = false;
    closed_peers_read(e);
    snapshot_cache_add(&e->table->cache, &e->cached, e, e->function.text,
                       fstat(files.memory_fd, &st) == 0 ? (uint64_t)st.st_blocks * BLOCK_BYTES : 0);
}

void snapshots_entry_free(struct snapshots_entry *e)
{
    CHECK(e->works == 0);
    CHECK(e->waits == nullptr);
    snapshots_files_close(e);
    HASH_DEL(e->table->entries, e);
    mem_free(e);
}

void snapshots_free(struct snapshots *t)
{
    struct snapshots_entry *e;
    struct snapshots_entry *next;
    HASH_ITER(hh, t->entries, e, next) {
        e->waits = nullptr;
        snapshots_entry_free(e);
    }
    snapshot_store_close(t->store);
    arena_close(&t->arena);
    mem_free(t);
}

void snapshots_state_set(struct snapshots_entry *e, uint32_t state, const char *why)
{
    e->state = state;
    e->faulty = false;
    e->rejected = false;
    e->first_resumed_ms = 0;
    (void)snprintf(e->why, sizeof e->why, "%s", why);
    e->why_ms = snapshots_now_ms();
    e->table->changed = true;
}

void snapshots_expire_reasons(struct snapshots *t, uint64_t age_ms)
{
    uint64_t time_ms = snapshots_now_ms();
    for (struct snapshots_entry *e = t->entries; e != nullptr; e = e->hh.next) {
        bool quotes = e->state == SNAPSHOT_REFUSED || e->state == SNAPSHOT_QUARANTINED;
        if (quotes && e->why_ms + age_ms <= time_ms && quote_erase(e->why, sizeof e->why)) {
            t->changed = true;
        }
    }
}

void snapshots_tell_waits(struct snapshots_entry *e)
{
    struct snapshot_wait *w;
    struct snapshot_wait *next;
    struct snapshot_wait *waits = e->waits;
    e->waits = nullptr;
    DL_FOREACH_SAFE(waits, w, next) {
        DL_DELETE(waits, w);
        w->done(w->data);
    }
}

void snapshots_again_later(struct snapshots_entry *e)
{
    uint32_t doublings = e->tries < AGAIN_DOUBLINGS_MAX ? e->tries : AGAIN_DOUBLINGS_MAX;
    e->tries++;
    e->again_ms = snapshots_now_ms() + ((uint64_t)SNAPSHOT_AGAIN_MS << doublings);
}

void snapshots_info_take(struct snapshots_entry *e, const struct snapshot_info *info)
{
    e->function = info->facts.function;
    e->key = info->key;
    e->name = info->name;
    e->memory_bytes = info->memory_bytes;
    e->stored_bytes = info->stored_bytes;
    e->made_ms = info->made_ms;
    e->used_ms = info->used_ms;
    e->uses = info->uses;
}

/* ---- What is open ---- */

struct status snapshots_files_share(const struct snapshots_entry *e, struct cell_restore *out)
{
    AUTO_CLOSE int state_fd = fcntl(e->files.state_fd, F_DUPFD_CLOEXEC, 0);
    AUTO_CLOSE int memory_fd = fcntl(e->files.memory_fd, F_DUPFD_CLOEXEC, 0);
    if (state_fd < 0 || memory_fd < 0) {
        return status_of(status_from_errno(errno));
    }
    *out = (struct cell_restore){fd_steal(&state_fd), fd_steal(&memory_fd)};
    return status_ok();
}

/* To the end of the list: used last. */
static void used(struct snapshots_entry *e)
{
    struct snapshots *t = e->table;
    e->uses++;
    e->plan = (struct keep_plan){.given = false};
    snapshot_cache_use(&t->cache, &e->cached);
    e->used_ms = snapshots_now_ms();
    HASH_DEL(t->entries, e);
    HASH_ADD(hh, t->entries, revision, sizeof e->revision, e);
    CHECK(e->hh.tbl != nullptr); /* It takes no more than what was just given back. */
    if (t->store != nullptr && !digest_is_zero(&e->name)) {
        snapshot_store_touch(t->store, &e->name);
    }
    t->changed = true;
}

enum snapshot_answer snapshots_get(struct snapshots *t, const struct digest *revision,
                                   struct snapshot_wait *wait, struct cell_restore *files,
                                   char why[SNAPSHOT_TEXT_BYTES])
{
    struct snapshots_entry *e = snapshots_find(t, revision);
    if (e == nullptr || e->state != SNAPSHOT_OFFERED) {
        (void)snprintf(why, SNAPSHOT_TEXT_BYTES, "%s",
                       e == nullptr ? "there is no snapshot yet"
                       : e->state == SNAPSHOT_MAKING && e->why[0] == '\0'
                           ? "its snapshot is being created"
                           : e->why);
        return SNAPSHOT_ANSWER_COLD;
    }
    e->plan = (struct keep_plan){.given = false};
    if (snapshots_known_soon(t)) {
        DL_APPEND(e->waits, wait);
        return SNAPSHOT_ANSWER_WAIT;
    }
    if (!t->known) {
        (void)snprintf(why, SNAPSHOT_TEXT_BYTES, "the node's programs are being scanned");
        return SNAPSHOT_ANSWER_COLD;
    }
    if (entry_is_open(e)) {
        if (!status_is_ok(snapshots_files_share(e, files))) {
            (void)snprintf(why, SNAPSHOT_TEXT_BYTES, "no descriptors are left");
            return SNAPSHOT_ANSWER_COLD;
        }
        used(e);
        return SNAPSHOT_ANSWER_USE;
    }
    if (!e->opening && snapshots_now_ms() < e->refused_ms + SNAPSHOT_REFUSED_MS) {
        (void)snprintf(why, SNAPSHOT_TEXT_BYTES, "there was no memory to open its snapshot");
        return SNAPSHOT_ANSWER_COLD;
    }
    if (!snapshots_open_begin(e)) {
        (void)snprintf(why, SNAPSHOT_TEXT_BYTES, "its snapshot cannot be opened");
        return SNAPSHOT_ANSWER_COLD;
    }
    DL_APPEND(e->waits, wait);
    return SNAPSHOT_ANSWER_WAIT;
}

void snapshots_forget(struct snapshots *t, const struct digest *revision,
                      struct snapshot_wait *wait)
{
    struct snapshots_entry *e = snapshots_find(t, revision);
    CHECK(e != nullptr);
    DL_DELETE(e->waits, wait);
}

bool snapshots_share(struct snapshots *t, const struct digest *revision, struct cell_restore *files)
{
    struct snapshots_entry *e = snapshots_find(t, revision);
    if (e == nullptr || e->state != SNAPSHOT_OFFERED || !t->known) {
        return false;
    }
    if (entry_is_open(e)) {
        return status_is_ok(snapshots_files_share(e, files));
    }
    if (!e->closed && snapshots_now_ms() >= e->refused_ms + SNAPSHOT_REFUSED_MS) {
        (void)snapshots_open_begin(e);
    }
    return false;
}

void snapshots_used(struct snapshots *t, const struct digest *revision)
{
    struct snapshots_entry *e = snapshots_find(t, revision);
    if (e != nullptr && e->state == SNAPSHOT_OFFERED) {
        used(e);
    }
}

const char *snapshots_gpus(const struct snapshots *t, const struct digest *revision)
{
    const struct snapshots_entry *e = snapshots_find(t, revision);
    return e != nullptr && e->state == SNAPSHOT_OFFERED ? e->key.gpu_driver : nullptr;
}

void snapshots_stale(struct snapshots *t, const struct digest *revision, const char *why)
{
    struct snapshots_entry *e = snapshots_find(t, revision);
    if (e != nullptr && e->state == SNAPSHOT_OFFERED) {
        snapshots_files_close(e);
        snapshots_state_set(e, SNAPSHOT_STALE, why);
        t->config.gone(t->config.gone_data, revision);
    }
}

void snapshots_outdated(struct snapshots *t, const struct digest *revision, const char *why)
{
    struct snapshots_entry *e = snapshots_find(t, revision);
    if (e != nullptr && e->state == SNAPSHOT_OFFERED) {
        e->renew = true;
        snapshots_stale(t, revision, why);
    }
}

bool snapshots_still_fits(struct snapshots_entry *e)
{
    struct snapshots *t = e->table;
    struct errmsg why = {""};
    if (strcmp(e->key.settings, e->settings) != 0) {
        snapshots_settings_changed(e);
    }
    if (e->state == SNAPSHOT_OFFERED && t->known &&
        snapshot_key_outdated(&e->key, &t->node_key, t->gvisor, &why)) {
        snapshots_stale(t, &e->revision, why.text);
    }
    return e->state == SNAPSHOT_OFFERED;
}

void snapshots_all_fit(struct snapshots *t)
{
    for (struct snapshots_entry *e = t->entries; e != nullptr; e = e->hh.next) {
        (void)snapshots_still_fits(e);
    }
}

void snapshots_failed(struct snapshots *t, const struct digest *revision, const char *reason)
{
    struct snapshots_entry *e = snapshots_find(t, revision);
    if (e == nullptr || e->state != SNAPSHOT_OFFERED) {
        return;
    }
    t->failed++;
    /* The agent's log and the store's index outlive the retention limit. */
    char plain[SNAPSHOT_TEXT_BYTES];
    (void)snprintf(plain, sizeof plain, "%s", reason);
    quote_erase(plain, sizeof plain);
    LOG_WARN("a snapshot is in quarantine", LOG_STR("function", e->function.text),
             LOG_STR("why", plain));
    snapshots_state_set(e, SNAPSHOT_QUARANTINED, reason);
    e->faulty = true;
    if (e->tries < e->quarantines) { /* A trial that passes does not end this backoff. */
        e->tries = e->quarantines;
    }
    e->quarantines++;
    snapshots_again_later(e);
    snapshots_files_close(e);
    t->config.gone(t->config.gone_data, revision);
    if (t->store != nullptr && !digest_is_zero(&e->name)) {
        struct snapshot_work w = {.kind = WORK_QUARANTINE, .name = e->name, .files = {-1, -1}};
        (void)snprintf(w.reason, sizeof w.reason, "%s", plain);
        /* it is not offered, that is what counts */
        (void)!status_is_ok(snapshots_work_start(e, &w));
    }
}

bool snapshots_is_rejected(const struct snapshots *t, const struct digest *revision)
{
    const struct snapshots_entry *e = snapshots_find(t, revision);
    return e != nullptr && e->rejected;
}

void snapshots_move_failed(struct snapshots *t, const struct digest *revision, const char *reason)
{
    struct snapshots_entry *e = snapshots_find(t, revision);
    if (e == nullptr || e->state != SNAPSHOT_OFFERED || e->unmovable[0] != '\0') {
        return;
    }
    t->changed = true;
    e->moved = false;
    (void)snprintf(e->unmovable, sizeof e->unmovable,
                   "instances on other GPUs than the snapshot's start cold, since a move has "
                   "failed: %.160s",
                   reason);
    LOG_WARN("a snapshot cannot move to other GPUs", LOG_STR("function", e->function.text),
             LOG_STR("why", reason));
}

const char *snapshots_why_unmovable(const struct snapshots *t, const struct digest *revision)
{
    const struct snapshots_entry *e = snapshots_find(t, revision);
    return e != nullptr ? e->unmovable : "";
}

void snapshots_gvisor(struct snapshots *t, const char *sandbox)
{
    if (strcmp(t->gvisor, sandbox) != 0) {
        (void)snprintf(t->gvisor, sizeof t->gvisor, "%s", sandbox);
        snapshots_all_fit(t);
    }
}

struct status snapshots_open(struct snapshots **out, const struct snapshots_config *config,
                             struct errmsg *msg)
{
    struct snapshots *t = mem_zalloc(1, sizeof *t);
    if (t == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    t->config = *config;
    t->cache.bytes_max = config->memory_bytes_max;
    t->opened_ms = uv_now(config->loop);
    t->known = !config->look_later;
    struct status s = t->known ? snapshot_node_key(config->runners, config->root, &t->node_key, msg)
                               : snapshot_node_machine(&t->node_key, msg);
    if (!status_is_ok(s)) {
        snapshots_free(t);
        return s;
    }
    if (t->known) {
        t->look_ms = t->opened_ms + SNAPSHOT_LOOK_MS;
    } else {
        snapshots_look(t);
    }
    *out = t;
    return status_ok();
}

void snapshots_close(struct snapshots *t)
{
    if (t == nullptr) {
        return;
    }
    t->closing = true;
    atomic_store(&t->cancel, true);
    if (t->works == 0) {
        snapshots_free(t);
    }
}
