#include "cli/common/backup_file.h"

#include "cli/common/backup_feed.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/hash.h"
#include "common/seal/wrap.h"
#include "proto/codec.h"
#include "scheduler/core/core.h"
#include "scheduler/state/catalog.h"
#include "scheduler/state/image_forms.h"
#include "scheduler/state/settings.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <unistd.h>

enum { DIGITS_SHOWN = 12 }; /* of a digest */

struct backup_set {
    struct digest digest;
    struct buffer content; /* of a chunk list */
    UT_hash_handle hh;
};

static struct backup_set *set_find(const struct backup_set *set, const struct digest *d)
{
    struct backup_set *found;
    HASH_FIND(hh, set, d, sizeof *d, found);
    return found;
}

static bool set_has(const struct backup_set *set, const struct digest *d)
{
    return set_find(set, d) != nullptr;
}

static void set_add(struct backup_set **set, const struct digest *d)
{
    if (!set_has(*set, d)) {
        struct backup_set *item = mem_must(mem_zalloc(1, sizeof *item));
        item->digest = *d;
        HASH_ADD(hh, *set, digest, sizeof item->digest, item);
    }
}

static void set_close(struct backup_set **set)
{
    struct backup_set *item, *next;
    HASH_ITER(hh, *set, item, next) {
        HASH_DEL(*set, item);
        buffer_close(&item->content);
        mem_free(item);
    }
}

/* ---- Opening ---- */

static struct status block_open(void *data, struct bytes about, struct bytes sealed,
                                struct buffer *out, struct errmsg *msg)
{
    struct backup_file *f = data;
    struct status s = seal_key_id(sealed) == f->key_id
                          ? sealer_open(f->sealer, &f->key, about, sealed, out)
                          : status_of(STATUS_CORRUPT);
    return status_is_ok(s)
               ? s
               : status_fail(msg, s.code, "a block of the backup cannot be decrypted: %s",
                             status_text(s.code));
}

/* As common/seal/wrap.h has it; what is none of its forms is the path of a file. */
static struct status key_source(const char *from, char *out, size_t out_size, struct errmsg *msg)
{
    char path[PATH_MAX];
    bool plain = wrap_after(from, WRAP_FROM_FILE) == nullptr &&
                 wrap_after(from, WRAP_FROM_CREDENTIAL) == nullptr &&
                 wrap_after(from, WRAP_FROM_TOKEN) == nullptr;
    if (plain && realpath(from, path) == nullptr) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", from, strerror(errno));
    }
    int used = plain ? snprintf(out, out_size, "%s%s", WRAP_FROM_FILE, path)
                     : snprintf(out, out_size, "%s", from);
    return used > 0 && (size_t)used < out_size
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT, "--cluster-key is too long");
}

/* The data key of the backup, out of its header. */
static struct status unwrap(struct backup_file *f, const char *from, struct errmsg *msg)
{
    char text[WRAP_FROM_BYTES_MAX];
    TRY(key_source(from, text, sizeof text, msg));
    struct reader r = reader_of(f->header.wrapped);
    f->key_id = reader_u32(&r);
    if (r.failed) {
        return status_fail(msg, STATUS_CORRUPT, "the backup's data key cannot be read");
    }
    struct cluster_key *cluster = nullptr;
    TRY(cluster_key_open(text, nullptr, &cluster, msg));
    struct status s = status_ok();
    if (strcmp(cluster_key_fingerprint(cluster), f->header.wrapped_by) != 0) {
        s = status_fail(msg, STATUS_DENIED,
                        "the backup is encrypted with cluster key %s; the given key is %s",
                        f->header.wrapped_by, cluster_key_fingerprint(cluster));
    }
    if (status_is_ok(s)) {
        s = cluster_key_unwrap(cluster, f->key_id, r.rest, &f->key, msg);
    }
    cluster_key_free(cluster);
    if (status_is_ok(s)) {
        f->sealer = sealer_new();
        f->seal = (struct backup_seal){.data = f, .open = block_open};
        s = f->sealer == nullptr ? status_fail(msg, STATUS_NOMEM, "out of memory") : s;
    }
    return s;
}

/* Replaces f->fd by a copy in TMPDIR, positioned at its end. */
static struct status copy_take(struct backup_file *f, struct errmsg *msg)
{
    AUTO_CLOSE int copy = -1;
    off_t at = 0;
    ssize_t sent = 1;
    TRY(backup_temporary(&copy, msg));
    while (sent > 0) {
        sent = sendfile(copy, f->fd, &at, BACKUP_PIECE_BYTES);
    }
    return sent == 0 && dup3(copy, f->fd, O_CLOEXEC) >= 0 ? status_ok()
                                                          : file_error(msg, "copy", f->path);
}

/* The reader has reached the file's end when it asks for objects. */
static struct status object_get(void *data, const struct backup_objects *table, size_t i,
                                struct buffer *out, struct errmsg *msg)
{
    struct backup_file *f = data;
    if (f->feed == nullptr) {
        TRY(backup_feed_beside(&f->feed, f->path, f->header.cluster, msg));
        TRY(f->completing ? copy_take(f, msg) : status_ok());
    }
    TRY(backup_feed_object(f->feed, table, i, out, msg));
    return !f->completing || file_write(f->fd, bytes_of(out->data, out->size))
               ? status_ok()
               : file_error(msg, "write", "the backup");
}

static bool object_skips(void *data, const struct backup_object *o, const char *why)
{
    struct backup_file *f = data;
    if (!f->checked && !f->completing) {
        set_add(&f->damaged, &o->digest);
        if (f->damaged_count++ == 0) {
            (void)snprintf(f->damage.text, sizeof f->damage.text, "%s", why);
        }
    }
    return set_has(f->damaged, &o->digest);
}

static struct status reader_begin(struct backup_file *f, struct errmsg *msg)
{
    const struct backup_source source = {.data = &f->fd, .read = backup_source_fd};
    TRY(backup_reader_open(&f->reader, &source, msg));
    f->header = *backup_reader_header(f->reader);
    backup_reader_objects(f->reader, (struct backup_object_source){f, object_get, object_skips});
    if (f->sealer != nullptr) {
        backup_reader_seal(f->reader, &f->seal);
    }
    return status_ok();
}

/* Closes f after a failure. */
static struct status header_read(struct backup_file *f, const char *path, const char *cluster_key,
                                 struct errmsg *msg)
{
    (void)lseek(f->fd, 0, SEEK_SET); /* A pipe is at its start already. */
    struct status s = reader_begin(f, msg);
    f->sealed = status_is_ok(s) && f->header.wrapped.size > 0;
    if (status_is_ok(s) && f->sealed && cluster_key != nullptr) {
        s = unwrap(f, cluster_key, msg);
        backup_reader_seal(f->reader, f->sealer == nullptr ? nullptr : &f->seal);
    }
    f->opened = status_is_ok(s) && (!f->sealed || cluster_key != nullptr);
    if (!status_is_ok(s)) {
        backup_file_close(f);
        return status_prefix(msg, s, "%s", path);
    }
    return s;
}

struct status backup_file_open(struct backup_file *f, const char *path, const char *cluster_key,
                               struct errmsg *msg)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
    }
    *f = (struct backup_file){.fd = fd, .path = mem_must(mem_strdup(path))};
    return header_read(f, path, cluster_key, msg);
}

struct status backup_file_fetch(struct backup_file *f, struct backup_feed *feed, int fd,
                                const char *name, const char *cluster_key, struct errmsg *msg)
{
    *f = (struct backup_file){.fd = fd < 0 ? -1 : fcntl(fd, F_DUPFD_CLOEXEC, 0), .feed = feed};
    struct status s = status_ok();
    if (f->fd < 0) {
        s = fd < 0 ? backup_temporary(&f->fd, msg) : file_error(msg, "open", name);
    }
    s = status_is_ok(s) ? backup_feed_file(feed, f->fd, msg) : s;
    if (!status_is_ok(s)) {
        backup_file_close(f);
        return s;
    }
    return header_read(f, name, cluster_key, msg);
}

void backup_file_close(struct backup_file *f)
{
    if (f->fd >= 0) {
        (void)close(f->fd);
    }
    backup_reader_close(f->reader);
    backup_feed_free(f->feed);
    mem_free(f->path);
    buffer_close(&f->incomplete);
    sealer_free(f->sealer);
    seal_key_wipe(&f->key);
    buffer_close(&f->state);
    set_close(&f->held);
    set_close(&f->lists);
    set_close(&f->damaged);
    *f = (struct backup_file){.fd = -1};
}

struct status backup_file_rewind(struct backup_file *f, struct errmsg *msg)
{
    backup_reader_close(f->reader);
    f->reader = nullptr;
    if (lseek(f->fd, 0, SEEK_SET) != 0) {
        return status_fail(msg, status_from_errno(errno), "read the backup again: %s",
                           strerror(errno));
    }
    return reader_begin(f, msg);
}

/* Keeps a NUL behind the text. */
static struct status incomplete_add(struct buffer *text, struct bytes name)
{
    TRY(buffer_append(text, ", ", text->size > 0 ? strlen(", ") : 0));
    for (size_t i = 0; i < name.size; i++) {
        TRY(buffer_put_u8(text, name.data[i] >= ' ' && name.data[i] <= '~' ? name.data[i] : '?'));
    }
    TRY(buffer_put_u8(text, 0));
    text->size--;
    return status_ok();
}

/* Notes which chunks are the lists of images. The rehearsal reports a state that is damaged. */
static void lists_find(struct backup_file *f)
{
    struct arena a = {.bytes_max = SIZE_MAX / 2};
    struct reader in = reader_of(bytes_of(f->state.data, f->state.size));
    const struct bytes head = reader_blob(&in, f->state.size);
    struct state state;
    const bool read = !in.failed && status_is_ok(state_decode(head, &a, &state, nullptr));
    for (size_t i = 0; read && i < state.images_count; i++) {
        const struct bytes lists = image_spec_stored(state.images[i].spec).digests;
        for (size_t k = 0; k < lists.size / DIGEST_BYTES; k++) {
            set_add(&f->lists, (const struct digest *)lists.data + k);
        }
    }
    arena_close(&a);
}

/* The whole state precedes the first chunk or payload. */
static struct status data_note(struct backup_file *f, const struct backup_block *b,
                               struct errmsg *msg)
{
    if (f->held == nullptr) {
        lists_find(f);
    }
    set_add(&f->held, &b->digest);
    struct backup_set *list = set_find(f->lists, &b->digest);
    return list == nullptr || list->content.size > 0 ||
                   status_is_ok(buffer_append(&list->content, b->data.data, b->data.size))
               ? status_ok()
               : status_fail(msg, STATUS_NOMEM, "out of memory");
}

struct status backup_file_check(struct backup_file *f, const char *ca_pem, struct errmsg *msg)
{
    struct backup_block block = {.kind = BACKUP_STATE};
    while (block.kind != BACKUP_END) {
        TRY(backup_reader_next(f->reader, &block, msg));
        if (f->opened && block.kind == BACKUP_STATE &&
            !status_is_ok(buffer_append(&f->state, block.data.data, block.data.size))) {
            return status_fail(msg, STATUS_NOMEM, "out of memory");
        }
        if (f->opened && block.kind == BACKUP_INCOMPLETE &&
            !status_is_ok(incomplete_add(&f->incomplete, block.data))) {
            return status_fail(msg, STATUS_NOMEM, "out of memory");
        }
        if (f->opened && (block.kind == BACKUP_CHUNK || block.kind == BACKUP_PAYLOAD)) {
            TRY(data_note(f, &block, msg));
        }
    }
    f->checked = true;
    f->totals = backup_reader_totals(f->reader);
    f->digest = *backup_reader_digest(f->reader);
    return ca_pem == nullptr ? status_ok()
                             : backup_reader_verify(f->reader, ca_pem, f->signer, msg);
}

struct status backup_file_complete(struct backup_file *f, const char *ca_pem, struct errmsg *msg)
{
    f->completing = true;
    const struct status s = backup_file_check(f, ca_pem, msg);
    backup_feed_free(f->feed);
    f->feed = nullptr;
    return s;
}

const char *backup_file_incomplete(const struct backup_file *f)
{
    return f->incomplete.size > 0 ? (const char *)f->incomplete.data : "";
}

/* ---- Rehearsing ---- */

static void on_send(void *, uint64_t, const struct message *)
{
}

static struct status on_propose(void *, uint64_t, const struct command *)
{
    return status_of(STATUS_UNSUPPORTED);
}

static uint64_t on_random(void *)
{
    return 0;
}

static void count_payload(void *data, const struct digest *payload)
{
    struct backup_file *f = data;
    f->summary.payload_refs++;
    f->summary.missing_payloads += !set_has(f->held, payload);
}

static bool is_incomplete(const struct backup_file *f, const struct catalog_revision *r)
{
    char start[BACKUP_TEXT_BYTES_MAX];
    (void)snprintf(start, sizeof start, "function %s (", r->spec.name);
    return strstr(backup_file_incomplete(f), start) != nullptr;
}

static bool has_chunks(const struct backup_file *f, struct bytes digests)
{
    bool all = true;
    for (size_t i = 0; all && i < digests.size / DIGEST_BYTES; i++) {
        all = set_has(f->held, (const struct digest *)digests.data + i);
    }
    return all;
}

static struct status count_functions(struct backup_file *f, const struct catalog *c,
                                     struct errmsg *msg)
{
    for (const struct catalog_function *fn = c->functions; fn != nullptr; fn = fn->hh.next) {
        const struct catalog_revision *r;
        f->summary.functions++;
        DL_FOREACH(fn->revisions, r) {
            f->summary.revisions++;
            if (f->damaged == nullptr && !has_chunks(f, r->spec.chunks) && !is_incomplete(f, r)) {
                return status_fail(msg, STATUS_CORRUPT, "the backup lacks code of function %s",
                                   fn->name);
            }
        }
    }
    return status_ok();
}

static bool has_image(const struct backup_file *f, const struct image_spec *spec)
{
    const struct image_lists lists = image_spec_stored(spec);
    struct image_map map;
    if (!status_is_ok(image_map_open(&map, &lists))) {
        return false;
    }
    bool whole = true;
    for (uint32_t i = 0; whole && i < image_map_lists(&map); i++) {
        const struct backup_set *list =
            set_find(f->lists, (const struct digest *)lists.digests.data + i);
        whole = list != nullptr && status_is_ok(image_map_take_list(
                                       &map, i, bytes_of(list->content.data, list->content.size)));
    }
    for (uint32_t i = 0; whole && i < map.count; i++) {
        whole = set_has(f->held, &map.chunks[i].digest);
    }
    image_map_close(&map);
    return whole;
}

static struct status images_check(const struct backup_file *f, const struct catalog *c,
                                  struct errmsg *msg)
{
    for (const struct catalog_image *i = c->images.images; i != nullptr; i = i->hh.next) {
        char start[BACKUP_TEXT_BYTES_MAX];
        (void)snprintf(start, sizeof start, "image %.*s@", (int)strcspn(i->ref, "@"), i->ref);
        if (strstr(backup_file_incomplete(f), start) == nullptr && !has_image(f, &i->spec)) {
            return status_fail(msg, STATUS_CORRUPT, "the backup lacks data of image %s", i->ref);
        }
    }
    return status_ok();
}

/* lacking: the digests of the incomplete images. */
static bool has_revision(const struct backup_file *f, const struct catalog *c,
                         const struct function_spec *spec, const struct backup_set *lacking)
{
    struct catalog_image *images[SPEC_IMAGES_MAX];
    bool whole = has_chunks(f, spec->chunks);
    for (size_t i = images_of_spec(&c->images, spec, images); whole && i > 0; i--) {
        whole = !set_has(lacking, &images[i - 1]->spec.digest);
    }
    return whole;
}

/* Names all that lacks data, including the revisions whose image or layers do. */
static struct status incomplete_find(struct backup_file *f, const struct catalog *c,
                                     struct errmsg *msg)
{
    char name[BACKUP_TEXT_BYTES_MAX], id[DIGEST_STRING_BYTES];
    struct backup_set *lacking = nullptr;
    struct status s = status_ok();
    f->incomplete.size = 0;
    for (const struct catalog_image *i = c->images.images; i != nullptr; i = i->hh.next) {
        if (status_is_ok(s) && !(has_image(f, &i->spec) && has_chunks(f, i->spec.lists))) {
            set_add(&lacking, &i->spec.digest);
            (void)snprintf(name, sizeof name, "image %.*s",
                           (int)strlen(i->ref) - 2 * DIGEST_BYTES + DIGITS_SHOWN, i->ref);
            s = incomplete_add(&f->incomplete, bytes_of(name, strlen(name)));
        }
    }
    for (const struct catalog_function *fn = c->functions; fn != nullptr; fn = fn->hh.next) {
        for (const struct catalog_revision *r = fn->revisions; r != nullptr; r = r->next) {
            if (status_is_ok(s) && !has_revision(f, c, &r->spec, lacking)) {
                digest_format(&r->id, id);
                (void)snprintf(name, sizeof name, "function %s (revision %.*s)", fn->name,
                               DIGITS_SHOWN, id);
                s = incomplete_add(&f->incomplete, bytes_of(name, strlen(name)));
            }
        }
    }
    set_close(&lacking);
    return status_is_ok(s) ? s : status_fail(msg, s.code, "out of memory");
}

static struct status count_all(struct backup_file *f, const struct core *core, struct errmsg *msg)
{
    const struct catalog *c = core_catalog(core);
    struct backup_summary *s = &f->summary;
    *s = (struct backup_summary){.nodes = HASH_COUNT(c->nodes),
                                 .settings = HASH_COUNT(c->settings),
                                 .schedulers = HASH_COUNT(c->schedulers),
                                 .schedules = HASH_COUNT(c->jobs.schedules),
                                 .tokens = HASH_COUNT(c->tokens),
                                 .revoked = HASH_COUNT(c->revoked),
                                 .keys = c->keys.count,
                                 .secrets = HASH_COUNT(c->secrets.secrets),
                                 .jobs = HASH_COUNT(c->jobs.jobs),
                                 .cluster_version = catalog_cluster_version(c),
                                 .enforced = c->access.mode == ACCESS_ENFORCE,
                                 .held = catalog_setting_find(c, HOLD_SETTING, nullptr) != nullptr};
    for (const struct job *j = c->jobs.jobs; j != nullptr; j = j->hh.next) {
        s->queued += j->state == INVOCATION_QUEUED;
        s->done += j->state == INVOCATION_DONE;
        s->dead += j->state == INVOCATION_DEAD;
        s->canceled += j->state == INVOCATION_CANCELED;
    }
    core_payloads(core, count_payload, f);
    TRY(count_functions(f, c, msg));
    TRY(f->damaged != nullptr ? incomplete_find(f, c, msg) : images_check(f, c, msg));
    if (s->missing_payloads > f->totals.dropped) {
        return status_fail(msg, STATUS_CORRUPT, "the backup lacks %" PRIu64 " payloads",
                           s->missing_payloads - f->totals.dropped);
    }
    return status_ok();
}

struct status backup_file_rehearse(struct backup_file *f, struct errmsg *msg)
{
    const struct core_env env = {.send = on_send, .propose = on_propose, .random = on_random};
    const struct core_config config = {};
    struct core *core = core_new(&env, &config);
    if (core == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    const struct core_time now = {.mono_us = 1, .unix_ms = f->header.time_ms};
    struct status s = core_restore(core, now, bytes_of(f->state.data, f->state.size), msg);
    if (status_is_ok(s)) {
        s = count_all(f, core, msg);
    } else {
        s = status_prefix(msg, s, "the backup's state cannot be restored");
    }
    core_free(core);
    return s;
}
