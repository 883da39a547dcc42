#include "scheduler/server/archive/survey_own.h"

#include "common/seal/snapshot_seal.h"
#include "scheduler/backup/target.h"
#include "scheduler/core/cluster/quotes.h"
#include "scheduler/payloads/payload_store.h"
#include "scheduler/replica/snapshot_bytes.h"
#include "scheduler/replica/stored.h"
#include "scheduler/server/archive/backup_settings.h"
#include "scheduler/server/archive/backup_versions.h"
#include "scheduler/server/archive/backups.h"
#include "scheduler/server/archive/log_files.h"
#include "scheduler/server/members/seals.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    MARKER_ENTRY_BYTES_MAX = 512,
    PATH_BYTES = CONFIG_PATH_BYTES_MAX + 16,
};
static_assert((int)MARKER_ENTRY_BYTES_MAX <= (int)LEFTOVERS_WHOLE_BYTES / 2,
              "a tracer record's entry fits into one piece");

/* ---- The state ---- */

static void state_look(struct survey_own *o, const struct job_table *t)
{
    struct finding *f = &o->findings[SURVEY_INVOCATIONS];
    const struct job *oldest = jobs_oldest(t);
    if (oldest != nullptr) {
        char id[ID_STRING_BYTES];
        id_format(oldest->id, INVOCATION_PREFIX, id);
        finding_count(f, id, jobs_retained_since_ms(t, oldest->created_ms), o->cluster_ms);
        f->count = jobs_count(t);
    }
    for (uint32_t i = 0; i < t->markers_count; i++) {
        finding_marker(f, "the state", t->markers[i]->created_ms, o->cluster_ms);
    }
}

static void quote_count(void *data, const char *function, uint64_t quoted_ms)
{
    struct survey_own *o = data;
    finding_count(&o->findings[SURVEY_MESSAGES], function, quoted_ms, o->cluster_ms);
}

void survey_own_begin(struct survey_own *o, struct server *s, const struct retention_check *check)
{
    static const char *const kinds[SURVEY_KINDS] = {"invocations", "messages", "log",  "snapshots",
                                                    "payloads",    "files",    "logs", "backups"};
    struct config_backup backup;
    backup_settings_copy(s, &backup);
    backup_versions_recheck(s); /* The alert should agree with this scan. */
    bool backups =
        config_backup_is_folder(&backup) || (backup.to != nullptr && core_is_leader(s->core));
    *o = (struct survey_own){.config = s->config,
                             .backup = backup,
                             .store = s->payload_store,
                             .ring = seals_keyring(s),
                             .cluster_ms = check->now_ms,
                             .unix_ms = server_now(s).unix_ms,
                             .backups_since_ms = backups_since_ms(s),
                             .count = backups ? SURVEY_KINDS : SURVEY_BACKUPS};
    (void)snprintf(o->needle, sizeof o->needle, "%s", check->needle);
    for (size_t i = 0; i < SURVEY_KINDS; i++) {
        o->findings[i].kind = kinds[i];
        o->findings[i].limit_ms = check->limit_ms;
    }
    finding_error(&o->findings[SURVEY_FILES], s->config->data, "cannot start a thread");
    state_look(o, &core_catalog(s->core)->jobs);
    core_quotes(s->core, quote_count, o);
    log_files_survey(s, o->cluster_ms, &o->findings[SURVEY_STORED_LOGS]);
}

/* ---- Files, and what is sealed in them ---- */

struct unsealing {
    const char *needle;
    struct seals_reader entries;
    struct buffer plain;
    uint64_t oldest_ms; /* of a marker in what was opened */
};

static void plain_search(void *data, struct bytes plain)
{
    struct unsealing *u = data;
    uint64_t ms = marker_oldest(u->needle, plain);
    u->oldest_ms = ms < u->oldest_ms ? ms : u->oldest_ms;
}

static void entry_search(void *data, struct bytes entry)
{
    struct unsealing *u = data;
    u->plain.size = 0;
    if (entry.data[0] == SEALED_ENTRY &&
        status_is_ok(
            seals_reader_open(&u->entries, bytes_of(entry.data + 1, entry.size - 1), &u->plain))) {
        plain_search(u, bytes_of(u->plain.data, u->plain.size));
    }
}

static uint64_t piece_search(void *data, struct bytes piece)
{
    struct unsealing *u = data;
    u->oldest_ms = UINT64_MAX;
    stored_commands(piece, MARKER_ENTRY_BYTES_MAX, entry_search, u);
    return u->oldest_ms;
}

static struct status snapshot_search(struct unsealing *u, struct bytes sealed, struct errmsg *msg)
{
    const struct snapshot_reader each = {u, plain_search};
    struct snapshot_head head;
    TRY(snapshot_head_read(sealed, &head, msg));
    return snapshot_read(u->entries.ring, &head, &each, msg);
}

/* A snapshot is never cut, so that it can be mapped. One that is being written is not whole, and
 * holds nothing that the state does not. */
static uint64_t file_search(void *data, int fd, const char *path, struct finding *f)
{
    struct unsealing *u = data;
    uint8_t head[SNAPSHOT_HEAD_BYTES + sizeof(uint32_t)];
    struct stat st;
    u->oldest_ms = UINT64_MAX;
    if (pread(fd, head, sizeof head, 0) != (ssize_t)sizeof head || fstat(fd, &st) != 0 ||
        !snapshot_is_sealed(bytes_of(head + SNAPSHOT_HEAD_BYTES, sizeof(uint32_t)))) {
        return UINT64_MAX;
    }
    void *all = mmap(nullptr, (size_t)st.st_size, PROT_READ, MAP_PRIVATE, fd, 0);
    if (all == MAP_FAILED) {
        finding_error(f, path, strerror(errno));
        return UINT64_MAX;
    }
    struct errmsg msg = {.text = "out of memory"};
    struct bytes sealed;
    if (status_is_ok(snapshot_unwrap(bytes_of(all, (size_t)st.st_size), &sealed)) &&
        !status_is_ok(snapshot_search(u, sealed, &msg))) {
        finding_error(f, path, msg.text);
    }
    (void)munmap(all, (size_t)st.st_size);
    return u->oldest_ms;
}

/* The entry of the data folder below which scheduled backups lie; empty: they lie elsewhere.
 * Backups are large and hold no marker. */
static void backups_folder(const struct scheduler_config *c, const char *to, char out[NAME_MAX + 1])
{
    size_t prefix = strlen(CONFIG_BACKUP_FOLDER), data = strlen(c->data);
    while (data > 0 && c->data[data - 1] == '/') {
        data--;
    }
    out[0] = '\0';
    if (to != nullptr && strncmp(to, CONFIG_BACKUP_FOLDER, prefix) == 0 &&
        strncmp(to + prefix, c->data, data) == 0 && to[prefix + data] == '/') {
        const char *name = to + prefix + data + strspn(to + prefix + data, "/");
        (void)snprintf(out, NAME_MAX + 1, "%.*s", (int)strcspn(name, "/"), name);
    }
}

static void files_read(struct survey_own *o)
{
    char backups[NAME_MAX + 1];
    backups_folder(o->config, o->backup.to, backups);
    const char *const skip[] = {"chunks", "payloads", "audit", backups, nullptr};
    struct finding *f = &o->findings[SURVEY_FILES];
    struct unsealing u = {.needle = o->needle,
                          .entries = {.ring = o->ring, .sealer = sealer_new()}};
    const struct leftovers l = {.needle = o->needle,
                                .now_ms = o->cluster_ms,
                                .skip = skip,
                                .canceled = &o->canceled,
                                .data = &u,
                                .piece = o->ring == nullptr ? nullptr : piece_search,
                                .file = o->ring == nullptr ? nullptr : file_search};
    if (u.entries.sealer == nullptr) {
        finding_error(f, o->config->data, "out of memory");
    } else if (o->needle[0] != '\0') {
        leftovers_search(&l, o->config->data, f);
    }
    sealer_free(u.entries.sealer);
    seal_key_wipe(&u.entries.key);
    buffer_close(&u.plain);
}

/* ---- Payloads outside the log ---- */

static void payloads_path(const struct survey_own *o, char out[PATH_BYTES])
{
    (void)snprintf(out, PATH_BYTES, "%s/payloads", o->config->data);
}

/* Names of payloads stay here: a digest tells a short input. */
static void payload_count(struct survey_own *o, uint64_t written_ms)
{
    char path[PATH_BYTES];
    payloads_path(o, path);
    finding_count(&o->findings[SURVEY_PAYLOADS], path, written_ms, o->unix_ms);
}

static bool payload_look(void *data, const struct digest *digest, uint64_t, int64_t written_s)
{
    struct survey_own *o = data;
    uint64_t written_ms = (uint64_t)(written_s + 1) * 1000;
    bool old = written_ms + o->findings[SURVEY_PAYLOADS].limit_ms < o->unix_ms;
    if (old && o->old_count < SURVEY_OLD_PAYLOADS_MAX) {
        o->old[o->old_count++] = (struct survey_payload){*digest, written_ms};
    } else {
        payload_count(o, written_ms);
    }
    return !atomic_load(&o->canceled);
}

/* A marker's file is written at its spawn, or a moment later. */
static void payloads_read(struct survey_own *o)
{
    struct finding *f = &o->findings[SURVEY_PAYLOADS];
    struct errmsg msg = {.text = ""};
    struct buffer plain = {};
    char path[PATH_BYTES];
    payloads_path(o, path);
    if (!status_is_ok(payload_store_each(o->store, payload_look, o, &msg))) {
        finding_error(f, path, msg.text);
    }
    for (size_t i = 0; i < o->old_count && !atomic_load(&o->canceled); i++) {
        if (status_is_ok(payload_store_get(o->store, &o->old[i].digest, &plain, nullptr))) {
            finding_marker(f, path, marker_oldest(o->needle, bytes_of(plain.data, plain.size)),
                           o->cluster_ms);
            mem_wipe(plain.data, plain.size);
        }
    }
    buffer_close(&plain);
}

/* ---- Backups ---- */

/* One that does not tell its oldest invocation may have none. It counts once it should have been
 * removed, which the newest is not. Backups from before backup.since are never removed, but their
 * inputs are just as readable, so they count too. */
static void backups_count(struct survey_own *o, const struct target_list *l)
{
    struct finding *f = &o->findings[SURVEY_BACKUPS];
    uint64_t over_ms = TARGET_PAYLOADS_MS + retention_of(0).sweep_ms;
    size_t own = target_list_since(l, o->backups_since_ms);
    for (size_t i = 0; i < l->count; i++) {
        const struct target_entry *e = &l->items[i];
        char what[FINDING_TEXT_BYTES];
        (void)snprintf(what, sizeof what, "%s%s", e->name,
                       i < own ? "" : " (before backup.since, so Skep does not delete it)");
        if (e->spawned_ms != 0) {
            finding_count(f, what, e->spawned_ms, o->unix_ms);
        } else if (e->payloads && i > 0 && e->time_ms + over_ms < o->unix_ms) {
            finding_count(f, what, e->time_ms, o->unix_ms);
        }
    }
}

/* Versions that will outlast the limit fail the scan before they are too old. */
static void versions_read(struct survey_own *o)
{
    struct finding *f = &o->findings[SURVEY_BACKUPS];
    struct s3_versions v = {
        .cluster = &o->config->cluster, .now_ms = o->unix_ms, .limit_ms = f->limit_ms};
    struct errmsg msg = {.text = ""};
    if (status_is_ok(s3_versions_find(&o->backup, &o->canceled, &v, &msg))) {
        s3_versions_explain(&v, msg.text, sizeof msg.text);
    }
    if (v.oldest.spawned_ms != 0 && v.oldest.spawned_ms + f->limit_ms < o->unix_ms) {
        char what[FINDING_TEXT_BYTES];
        (void)snprintf(what, sizeof what, "%s (deleted, but the bucket keeps an old version)",
                       v.oldest.name);
        finding_count(f, what, v.oldest.spawned_ms, o->unix_ms);
        f->count += v.count - 1;
    } else if (msg.text[0] != '\0') {
        finding_error(f, o->backup.to, msg.text);
    }
}

static void backups_read(struct survey_own *o)
{
    struct errmsg msg = {.text = ""};
    struct target *t = nullptr;
    struct target_list list = {.count = 0};
    if (status_is_ok(target_open(&t, &o->backup, &o->config->cluster, &o->canceled, &msg)) &&
        status_is_ok(target_list(t, &list, &msg))) {
        backups_count(o, &list);
        if (!config_backup_is_folder(&o->backup)) {
            versions_read(o);
        }
    } else {
        finding_error(&o->findings[SURVEY_BACKUPS], o->backup.to, msg.text);
    }
    target_list_close(&list);
    target_close(t);
}

/* ---- All of it ---- */

void survey_own_read(struct survey_own *o)
{
    char raft[PATH_BYTES];
    o->findings[SURVEY_FILES].error[0] = '\0';
    (void)snprintf(raft, sizeof raft, "%s/raft", o->config->data);
    stored_ages(raft, o->unix_ms, &o->findings[SURVEY_LOG], &o->findings[SURVEY_SNAPSHOTS]);
    payloads_read(o);
    files_read(o);
    if (o->count > SURVEY_BACKUPS) {
        backups_read(o);
    }
}

void survey_own_end(struct survey_own *o, const struct server *s,
                    struct retention_finding rows[SURVEY_KINDS], struct retention_report *out)
{
    for (size_t i = 0; i < o->old_count; i++) {
        /* A younger invocation may have the same payload; the state tells its age then. */
        bool named = core_payload_named(s->core, &o->old[i].digest);
        payload_count(o, named ? o->unix_ms : o->old[i].written_ms);
    }
    for (size_t i = 0; i < o->count; i++) {
        const struct finding *f = &o->findings[i];
        rows[i] = (struct retention_finding){f->kind,     f->count,  f->oldest, f->age_ms,
                                             f->limit_ms, f->marker, f->error};
    }
    *out = (struct retention_report){.findings = rows, .findings_count = o->count};
}

void survey_own_close(struct survey_own *o)
{
    config_backup_close(&o->backup);
}
