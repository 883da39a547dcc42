#include "cli/image/image_loose.h"

#include "cli/image/image_cutting.h"
#include "cli/image/image_saved.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/formats/layer_image.h"
#include "common/function/package_list.h"
#include "common/mem.h"
#include "common/vuln/package_search.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* Where the content of a file lies in the layer. */
struct loose_file_place {
    uint64_t offset, bytes;
    const char *path;
    const struct package_entry *original; /* NULL: the tree has the content */
};

struct image_loose {
    int tree;
    struct arena arena;
    struct loose_file_place *places; /* in the order of their offsets */
    size_t count;
};

static const struct layer_entry *entry_at(const struct layer_listing *l, size_t index)
{
    return (const struct layer_entry *)(const void *)l->entries.data + index;
}

static size_t entries_count(const struct layer_listing *l)
{
    return l->entries.size / sizeof(struct layer_entry);
}

static void listing_close(struct layer_listing *l)
{
    buffer_close(&l->entries);
    buffer_close(&l->text);
}

/* Writes an entry's path into the end of the buffer, and returns it. NULL: it is too long. */
static const char *path_of(const struct layer_listing *l, size_t index, char buffer[PATH_MAX])
{
    if (index == 0) {
        return ".";
    }
    char *start = buffer + PATH_MAX;
    for (char after = '\0'; index > 0; index = entry_at(l, index)->parent, after = '/') {
        const char *name = (const char *)l->text.data + entry_at(l, index)->name;
        const size_t size = strlen(name);
        if ((size_t)(start - buffer) <= size) {
            return nullptr;
        }
        *--start = after;
        start -= size;
        memcpy(start, name, size);
    }
    return start;
}

static int by_path(const void *path, const void *entry)
{
    return strcmp(path, ((const struct package_entry *)entry)->path);
}

static const struct package_entry *original_find(const struct package_list *originals,
                                                 const char *path)
{
    if (originals == nullptr || originals->count == 0) {
        return nullptr;
    }
    const struct package_entry *e =
        bsearch(path, originals->entries, originals->count, sizeof *e, by_path);
    return e != nullptr && S_ISREG(e->mode) ? e : nullptr;
}

static struct status changed(const char *path, struct errmsg *msg)
{
    return package_fail(msg, STATUS_CONFLICT, path, "changed during the deploy; deploy again");
}

/* ---- Listing the tree ---- */

struct loose_files_walk {
    int tree;
    const struct package_list *originals;
    struct layer_listing listing;
    struct errmsg *msg;
};

static struct status text_add(struct loose_files_walk *w, const char *text, uint32_t *offset)
{
    if (w->listing.text.size + strlen(text) >= LAYER_TEXT_BYTES_MAX) {
        return status_fail(w->msg, STATUS_LIMIT, "the names of a layer's files exceed %d MiB",
                           LAYER_TEXT_BYTES_MAX >> 20);
    }
    *offset = (uint32_t)w->listing.text.size;
    return buffer_append(&w->listing.text, text, strlen(text) + 1);
}

/* Modes and times are those that a packed layer has. */
static struct status entry_add(struct loose_files_walk *w, uint32_t parent, const char *name)
{
    const size_t index = entries_count(&w->listing);
    if (index == LAYER_ENTRIES_MAX) {
        return status_fail(w->msg, STATUS_LIMIT, "a layer can have at most %d files",
                           LAYER_ENTRIES_MAX);
    }
    struct layer_entry e = {.seconds = IMAGE_FILES_DATE_S, .parent = parent};
    TRY(text_add(w, name, &e.name));
    TRY(buffer_append(&w->listing.entries, &e, sizeof e));
    char buffer[PATH_MAX], target[PATH_MAX] = "";
    const char *path = path_of(&w->listing, index, buffer);
    struct stat st;
    if (path == nullptr) {
        return package_fail_errno(w->msg, name, ENAMETOOLONG);
    }
    if (fstatat(w->tree, path, &st, AT_SYMLINK_NOFOLLOW) != 0) {
        return file_error(w->msg, "read", path);
    }
    if (S_ISDIR(st.st_mode)) {
        e.mode = S_IFDIR | 0755;
    } else if (S_ISREG(st.st_mode)) {
        const struct package_entry *original =
            st.st_size == 0 ? original_find(w->originals, path) : nullptr;
        e.mode = S_IFREG | ((st.st_mode & S_IXUSR) != 0 ? 0755 : 0644);
        e.bytes = original != nullptr ? original->size : (uint64_t)st.st_size;
    } else if (readlinkat(w->tree, path, target, sizeof target - 1) > 0) {
        e.mode = S_IFLNK | 0777;
        TRY(text_add(w, target, &e.target));
    } else {
        return package_fail(w->msg, STATUS_INVALID, path, "is not a file, a directory or a link");
    }
    memcpy(w->listing.entries.data + index * sizeof e, &e, sizeof e);
    return status_ok();
}

static int is_child(const struct dirent *d)
{
    return strcmp(d->d_name, ".") != 0 && strcmp(d->d_name, "..") != 0;
}

static int by_name(const struct dirent **a, const struct dirent **b)
{
    return strcmp((*a)->d_name, (*b)->d_name);
}

static struct status children_add(struct loose_files_walk *w, uint32_t directory)
{
    char buffer[PATH_MAX];
    const char *path = path_of(&w->listing, directory, buffer);
    struct dirent **names = nullptr;
    const int count = scandirat(w->tree, path, &names, is_child, by_name);
    if (count < 0) {
        return file_error(w->msg, "list", path);
    }
    struct status s = status_ok();
    for (int i = 0; i < count; i++) {
        if (status_is_ok(s)) {
            s = entry_add(w, directory, names[i]->d_name);
        }
        free(names[i]);
    }
    free(names);
    return s;
}

static struct status metadata_write(struct loose_files_walk *w, int fd)
{
    TRY(entry_add(w, 0, ""));
    for (uint32_t i = 0; i < entries_count(&w->listing); i++) {
        if (S_ISDIR(entry_at(&w->listing, i)->mode)) {
            TRY(children_add(w, i));
        }
    }
    return layer_image_write(fd, &w->listing, w->msg);
}

static struct status layer_make(const struct image_recipe *recipe, struct image_built *b,
                                struct errmsg *msg)
{
    AUTO_CLOSE int folder = open(recipe->folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (folder < 0 || renameat(AT_FDCWD, recipe->source, folder, IMAGE_LOOSE_TREE) != 0) {
        return file_error(msg, "move", recipe->source);
    }
    AUTO_CLOSE int tree = openat(folder, IMAGE_LOOSE_TREE, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    b->fd = openat(folder, IMAGE_SAVED_FILE, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (tree < 0 || b->fd < 0) {
        return file_error(msg, "make a layer in", recipe->folder);
    }
    struct loose_files_walk w = {
        .tree = tree, .originals = b->originals, .listing.uuid = "skep weights", .msg = msg};
    const struct status written = metadata_write(&w, b->fd);
    listing_close(&w.listing);
    TRY(written);
    TRY(image_loose_open(recipe->folder, b, msg));
    TRY(package_search_image(tree, &b->inventory));
    return image_cutting_run(b, msg);
}

struct status image_loose_build(const struct image_recipe *recipe, struct image_built *out,
                                struct errmsg *msg)
{
    struct image_built b = {
        .fd = -1, .named_by_lists = true, .originals = recipe->originals, .config.workdir = ""};
    const struct status s = layer_make(recipe, &b, msg);
    if (!status_is_ok(s)) {
        image_built_close(&b);
        return s;
    }
    *out = b;
    return status_ok();
}

/* ---- Opening ---- */

static struct status content_find(const struct image_built *b, struct loose_file_place *p,
                                  struct errmsg *msg)
{
    struct stat st;
    const bool exists = fstatat(b->loose->tree, p->path, &st, AT_SYMLINK_NOFOLLOW) == 0;
    if (exists && (uint64_t)st.st_size == p->bytes) {
        return status_ok();
    }
    if (exists && st.st_size == 0) {
        p->original = original_find(b->originals, p->path);
    }
    if (p->original == nullptr) {
        return package_fail(msg, STATUS_CORRUPT, p->path, "is damaged in the layer cache");
    }
    return p->original->size == p->bytes ? status_ok() : changed(p->path, msg);
}

static struct status places_find(const struct image_built *b, const struct layer_listing *listing,
                                 struct errmsg *msg)
{
    struct image_loose *l = b->loose;
    l->places = arena_zalloc(&l->arena, entries_count(listing), sizeof *l->places);
    if (l->places == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    uint64_t end = LAYER_STRIDE_BYTES;
    for (size_t i = 0; i < entries_count(listing); i++) {
        const uint64_t bytes = entry_at(listing, i)->bytes;
        if (bytes == 0) {
            continue;
        }
        char buffer[PATH_MAX];
        const char *path = path_of(listing, i, buffer);
        if (path == nullptr) {
            return status_fail(msg, STATUS_CORRUPT, "the layer has a path that is too long");
        }
        struct loose_file_place *p = &l->places[l->count++];
        *p = (struct loose_file_place){.offset = layer_image_place(&end, bytes),
                                       .bytes = bytes,
                                       .path = arena_text(&l->arena, path, strlen(path))};
        if (p->path == nullptr) {
            return status_fail(msg, STATUS_NOMEM, "out of memory");
        }
        TRY(content_find(b, p, msg));
    }
    return status_ok();
}

struct status image_loose_open(const char *folder, struct image_built *image, struct errmsg *msg)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/" IMAGE_LOOSE_TREE, folder);
    AUTO_CLOSE int tree = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (tree < 0) {
        return errno == ENOENT ? status_ok() : file_error(msg, "open", path);
    }
    image->loose = mem_alloc(sizeof *image->loose);
    if (image->loose == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    *image->loose = (struct image_loose){.tree = fd_steal(&tree), .arena.bytes_max = SIZE_MAX / 2};
    __attribute__((cleanup(listing_close))) struct layer_listing listing = {};
    TRY(layer_image_read(image->fd, &listing, &image->bytes, msg));
    return places_find(image, &listing, msg);
}

void image_loose_free(struct image_loose *l)
{
    if (l != nullptr) {
        (void)close(l->tree);
        arena_close(&l->arena);
        mem_free(l);
    }
}

/* ---- Reading ---- */

static bool is_unchanged(int fd, const struct package_entry *e)
{
    struct stat st;
    return fstat(fd, &st) == 0 && (uint64_t)st.st_size == e->size &&
           st.st_mtim.tv_sec == e->modified.tv_sec && st.st_mtim.tv_nsec == e->modified.tv_nsec;
}

/* Copies what the file and the chunk have in common. The time is compared after the read, since a
 * write changes the time first. */
static struct status overlap_read(const struct image_built *b, const struct loose_file_place *p,
                                  const struct image_chunk *c, uint8_t *chunk, struct errmsg *msg)
{
    const uint64_t file_end = p->offset + p->bytes, chunk_end = c->offset + c->size;
    const uint64_t from = p->offset > c->offset ? p->offset : c->offset;
    const size_t size = (size_t)((file_end < chunk_end ? file_end : chunk_end) - from);
    const int root = p->original != nullptr ? b->originals->root : b->loose->tree;
    AUTO_CLOSE int fd = openat(root, p->path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) {
        const bool removed = errno == ENOENT && p->original != nullptr;
        return removed ? changed(p->path, msg) : package_fail_errno(msg, p->path, errno);
    }
    const ssize_t got = file_read_at(fd, chunk + (from - c->offset), size, from - p->offset);
    if (got < 0) {
        return package_fail_errno(msg, p->path, errno);
    }
    if ((size_t)got != size || (p->original != nullptr && !is_unchanged(fd, p->original))) {
        return changed(p->path, msg);
    }
    return status_ok();
}

/* The first file that ends after the offset. */
static const struct loose_file_place *place_find(const struct image_loose *l, uint64_t offset)
{
    size_t low = 0, high = l->count;
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (l->places[middle].offset + l->places[middle].bytes <= offset) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return l->places + low;
}

struct status image_loose_read(const struct image_built *image, const struct image_chunk *c,
                               struct buffer *out, struct errmsg *msg)
{
    const struct loose_file_place *p = place_find(image->loose, c->offset);
    const struct loose_file_place *last = image->loose->places + image->loose->count;
    const uint64_t end = c->offset + c->size;
    const bool within_a_file = p < last && p->offset <= c->offset && end <= p->offset + p->bytes;
    if (within_a_file) { /* Reading the hole would fill the page cache with zeros. */
        out->size = 0;
        TRY(buffer_reserve(out, (size_t)c->size));
        out->size = (size_t)c->size;
    } else {
        TRY(file_range_read(image->fd, c->offset, (size_t)c->size, out, "the image", msg));
    }
    for (; p < last && p->offset < end; p++) {
        TRY(overlap_read(image, p, c, out->data, msg));
    }
    return status_ok();
}
