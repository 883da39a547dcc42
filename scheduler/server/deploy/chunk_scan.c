#include "scheduler/server/deploy/chunk_scan.h"

#include "scheduler/server/deploy/image_chunks.h"

#include <stdio.h>
#include <string.h>

enum { OWNER_NAME_BYTES = 176, DIGITS_SHOWN = 12 };

static struct status owner_add(struct chunk_scan *scan, const char *name, struct bytes code,
                               const struct image_spec *image)
{
    struct arena *a = &scan->arena;
    struct chunk_owner *o = arena_zalloc(a, 1, sizeof *o);
    const char *digests = arena_text(a, code.size > 0 ? (const char *)code.data : "", code.size);
    if (o == nullptr || digests == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    *o = (struct chunk_owner){.next = scan->owners,
                              .name = arena_text(a, name, strlen(name)),
                              .code = bytes_of(digests, code.size),
                              .image =
                                  image == nullptr ? nullptr : arena_zalloc(a, 1, sizeof *image)};
    if (o->name == nullptr || (image != nullptr && o->image == nullptr)) {
        return status_of(STATUS_NOMEM);
    }
    TRY(image == nullptr ? status_ok() : image_spec_copy(a, image, o->image));
    scan->owners = o;
    return status_ok();
}

static struct status revision_add(struct chunk_scan *scan, const struct catalog_revision *r)
{
    char name[OWNER_NAME_BYTES], id[DIGEST_STRING_BYTES];
    digest_format(&r->id, id);
    (void)snprintf(name, sizeof name, "function %s (revision %.*s)", r->spec.name, DIGITS_SHOWN,
                   id);
    TRY(owner_add(scan, name, r->spec.chunks, nullptr));
    scan->owners->revision = r->id;
    return status_ok();
}

static struct status image_add(struct chunk_scan *scan, const struct catalog_image *i)
{
    char name[OWNER_NAME_BYTES];
    const struct image_spec lists = {.bytes = i->spec.bytes,
                                     .lists = i->spec.lists,
                                     .content_lists = i->spec.content_lists,
                                     .content_chunks = i->spec.content_chunks};
    (void)snprintf(name, sizeof name, "image %.*s",
                   (int)strlen(i->ref) - 2 * DIGEST_BYTES + DIGITS_SHOWN, i->ref);
    TRY(owner_add(scan, name, bytes_of(nullptr, 0), &lists));
    scan->owners->revision = i->spec.digest;
    return status_ok();
}

static struct status owners_add(struct chunk_scan *scan, const struct catalog *c,
                                uint64_t after_index)
{
    for (const struct catalog_image *i = c->images.images; i != nullptr; i = i->hh.next) {
        TRY(after_index == 0 || i->index > after_index ? image_add(scan, i) : status_ok());
    }
    for (const struct catalog_function *f = c->functions; f != nullptr; f = f->hh.next) {
        for (const struct catalog_revision *r = f->revisions; r != nullptr; r = r->next) {
            TRY(after_index == 0 || r->index > after_index ? revision_add(scan, r) : status_ok());
        }
    }
    return status_ok();
}

struct status chunk_scan_open(struct chunk_scan *scan, const struct catalog *c,
                              uint64_t after_index)
{
    *scan = (struct chunk_scan){.arena = {.bytes_max = SIZE_MAX / 2}};
    const struct status s = owners_add(scan, c, after_index);
    if (!status_is_ok(s)) {
        chunk_scan_close(scan);
    }
    return s;
}

struct status chunk_scan_extend(struct chunk_scan *scan, const struct chunk_scan *other)
{
    for (const struct chunk_owner *o = other->owners; o != nullptr; o = o->next) {
        TRY(owner_add(scan, o->name, o->code, o->image));
        scan->owners->revision = o->revision;
    }
    return status_ok();
}

void chunk_scan_close(struct chunk_scan *scan)
{
    arena_close(&scan->arena);
    digests_close(&scan->missing);
    digests_close(&scan->damaged);
    digests_close(&scan->lists);
    digests_close(&scan->lost_revisions);
    scan->owners = nullptr;
}

/* ---- On the thread ---- */

static struct status owner_digests(struct chunk_scan *scan, const struct chunk_store *store,
                                   const struct chunk_owner *o, struct digests *out,
                                   struct errmsg *msg)
{
    for (size_t i = 0; i < o->code.size / DIGEST_BYTES; i++) {
        TRY(digests_add(out, (const struct digest *)(o->code.data + i * DIGEST_BYTES)));
    }
    if (o->image == nullptr) {
        return status_ok();
    }
    struct image_map map;
    struct digest list;
    TRY(image_list_digests(o->image, out));
    struct status s = image_map_read(store, image_spec_stored(o->image), &map, &list, msg);
    if (status_is_ok(s)) {
        s = image_map_digests(&map, out);
        image_map_close(&map);
    } else if (s.code == STATUS_CORRUPT || s.code == STATUS_NOT_FOUND || s.code == STATUS_IO) {
        /* The list may arrive before it is looked up, but the image's chunks were not seen. */
        TRY(s.code != STATUS_NOT_FOUND ? digests_add(&scan->damaged, &list) : status_ok());
        TRY(image_list_digests(o->image, &scan->lists));
        s = digests_add(&scan->missing, &list);
    }
    /* No fetch repairs lists that do not fit their image. */
    return s.code == STATUS_INVALID ? status_ok() : s;
}

static void lost_owner_add(struct chunk_scan *scan, const char *name)
{
    static const char more[] = " and more";
    char *text = scan->lost_owners;
    const size_t used = strlen(text), left = sizeof scan->lost_owners - used;
    if (strstr(text, more) != nullptr || strstr(text, name) != nullptr) {
        return;
    }
    if (strlen(", ") + strlen(name) + sizeof more <= left) {
        (void)snprintf(text + used, left, "%s%s", used == 0 ? "" : ", ", name);
    } else {
        (void)snprintf(text + used, left, "%s", more);
    }
}

static struct status owner_scan(struct chunk_scan *scan, const struct chunk_store *store,
                                const struct chunk_owner *o, const struct digests *lost,
                                struct errmsg *msg)
{
    struct digests named = {.count = 0};
    struct status s = owner_digests(scan, store, o, &named, msg);
    bool has_lost = false;
    for (size_t i = 0; i < named.count && status_is_ok(s); i++) {
        if (atomic_load(&scan->canceled)) {
            s = status_of(STATUS_CANCELED);
        } else if (!chunk_store_has(store, &named.items[i])) {
            has_lost = has_lost || digests_find(lost, &named.items[i]) != nullptr;
            s = digests_add(&scan->missing, &named.items[i]);
        }
    }
    digests_close(&named);
    TRY(s);
    if (has_lost) {
        lost_owner_add(scan, o->name);
    }
    return has_lost ? digests_add(&scan->lost_revisions, &o->revision) : s;
}

struct status chunk_scan_run(struct chunk_scan *scan, const struct chunk_store *store,
                             const struct digests *lost, struct errmsg *msg)
{
    size_t distinct = 0;
    for (const struct chunk_owner *o = scan->owners; o != nullptr; o = o->next) {
        TRY(owner_scan(scan, store, o, lost, msg));
        /* The versions of an image share most of their chunks. */
        if (scan->missing.count > 2 * distinct || o->next == nullptr) {
            digests_sort_unique(&scan->missing);
            distinct = scan->missing.count;
        }
    }
    digests_sort(&scan->lists);
    digests_sort(&scan->lost_revisions);
    for (size_t i = 0; i < scan->missing.count; i++) {
        scan->lost_count += digests_find(lost, &scan->missing.items[i]) != nullptr;
    }
    return status_ok();
}
