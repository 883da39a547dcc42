#include "scheduler/backup/object_store.h"

#include "common/hex.h"
#include "common/mem.h"
#include "common/store/digest.h"

#include <endian.h>
#include <openssl/rand.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define MARKER_PREFIX "writing-"
#define DAMAGE_PREFIX "damaged-"

enum {
    RUN_RANDOM_BITS = 20, /* A run's number is its Unix time in milliseconds, and these bits. */
    HEAD_BYTES = 2 * BACKUP_HEADER_BYTES_MAX, /* They tell the size of the table. */
    MARKER_FIELDS = 4,
    MARKERS_MAX = 20000,
    REREADS_FAILED_MAX = 16, /* of marked objects, in one check */
    LISTED_MAX = 4 * BACKUP_OBJECTS_MAX,
};

struct marker {
    uint64_t run, origin, term;
    uint64_t backup; /* a hash of the backup's name */
};

struct markers {
    struct marker *items;
    size_t count, capacity;
};

/* What a target holds. The backups' tables are read on demand, newest first. */
struct contents {
    struct target *target;
    struct backup_objects objects; /* sorted; an object that is known to be damaged has size 0 */
    struct backup_objects marked;  /* as damaged; with their objects' sizes, or 0 */
    bool *named;                   /* for each object, by a table that has been read */
    size_t named_count;
    struct target_list backups;
    size_t tables_read;
};

struct object_run {
    struct contents contents;
    const char *name;
    struct marker marker;
    struct markers markers; /* at the start */
    struct backup_objects table;
    uint64_t reuse_ms;
    bool resumable; /* It has uploaded objects that no backup names yet. */
};

static struct status no_memory(struct errmsg *msg)
{
    return status_fail(msg, STATUS_NOMEM, "out of memory");
}

/* Whether a failure concerns more than one file. */
static bool is_general(struct status s)
{
    return s.code == STATUS_UNAVAILABLE || s.code == STATUS_CANCELED || s.code == STATUS_NOMEM;
}

static const char *path_of(const struct target *t, const char *name, char out[TARGET_PATH_BYTES])
{
    (void)snprintf(out, TARGET_PATH_BYTES, "%s" OBJECT_DIRECTORY_SUFFIX "/%s",
                   target_cluster(t)->text, name);
    return out;
}

static const char *object_path(const struct target *t, const struct backup_object *o,
                               char out[TARGET_PATH_BYTES])
{
    char name[BACKUP_OBJECT_NAME_BYTES];
    backup_object_name(o, name);
    return path_of(t, name, out);
}

static const char *damage_path(const struct target *t, const struct backup_object *o,
                               char out[TARGET_PATH_BYTES])
{
    char name[sizeof DAMAGE_PREFIX + BACKUP_OBJECT_NAME_BYTES] = DAMAGE_PREFIX;
    backup_object_name(o, name + strlen(DAMAGE_PREFIX));
    return path_of(t, name, out);
}

static uint64_t run_time_ms(uint64_t run)
{
    return run >> RUN_RANDOM_BITS;
}

/* ---- Reading ---- */

struct bounded {
    struct buffer *out;
    size_t end;
};

/* Ends the download with LIMIT once the buffer has grown beyond its end. */
static struct status bounded_write(void *data, struct bytes bytes, struct errmsg *msg)
{
    const struct bounded *b = data;
    TRY(backup_sink_buffer(b->out).write(b->out, bytes, msg));
    return status_of(b->out->size > b->end ? STATUS_LIMIT : STATUS_OK);
}

static struct status head_get(struct target *t, const char *name, size_t bytes, struct buffer *out,
                              struct errmsg *msg)
{
    struct bounded b = {.out = out, .end = bytes};
    out->size = 0;
    const struct status s =
        target_get_start(t, name, bytes, (struct backup_sink){&b, bounded_write}, msg);
    return out->size > bytes ? status_ok() : s;
}

struct status object_store_table(struct target *t, const char *name, struct backup_objects *out,
                                 struct errmsg *msg)
{
    struct buffer head = {};
    struct backup_reader *r = nullptr;
    struct status s = head_get(t, name, HEAD_BYTES, &head, msg);
    const size_t needed = backup_head_bytes(bytes_of(head.data, head.size));
    s = status_is_ok(s) && needed > head.size ? head_get(t, name, needed, &head, msg) : s;
    struct bytes rest = bytes_of(head.data, head.size);
    if (status_is_ok(s)) {
        s = backup_reader_open(&r, &(struct backup_source){&rest, backup_source_bytes}, msg);
        s = status_is_ok(s) ? s : status_prefix(msg, s, "%s", name);
    }
    for (size_t i = 0; status_is_ok(s) && i < backup_reader_header(r)->objects.count; i++) {
        s = backup_objects_add(out, &backup_reader_header(r)->objects.items[i]);
    }
    backup_reader_close(r);
    buffer_close(&head);
    return s.code == STATUS_NOMEM ? no_memory(msg) : s;
}

/* Sets *suspect after a failure that a listing would not show. */
static struct status object_read(struct target *t, const struct backup_object *o,
                                 struct buffer *out, bool *suspect, struct errmsg *msg)
{
    char path[TARGET_PATH_BYTES];
    struct bounded b = {.out = out, .end = out->size + o->bytes};
    const struct status s =
        target_get(t, object_path(t, o, path), (struct backup_sink){&b, bounded_write}, msg);
    if (is_general(s)) {
        return s;
    }
    if (s.code == STATUS_NOT_FOUND) {
        return status_fail(msg, STATUS_CORRUPT, "the backup's object %s is missing", path);
    }
    if (!status_is_ok(s) && out->size <= b.end) {
        *suspect = s.code == STATUS_IO;
        return status_prefix(msg, status_of(STATUS_CORRUPT),
                             "an object of the backup is unreadable");
    }
    if (out->size == b.end) {
        const struct bytes content = bytes_of(out->data + b.end - o->bytes, o->bytes);
        struct digest digest;
        if (!status_is_ok(digest_of(&content, 1, &digest))) {
            return no_memory(msg);
        }
        if (digest_compare(&digest, &o->digest) == 0) {
            return status_ok();
        }
        *suspect = true;
    }
    return status_fail(msg, STATUS_CORRUPT, "the backup's object %s is damaged", path);
}

/* A marked object stays: a lock may forbid its removal, and the read may have been at fault. */
struct status object_store_get(struct target *t, const struct backup_object *o, struct buffer *out,
                               struct errmsg *msg)
{
    char path[TARGET_PATH_BYTES];
    bool suspect = false;
    const struct status s = object_read(t, o, out, &suspect, msg);
    if (suspect) {
        (void)!status_is_ok(target_put(t, damage_path(t, o, path), bytes_of("", 0), nullptr));
    }
    return s;
}

/* ---- Markers ---- */

/* FNV-1a. */
static uint64_t name_hash(const char *name)
{
    uint64_t hash = UINT64_C(0xcbf29ce484222325);
    for (const char *at = name; *at != '\0'; at++) {
        hash = (hash ^ (uint8_t)*at) * UINT64_C(0x100000001b3);
    }
    return hash;
}

static const char *marker_path(const struct target *t, const struct marker *m,
                               char out[TARGET_PATH_BYTES])
{
    const uint64_t fields[MARKER_FIELDS] = {htobe64(m->run), htobe64(m->origin), htobe64(m->term),
                                            htobe64(m->backup)};
    char name[sizeof MARKER_PREFIX + 2 * sizeof fields] = MARKER_PREFIX;
    hex_format(bytes_of(fields, sizeof fields), name + strlen(MARKER_PREFIX));
    return path_of(t, name, out);
}

static struct status marker_take(void *data, const char *name, uint64_t)
{
    struct markers *l = data;
    uint64_t fields[MARKER_FIELDS];
    if (strlen(name) != 2 * sizeof fields ||
        !hex_parse(name, (uint8_t *)fields, sizeof fields, nullptr)) {
        return status_ok();
    }
    if (l->count == MARKERS_MAX) {
        return status_of(STATUS_LIMIT);
    }
    struct marker *items = mem_grow(l->items, l->count, &l->capacity, sizeof *items);
    if (items == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    l->items = items;
    l->items[l->count++] = (struct marker){be64toh(fields[0]), be64toh(fields[1]),
                                           be64toh(fields[2]), be64toh(fields[3])};
    return status_ok();
}

/* Replaces the list's content. The caller frees its items, also after a failure. */
static struct status markers_list(struct target *t, struct markers *l, struct errmsg *msg)
{
    char start[TARGET_PATH_BYTES];
    l->count = 0;
    return target_visit(t, path_of(t, MARKER_PREFIX, start),
                        (struct target_visitor){l, marker_take}, msg);
}

static bool markers_have(const struct markers *l, uint64_t run)
{
    for (size_t i = 0; i < l->count; i++) {
        if (l->items[i].run == run) {
            return true;
        }
    }
    return false;
}

/* A marker that a bucket's lock keeps only delays sweeps, and a later sweep tries again. */
static struct status marker_remove(struct target *t, const struct marker *m, struct errmsg *msg)
{
    char path[TARGET_PATH_BYTES];
    const struct status s = target_remove(t, marker_path(t, m, path), msg);
    return is_general(s) ? s : status_ok();
}

/* ---- Contents ---- */

static int object_order(const void *left, const void *right)
{
    const struct backup_object *a = left, *b = right;
    const int order = memcmp(a->id, b->id, sizeof a->id);
    if (order != 0 || a->run == b->run) {
        return order != 0 ? order : digest_compare(&a->digest, &b->digest);
    }
    return a->run > b->run ? -1 : 1;
}

/* Returns the index of the first object that does not sort before o. */
static size_t object_position(const struct backup_objects *l, const struct backup_object *o)
{
    size_t low = 0, high = l->count;
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (object_order(&l->items[middle], o) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Returns l->count if the list lacks the object. */
static size_t object_index(const struct backup_objects *l, const struct backup_object *o)
{
    const size_t at = object_position(l, o);
    return at < l->count && object_order(&l->items[at], o) == 0 ? at : l->count;
}

static struct status object_take(void *data, const char *name, uint64_t bytes)
{
    struct contents *c = data;
    const bool is_mark = strncmp(name, DAMAGE_PREFIX, strlen(DAMAGE_PREFIX)) == 0;
    struct backup_objects *l = is_mark ? &c->marked : &c->objects;
    struct backup_object o;
    if (!backup_object_parse(is_mark ? name + strlen(DAMAGE_PREFIX) : name, &o)) {
        return status_ok();
    }
    o.bytes = bytes <= BACKUP_OBJECT_BYTES_MAX ? (uint32_t)bytes : 0;
    return l->count < LISTED_MAX ? backup_objects_add(l, &o) : status_of(STATUS_LIMIT);
}

static struct status contents_list(struct contents *c, struct errmsg *msg)
{
    char start[TARGET_PATH_BYTES];
    TRY(target_visit(c->target, path_of(c->target, "", start),
                     (struct target_visitor){c, object_take}, msg));
    if (c->objects.count > 0) {
        qsort(c->objects.items, c->objects.count, sizeof c->objects.items[0], object_order);
    }
    for (size_t i = 0; i < c->marked.count; i++) {
        const size_t at = object_index(&c->objects, &c->marked.items[i]);
        c->marked.items[i].bytes = at < c->objects.count ? c->objects.items[at].bytes : 0;
        if (at < c->objects.count) {
            c->objects.items[at].bytes = 0;
        }
    }
    c->named = mem_zalloc(c->objects.count + 1, sizeof *c->named);
    return c->named == nullptr ? no_memory(msg) : target_list(c->target, &c->backups, msg);
}

static void contents_close(struct contents *c)
{
    backup_objects_close(&c->objects);
    backup_objects_close(&c->marked);
    mem_free(c->named);
    target_list_close(&c->backups);
}

/* Reads the next backup's table. An object with another size than in the table gets the size 0. */
static struct status contents_read_table(struct contents *c, struct errmsg *msg)
{
    struct backup_objects table = {.count = 0};
    const struct status s =
        object_store_table(c->target, c->backups.items[c->tables_read++].name, &table, msg);
    for (size_t i = 0; i < table.count; i++) {
        const size_t at = object_index(&c->objects, &table.items[i]);
        if (at < c->objects.count) {
            struct backup_object *o = &c->objects.items[at];
            c->named_count += !c->named[at];
            c->named[at] = true;
            o->bytes = o->bytes == table.items[i].bytes ? o->bytes : 0;
        }
    }
    backup_objects_close(&table);
    /* A file that is gone, or whose beginning is damaged, cannot be restored. */
    return s.code == STATUS_CORRUPT || s.code == STATUS_NOT_FOUND ? status_ok() : s;
}

/* A backup is removed before its objects, so a table that is read after the listing names only
 * objects that must be in that listing. */
static struct status backup_check(const struct contents *c, const char *name, bool *damaged,
                                  struct errmsg *msg)
{
    struct backup_objects table = {.count = 0};
    const struct status s = object_store_table(c->target, name, &table, msg);
    *damaged = s.code == STATUS_CORRUPT;
    for (size_t i = 0; i < table.count && !*damaged; i++) {
        const struct backup_object *o = &table.items[i];
        const size_t at = object_index(&c->objects, o);
        *damaged = at == c->objects.count || c->objects.items[at].bytes != o->bytes;
    }
    backup_objects_close(&table);
    return is_general(s) ? s : status_ok();
}

/* Unmarks the objects that are intact: their reader had a temporary failure, or somebody has
 * repaired them. */
static struct status marked_reread(struct contents *c, struct errmsg *msg)
{
    for (size_t i = 0, failed = 0; i < c->marked.count && failed < REREADS_FAILED_MAX; i++) {
        const struct backup_object *o = &c->marked.items[i];
        if (o->bytes == 0) {
            continue;
        }
        char path[TARGET_PATH_BYTES];
        struct buffer content = {};
        bool suspect;
        struct status s = object_read(c->target, o, &content, &suspect, msg);
        buffer_close(&content);
        if (status_is_ok(s)) {
            c->objects.items[object_index(&c->objects, o)].bytes = o->bytes;
            s = target_remove(c->target, damage_path(c->target, o, path), msg);
        }
        TRY(s.code == STATUS_CANCELED ? s : status_ok());
        failed += !status_is_ok(s);
    }
    return status_ok();
}

struct status object_store_keep_intact(struct target *t, const struct target_list *backups,
                                       bool kinds_apart, size_t *keep, struct errmsg *msg)
{
    size_t total[2] = {0, 0}, seen[2] = {0, 0};
    for (size_t i = 0; i < backups->count; i++) {
        total[kinds_apart && backups->items[i].payloads]++;
    }
    bool wanted[2] = {total[0] > *keep, total[1] > *keep};
    struct contents c = {.target = t};
    struct status s = wanted[0] || wanted[1] ? contents_list(&c, msg) : status_ok();
    s = status_is_ok(s) ? marked_reread(&c, msg) : s;
    for (size_t i = 0; i < backups->count && status_is_ok(s); i++) {
        const size_t kind = kinds_apart && backups->items[i].payloads;
        if (wanted[kind]) {
            bool damaged;
            s = backup_check(&c, backups->items[i].name, &damaged, msg);
            wanted[kind] = damaged;
            seen[kind]++;
            *keep = !damaged && seen[kind] > *keep ? seen[kind] : *keep;
        }
    }
    contents_close(&c);
    return s;
}

struct status object_store_check(struct target *t, const struct target_list *backups,
                                 const struct target_entry *latest, bool *latest_damaged,
                                 struct errmsg *msg)
{
    struct contents c = {.target = t};
    size_t count = 0, newest = 0;
    *latest_damaged = false;
    struct status s = backups->count > 0 ? contents_list(&c, msg) : status_ok();
    s = status_is_ok(s) ? marked_reread(&c, msg) : s;
    for (size_t i = 0; i < backups->count && status_is_ok(s); i++) {
        bool damaged;
        s = backup_check(&c, backups->items[i].name, &damaged, msg);
        newest = count == 0 ? i : newest;
        count += damaged;
        *latest_damaged = *latest_damaged || (damaged && &backups->items[i] == latest);
    }
    contents_close(&c);
    return count == 0 ? s
                      : status_fail(msg, STATUS_CORRUPT,
                                    "%s and %zu older backups lack data: see skep backup verify, "
                                    "and check the storage and its rules for old files",
                                    backups->items[newest].name, count - 1);
}

/* ---- Runs ---- */

struct status object_run_open(struct object_run **out, struct target *t, const char *name,
                              struct object_actor actor, struct errmsg *msg)
{
    char path[TARGET_PATH_BYTES];
    uint32_t random = 0;
    if (RAND_bytes((unsigned char *)&random, sizeof random) != 1) {
        return status_fail(msg, STATUS_IO, "the system provides no random numbers");
    }
    struct object_run *r = mem_zalloc(1, sizeof *r);
    if (r == nullptr) {
        return no_memory(msg);
    }
    r->contents.target = t;
    r->name = name;
    r->reuse_ms = OBJECT_REUSE_MS;
    r->marker =
        (struct marker){.run = actor.time_ms << RUN_RANDOM_BITS | random % (1U << RUN_RANDOM_BITS),
                        .origin = actor.origin,
                        .term = actor.term,
                        .backup = name_hash(name)};
    struct status s =
        target_put(t, marker_path(t, &r->marker, path), bytes_of(name, strlen(name)), msg);
    s = status_is_ok(s) ? markers_list(t, &r->markers, msg) : s;
    s = status_is_ok(s) ? target_reuse_ms(t, path_of(t, "", path), &r->reuse_ms, msg) : s;
    s = status_is_ok(s) ? contents_list(&r->contents, msg) : s;
    if (!status_is_ok(s)) {
        object_run_close(r);
        return s;
    }
    *out = r;
    return s;
}

void object_run_close(struct object_run *r)
{
    if (r == nullptr) {
        return;
    }
    if (!r->resumable) {
        (void)!status_is_ok(marker_remove(r->contents.target, &r->marker, nullptr));
    }
    contents_close(&r->contents);
    mem_free(r->markers.items);
    backup_objects_close(&r->table);
    mem_free(r);
}

static struct status table_add(struct object_run *r, const struct backup_object *o,
                               struct errmsg *msg)
{
    return status_is_ok(backup_objects_add(&r->table, o)) ? status_ok() : no_memory(msg);
}

static struct status reuse(struct object_run *r, const uint8_t *id, uint64_t age_ms_max,
                           bool *reused, struct errmsg *msg)
{
    struct contents *c = &r->contents;
    struct backup_object first = {.run = UINT64_MAX};
    memcpy(first.id, id, sizeof first.id);
    *reused = false;
    for (size_t i = object_position(&c->objects, &first); i < c->objects.count; i++) {
        const struct backup_object *o = &c->objects.items[i];
        if (memcmp(o->id, id, sizeof o->id) != 0 ||
            run_time_ms(o->run) + age_ms_max <= run_time_ms(r->marker.run)) {
            break; /* The newest copy comes first. */
        }
        while (!c->named[i] && c->tables_read < c->backups.count) {
            const struct status s = contents_read_table(c, msg);
            if (is_general(s)) {
                return s;
            }
        }
        if (o->bytes > 0 && (c->named[i] || markers_have(&r->markers, o->run))) {
            *reused = true;
            return table_add(r, o, msg);
        }
    }
    return status_ok();
}

struct status object_run_reuse(struct object_run *r, const uint8_t *id, bool *reused,
                               struct errmsg *msg)
{
    return reuse(r, id, r->reuse_ms, reused, msg);
}

struct status object_run_rescue(struct object_run *r, const uint8_t *id, bool *reused,
                                struct errmsg *msg)
{
    TRY(reuse(r, id, INT64_MAX, reused, msg));
    if (!*reused) {
        return status_ok();
    }
    const struct backup_object old = r->table.items[--r->table.count];
    struct buffer copy = {};
    struct status s = object_store_get(r->contents.target, &old, &copy, msg);
    const struct bytes content = bytes_of(copy.data, copy.size);
    *reused = status_is_ok(s);
    s = *reused ? object_run_put(r, id, content, msg) : is_general(s) ? s : status_ok();
    buffer_close(&copy);
    return s;
}

struct status object_run_put(struct object_run *r, const uint8_t *id, struct bytes content,
                             struct errmsg *msg)
{
    char path[TARGET_PATH_BYTES];
    struct target *t = r->contents.target;
    struct backup_object o = {.run = r->marker.run, .bytes = (uint32_t)content.size};
    memcpy(o.id, id, sizeof o.id);
    if (!status_is_ok(digest_of(&content, 1, &o.digest))) {
        return no_memory(msg);
    }
    TRY(target_put(t, object_path(t, &o, path), content, msg));
    r->resumable = true;
    return table_add(r, &o, msg);
}

struct backup_objects object_run_table(const struct object_run *r)
{
    return r->table;
}

static struct status marker_check(struct object_run *r, struct errmsg *msg)
{
    TRY(markers_list(r->contents.target, &r->markers, msg));
    return markers_have(&r->markers, r->marker.run)
               ? status_ok()
               : status_fail(msg, STATUS_CONFLICT,
                             "the upload's writing-* file was removed from the target, probably by "
                             "a newer leader");
}

struct status object_run_commit(struct object_run *r, struct target_upload *file,
                                struct errmsg *msg)
{
    TRY(marker_check(r, msg));
    TRY(target_upload_commit(file, msg));
    const struct status s = marker_check(r, msg);
    if (s.code == STATUS_CONFLICT) {
        (void)!status_is_ok(target_remove(r->contents.target, r->name, nullptr));
    }
    r->resumable = false;
    return s;
}

/* ---- Sweeps ---- */

static bool is_abandoned(const struct marker *m, struct object_actor actor)
{
    return run_time_ms(m->run) + OBJECT_RUN_MS <= actor.time_ms ||
           (m->origin == actor.origin && m->term <= actor.term);
}

static bool is_finished(const struct marker *m, const struct target_list *backups)
{
    for (size_t i = 0; i < backups->count; i++) {
        if (name_hash(backups->items[i].name) == m->backup) {
            return true;
        }
    }
    return false;
}

/* A run stores its backup before it removes its marker, so the markers are listed first. */
static struct status quiet_check(const struct contents *c, struct markers *markers, bool *quiet,
                                 struct errmsg *msg)
{
    struct target_list now;
    TRY(markers_list(c->target, markers, msg));
    TRY(target_list(c->target, &now, msg));
    *quiet = now.count == c->backups.count;
    for (size_t i = 0; *quiet && i < now.count; i++) {
        *quiet = strcmp(now.items[i].name, c->backups.items[i].name) == 0;
    }
    for (size_t i = 0; *quiet && i < markers->count; i++) {
        *quiet = is_finished(&markers->items[i], &now);
    }
    target_list_close(&now);
    return status_ok();
}

static struct status unnamed_remove(const struct contents *c, struct errmsg *msg)
{
    struct status result = status_ok();
    for (size_t i = 0; i < c->objects.count && !is_general(result); i++) {
        char path[TARGET_PATH_BYTES];
        struct errmsg why = {.text = ""};
        const struct status s =
            c->named[i] ? status_ok()
                        : target_remove(c->target,
                                        object_path(c->target, &c->objects.items[i], path), &why);
        result = status_is_ok(s) ? result : status_fail(msg, s.code, "%s", why.text);
    }
    return result;
}

/* A mark goes in the sweep after its object. */
static struct status marks_remove(const struct contents *c, struct errmsg *msg)
{
    for (size_t i = 0; i < c->marked.count; i++) {
        char path[TARGET_PATH_BYTES];
        const struct backup_object *o = &c->marked.items[i];
        if (object_index(&c->objects, o) == c->objects.count) {
            const struct status s = target_remove(c->target, damage_path(c->target, o, path), msg);
            TRY(is_general(s) ? s : status_ok());
        }
    }
    return status_ok();
}

static struct status sweep(struct contents *c, struct markers *markers, struct object_actor actor,
                           struct errmsg *msg)
{
    bool quiet = false;
    TRY(markers_list(c->target, markers, msg));
    for (size_t i = 0; i < markers->count; i++) {
        const struct marker *m = &markers->items[i];
        TRY(is_abandoned(m, actor) ? marker_remove(c->target, m, msg) : status_ok());
    }
    TRY(contents_list(c, msg));
    TRY(marks_remove(c, msg));
    while (c->named_count < c->objects.count && c->tables_read < c->backups.count) {
        TRY(contents_read_table(c, msg));
    }
    if (c->named_count == c->objects.count) {
        return status_ok();
    }
    TRY(quiet_check(c, markers, &quiet, msg));
    return quiet ? unnamed_remove(c, msg) : status_ok();
}

struct status object_store_sweep(struct target *t, struct object_actor actor, struct errmsg *msg)
{
    struct contents c = {.target = t};
    struct markers markers = {.count = 0};
    const struct status s = sweep(&c, &markers, actor, msg);
    mem_free(markers.items);
    contents_close(&c);
    return s;
}
