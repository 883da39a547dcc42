#include "scheduler/server/archive/log_files.h"

#include "common/cleanup.h"
#include "common/file.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/memory_limit.h"
#include "common/seal/keyring.h"
#include "common/store/disk_space.h"
#include "scheduler/core/model/namespace_states.h"
#include "scheduler/core/stats/log_store.h"
#include "scheduler/server/base/offload.h"
#include "scheduler/server/base/server_internal.h"
#include "scheduler/server/members/seals.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define TEMPORARY "new"

enum {
    FORM_PLAIN = 1,
    FORM_SEALED = 2,
    FILE_BYTES_MAX = 1 << 20,
    BATCH_FILES_MAX = 256,
    MEMORY_PART = 16,   /* of the scheduler's memory, at most */
    LOOK_MS_MAX = 5000, /* between two passes over all logs */
};

/* A file to replace, or without content to delete. */
struct log_file_change {
    struct id128 instance;
    struct buffer content;
    bool failed;
};

struct log_files {
    struct server *server;
    char folder[SERVER_PATH_BYTES];
    struct keyring *ring;  /* NULL: no cluster key */
    uint64_t look_us;      /* of the next pass */
    uint64_t saved_serial; /* The store's serial when no log was left to write. */
    bool writing, failing;
    struct errmsg undeleted; /* why a file that should be gone is still there; or empty */
    void (*stopped)(struct server *s);
    /* The thread's, while it writes. */
    struct offload offload;
    struct log_file_change changes[BATCH_FILES_MAX];
    size_t count;
    uint32_t key_id;
    struct errmsg msg;
};

/* ---- One file ---- */

/* Appends the text, sealed under that key or opened with it. */
static struct status cipher_run(struct keyring *ring, uint32_t id, bool seals, struct bytes text,
                                struct buffer *out)
{
    static const char purpose[] = "stored logs";
    AUTO_SEAL_KEY struct seal_key data_key, key;
    TRY(keyring_find(ring, id, &data_key));
    TRY(seal_derive(&data_key, purpose, bytes_of(nullptr, 0), &key));
    struct sealer *sealer = sealer_new();
    if (sealer == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    const struct bytes aad = bytes_of(purpose, strlen(purpose));
    const struct status s = seals ? sealer_seal(sealer, id, &key, aad, text, out)
                                  : sealer_open(sealer, &key, aad, text, out);
    sealer_free(sealer);
    return s;
}

/* What log_entry.saved_as is for a file under that key; 0 is the key of a plain file. */
static uint64_t saved_as(uint32_t key_id)
{
    return (uint64_t)key_id + 1;
}

static struct status message_take(struct log_store *store, const char *name, struct bytes encoded,
                                  uint32_t key_id)
{
    struct arena a = {};
    struct message m;
    struct id128 instance;
    TRY(id_parse(name, INSTANCE_PREFIX, &instance, nullptr));
    struct status s = message_decode(encoded, &a, &m, nullptr);
    if (status_is_ok(s)) {
        const bool is_its_log = m.type == MESSAGE_STORED_LOGS && m.stored_logs.logs_count == 1 &&
                                id_compare(m.stored_logs.logs->instance, instance) == 0;
        s = is_its_log ? log_store_put(store, m.stored_logs.logs, UINT64_MAX)
                       : status_of(STATUS_CORRUPT);
    }
    struct log_entry *e = status_is_ok(s) ? log_store_find(store, instance) : nullptr;
    if (e != nullptr) {
        e->saved_as = saved_as(key_id);
    }
    arena_close(&a);
    return s;
}

static struct status content_take(const struct log_files *f, const char *name, struct bytes content)
{
    const uint8_t form = content.size > 0 ? content.data[0] : 0;
    if (form != FORM_PLAIN && (form != FORM_SEALED || f->ring == nullptr)) {
        return status_of(STATUS_CORRUPT);
    }
    const struct bytes text = bytes_of(content.data + 1, content.size - 1);
    if (form == FORM_PLAIN) {
        return message_take(f->server->log_store, name, text, 0);
    }
    struct buffer opened = {};
    struct status s = cipher_run(f->ring, seal_key_id(text), false, text, &opened);
    if (status_is_ok(s)) {
        s = message_take(f->server->log_store, name, bytes_of(opened.data, opened.size),
                         seal_key_id(text));
    }
    buffer_close(&opened);
    return s;
}

static bool file_load(const struct log_files *f, int folder, const char *name)
{
    AUTO_CLOSE int fd = openat(folder, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    struct buffer content = {};
    const bool loaded = fd >= 0 && file_read_all(fd, FILE_BYTES_MAX, &content) &&
                        status_is_ok(content_take(f, name, bytes_of(content.data, content.size)));
    buffer_close(&content);
    return loaded;
}

/* The file is not synced: a power loss may cost logs, which other schedulers have too. */
static struct status file_store(struct log_files *f, int folder, const char *name,
                                struct bytes text)
{
    AUTO_DRAFT struct file_draft draft = {};
    const struct scheduler_config *config = f->server->config;
    struct buffer content = {};
    TRY(disk_floor_check(config->data, config->free_bytes_min, text.size, &f->msg));
    TRY(buffer_put_u8(&content, f->ring != nullptr ? FORM_SEALED : FORM_PLAIN));
    struct status s = f->ring != nullptr ? cipher_run(f->ring, f->key_id, true, text, &content)
                                         : buffer_append(&content, text.data, text.size);
    if (status_is_ok(s) &&
        (!file_draft_open(&draft, folder, name, TEMPORARY, 0600) ||
         !file_draft_commit(&draft, bytes_of(content.data, content.size), FILE_UNSYNCED))) {
        s = file_error(&f->msg, "write into", f->folder);
    }
    buffer_close(&content);
    return s;
}

/* A file that cannot be replaced is deleted, since it may have expired lines. */
static void change_apply(struct log_files *f, int folder, struct log_file_change *c)
{
    char name[ID_STRING_BYTES];
    id_format(c->instance, INSTANCE_PREFIX, name);
    const struct bytes text = bytes_of(c->content.data, c->content.size);
    if (text.size > 0 && status_is_ok(file_store(f, folder, name, text))) {
        return;
    }
    const bool is_gone = unlinkat(folder, name, 0) == 0 || errno == ENOENT;
    if (!is_gone) {
        status_ignore(file_error(&f->msg, "delete from", f->folder));
    }
    c->failed = text.size > 0 || !is_gone;
}

/* ---- Batches of changes ---- */

static void changes_apply(void *data)
{
    struct log_files *f = data;
    (void)mkdir(f->folder, 0700);
    AUTO_CLOSE int folder = open(f->folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (folder < 0) {
        status_ignore(file_error(&f->msg, "open", f->folder));
        return;
    }
    for (struct log_file_change *c = f->changes; c < f->changes + f->count; c++) {
        c->failed = false;
        change_apply(f, folder, c);
    }
}

/* A change counts as failed until the thread has made it. */
static struct log_file_change *change_add(struct log_files *f, struct id128 instance)
{
    struct log_file_change *c = &f->changes[f->count++];
    *c = (struct log_file_change){.instance = instance, .failed = true};
    return c;
}

/* Deletions come first, since a removed log may have been stored again. */
static void changes_collect(struct log_files *f)
{
    struct log_store *store = f->server->log_store;
    while (store->removed.size > 0 && f->count < BATCH_FILES_MAX) {
        struct id128 instance;
        store->removed.size -= sizeof instance;
        memcpy(&instance, store->removed.data + store->removed.size, sizeof instance);
        (void)change_add(f, instance);
    }
    f->key_id = f->ring != nullptr ? keyring_current(f->ring) : 0;
    struct log_entry *e = store->entries;
    for (; e != nullptr && f->count < BATCH_FILES_MAX; e = e->hh.next) {
        if (e->saved_as != saved_as(f->key_id)) {
            const struct message m = {.type = MESSAGE_STORED_LOGS,
                                      .stored_logs = {.logs = &e->log, .logs_count = 1}};
            CHECK(status_is_ok(message_encode(&m, &change_add(f, e->log.instance)->content)));
            e->saved_as = saved_as(f->key_id);
        }
    }
    f->saved_serial = e == nullptr ? store->serial : 0;
}

/* What has failed is tried again after the next pass. */
static void changes_end(struct log_files *f)
{
    struct log_store *store = f->server->log_store;
    bool failed = false;
    f->undeleted.text[0] = '\0';
    for (struct log_file_change *c = f->changes; c < f->changes + f->count; c++) {
        struct log_entry *e = c->failed ? log_store_find(store, c->instance) : nullptr;
        if (e != nullptr) {
            e->saved_as = 0;
        } else if (c->failed) {
            CHECK(status_is_ok(buffer_append(&store->removed, &c->instance, sizeof c->instance)));
            f->undeleted = f->msg;
        }
        failed = failed || c->failed;
        buffer_close(&c->content);
    }
    if (failed && !f->failing) {
        LOG_WARN("cannot save the logs of pools' machines", LOG_STR("why", f->msg.text));
    }
    f->failing = failed;
    f->writing = false;
    f->count = 0;
}

/* Nothing else runs on the loop any more, so this may block it. */
static void last_write(struct log_files *f)
{
    do {
        changes_collect(f);
        if (f->count == 0) {
            break;
        }
        changes_apply(f);
        changes_end(f);
    } while (!f->failing);
    f->stopped(f->server);
}

static void on_applied(void *data)
{
    struct log_files *f = data;
    changes_end(f);
    if (f->stopped != nullptr) {
        last_write(f);
    }
}

static void changes_start(struct log_files *f)
{
    changes_collect(f);
    if (f->count == 0) {
        return;
    }
    f->writing = true;
    f->offload = (struct offload){.work = changes_apply, .done = on_applied, .data = f};
    if (!status_is_ok(offload_start(&f->offload, f->server->loop, &f->msg))) {
        changes_end(f);
    }
}

/* ---- What may stay ---- */

/* Trimming begins a step late and then cuts that step too, so that a file is seldom rewritten. */
static void entry_expire(struct server *s, struct log_entry *e, uint64_t cluster_ms)
{
    const struct retention r = jobs_retention(&core_catalog(s->core)->jobs);
    if (log_entry_first_ms(e) + r.kept_ms + r.step_ms < cluster_ms) {
        log_store_trim(s->log_store, e, cluster_ms - r.kept_ms);
    }
}

/* Before a scheduler has caught up, its state may lack the namespace and the cluster's time. */
static void entries_expire(struct server *s)
{
    const uint64_t cluster_ms = core_wall_ms(s->core, server_now(s));
    struct log_entry *e, *next;
    HASH_ITER(hh, s->log_store->entries, e, next) {
        const uint64_t born_ms = e->log.instance.high >> 16;
        if (born_ms < namespace_created_ms(s->core, e->log.function)) {
            log_store_remove(s->log_store, e);
        } else {
            entry_expire(s, e, cluster_ms);
        }
    }
}

/* ---- The module ---- */

bool log_files_put(struct server *s, const struct stored_log *log)
{
    const uint64_t cluster_ms = core_wall_ms(s->core, server_now(s));
    /* The leader has corrected the times of a node whose clock is ahead. */
    const struct status put =
        log_store_put(s->log_store, log, core_is_leader(s->core) ? cluster_ms : UINT64_MAX);
    struct log_entry *e = status_is_ok(put) ? log_store_find(s->log_store, log->instance) : nullptr;
    if (e != nullptr) {
        entry_expire(s, e, cluster_ms);
    }
    return put.code != STATUS_INVALID;
}

void log_files_tick(struct server *s)
{
    struct log_files *f = s->log_files;
    const uint64_t now_us = server_now(s).mono_us;
    if (f->writing) {
        return;
    }
    const bool looks = now_us >= f->look_us;
    if (looks) {
        const uint64_t step_ms = jobs_retention(&core_catalog(s->core)->jobs).step_ms;
        f->look_us = now_us + 1000 * (step_ms < LOOK_MS_MAX ? step_ms : LOOK_MS_MAX);
    }
    if (looks && server_is_caught_up(s)) {
        entries_expire(s);
    }
    if (looks || (!f->failing && f->saved_serial != s->log_store->serial)) {
        changes_start(f);
    }
}

void log_files_survey(const struct server *s, uint64_t cluster_ms, struct finding *f)
{
    for (const struct log_entry *e = s->log_store->entries; e != nullptr; e = e->hh.next) {
        char name[ID_STRING_BYTES];
        id_format(e->log.instance, INSTANCE_PREFIX, name);
        finding_count(f, name, log_entry_first_ms(e), cluster_ms);
    }
    if (s->log_files->undeleted.text[0] != '\0') {
        finding_error(f, s->log_files->folder, s->log_files->undeleted.text);
    }
}

static void files_load(const struct log_files *f)
{
    DIR *folder = opendir(f->folder);
    if (folder == nullptr) {
        return;
    }
    uint64_t dropped = 0;
    for (const struct dirent *d = readdir(folder); d != nullptr; d = readdir(folder)) {
        if (d->d_name[0] != '.' && !file_load(f, dirfd(folder), d->d_name)) {
            (void)unlinkat(dirfd(folder), d->d_name, 0);
            dropped++;
        }
    }
    (void)closedir(folder);
    if (dropped > 0) {
        LOG_WARN("stored logs are damaged or have another key, and are deleted",
                 LOG_STR("directory", f->folder), LOG_UINT("files", dropped));
    }
}

struct status log_files_open(struct server *s, struct errmsg *msg)
{
    struct log_files *f = s->log_files = mem_zalloc(1, sizeof *f);
    s->log_store = mem_zalloc(1, sizeof *s->log_store);
    if (f == nullptr || s->log_store == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    const uint64_t share = memory_limit() / MEMORY_PART;
    s->log_store->bytes_max =
        share != 0 && share < LOG_STORE_BYTES_MAX ? share : LOG_STORE_BYTES_MAX;
    f->server = s;
    f->ring = seals_keyring(s);
    (void)snprintf(f->folder, sizeof f->folder, "%s/" LOG_FILES_FOLDER, s->config->data);
    files_load(f);
    return status_ok();
}

void log_files_stop(struct server *s, void (*stopped)(struct server *s))
{
    s->log_files->stopped = stopped;
    if (!s->log_files->writing) {
        last_write(s->log_files);
    }
}

void log_files_close(struct server *s)
{
    if (s->log_store != nullptr) {
        log_store_close(s->log_store);
    }
    mem_free(s->log_store);
    mem_free(s->log_files);
    s->log_store = nullptr;
    s->log_files = nullptr;
}
