#include "cli/image/image_saved.h"

#include "cli/image/image_cutting.h"
#include "cli/image/image_loose.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/store/digest.h"
#include "common/vuln/package_inventory.h"
#include "proto/codec.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#define LISTS_FILE "content-lists"
#define NAMED_BY_LISTS_FILE "named-by-lists" /* empty */

enum { LISTS_BYTES_MAX = IMAGE_CONTENT_LISTS_MAX * IMAGE_CHUNK_BYTES };

static struct status file_save(const char *folder, const char *name, struct bytes data,
                               struct errmsg *msg)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/%s", folder, name);
    return file_write_path(AT_FDCWD, path, O_CREAT | O_EXCL, 0600, data)
               ? status_ok()
               : file_error(msg, "write", path);
}

static int file_open(const char *folder, const char *name)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/%s", folder, name);
    return open(path, O_RDONLY | O_CLOEXEC);
}

static bool file_load(const char *folder, const char *name, size_t max, struct buffer *out)
{
    AUTO_CLOSE int fd = file_open(folder, name);
    return fd >= 0 && file_read_all(fd, max, out);
}

/* ---- A file with the list chunks, and a checksum ---- */

static struct status checksum(const struct image_built *image, struct bytes lists,
                              struct digest *out)
{
    return digest_of((struct bytes[]){bytes_of(&image->digest, DIGEST_BYTES), lists}, 2, out);
}

static struct status lists_save(const char *folder, const struct image_built *image,
                                struct errmsg *msg)
{
    const struct image_map *m = &image->content;
    struct buffer all = {}, list = {};
    struct digest sum;
    struct status s = status_ok();
    for (uint32_t i = 0; i < image_map_lists(m) && status_is_ok(s); i++) {
        s = image_map_list(m, i, &list);
        s = status_is_ok(s) ? buffer_append(&all, list.data, list.size) : s;
    }
    s = status_is_ok(s) ? checksum(image, bytes_of(all.data, all.size), &sum) : s;
    s = status_is_ok(s) ? buffer_append(&all, &sum, sizeof sum) : s;
    if (status_is_ok(s)) {
        s = file_save(folder, LISTS_FILE, bytes_of(all.data, all.size), msg);
    }
    buffer_close(&all);
    buffer_close(&list);
    return s;
}

static struct status lists_take(struct image_built *image, struct bytes lists)
{
    static const struct digest unused[IMAGE_CONTENT_LISTS_MAX];
    struct image_map *m = &image->content;
    const size_t entry = IMAGE_CONTENT_ENTRY_BYTES;
    const size_t full = IMAGE_CHUNK_BYTES / entry * entry, count = (lists.size + full - 1) / full;
    const struct image_lists form = {.bytes = image->bytes,
                                     .content_chunks = (uint32_t)(lists.size / entry),
                                     .digests = bytes_of(unused, count * DIGEST_BYTES)};
    TRY(image_map_open(m, &form));
    for (uint32_t i = 0; i < count; i++) {
        const size_t size = i + 1 < count ? full : lists.size - i * full;
        TRY(image_map_take_list(m, i, bytes_of(lists.data + i * full, size)));
    }
    return image_map_finish(m);
}

static bool lists_load(const char *folder, struct image_built *image)
{
    struct buffer all = {};
    struct digest sum;
    bool good = file_load(folder, LISTS_FILE, LISTS_BYTES_MAX, &all) && all.size > sizeof sum;
    const struct bytes lists = bytes_of(all.data, good ? all.size - sizeof sum : 0);
    good = good && status_is_ok(checksum(image, lists, &sum)) &&
           memcmp(&sum, lists.data + lists.size, sizeof sum) == 0 &&
           status_is_ok(lists_take(image, lists));
    buffer_close(&all);
    return good;
}

/* ---- A file with config.run, inside an upload's message ---- */

static struct status run_save(const char *folder, struct image_run run, struct errmsg *msg)
{
    struct image_spec spec = {.run = &run, .run_count = 1};
    struct buffer data = {};
    struct status s = message_encode(
        &(struct message){.type = MESSAGE_IMAGE_PUT, .image_put = {.spec = &spec}}, &data);
    s = status_is_ok(s) ? file_save(folder, "run", bytes_of(data.data, data.size), msg) : s;
    buffer_close(&data);
    return s;
}

/* A layer lacks the file, and so does an image of an earlier release. */
static struct status run_load(const char *folder, struct image_built *image, struct errmsg *msg)
{
    AUTO_CLOSE int fd = file_open(folder, "run");
    if (fd < 0) {
        return errno == ENOENT ? status_ok() : file_error(msg, "read the image in", folder);
    }
    struct buffer data = {};
    struct message m;
    const bool good =
        file_read_all(fd, OCI_JSON_BYTES_MAX, &data) &&
        status_is_ok(message_decode(bytes_of(data.data, data.size), &image->arena, &m, msg)) &&
        m.type == MESSAGE_IMAGE_PUT && m.image_put.spec->run_count == 1;
    buffer_close(&data);
    if (!good) {
        return status_fail(msg, STATUS_CORRUPT, "the image in %s is damaged", folder);
    }
    image->config.run = m.image_put.spec->run[0];
    image->has_run = true;
    return status_ok();
}

/* ---- The directory ---- */

struct status image_saved_write(const char *folder, const struct image_built *image,
                                struct errmsg *msg)
{
    TRY(lists_save(folder, image, msg));
    if (image->named_by_lists) {
        TRY(file_save(folder, NAMED_BY_LISTS_FILE, bytes_of("", 0), msg));
    }
    TRY(file_save(folder, "inventory", bytes_of(image->inventory.data, image->inventory.size),
                  msg));
    TRY(image->has_run ? run_save(folder, image->config.run, msg) : status_ok());
    return file_save(folder, "config", image->config.json, msg);
}

struct status image_saved_config(const char *folder, struct arena *a, struct oci_config *out,
                                 struct errmsg *msg)
{
    struct buffer text = {};
    struct status s = file_load(folder, "config", OCI_JSON_BYTES_MAX, &text)
                          ? status_ok()
                          : file_error(msg, "read", "config");
    if (status_is_ok(s) && text.size > 0) {
        s = oci_config_decode(bytes_of(text.data, text.size), architecture_own(), a, out, msg);
    }
    buffer_close(&text);
    return status_prefix(msg, s, "%s", folder);
}

struct status image_saved_open(const char *folder, struct image_built *image, struct errmsg *msg)
{
    const struct digest expected = image->digest;
    struct stat st;
    image->config.workdir = "";
    image->fd = file_open(folder, IMAGE_SAVED_FILE);
    if (image->fd < 0 || fstat(image->fd, &st) != 0) {
        return file_error(msg, "read the image in", folder);
    }
    image->bytes = (uint64_t)st.st_size;
    AUTO_CLOSE int mark = file_open(folder, NAMED_BY_LISTS_FILE);
    image->named_by_lists = mark >= 0;
    TRY(image_loose_open(folder, image, msg));
    /* Without the file, the image is listed as having no inventory. */
    (void)file_load(folder, "inventory", PACKAGE_INVENTORY_BYTES_MAX, &image->inventory);
    TRY(image_saved_config(folder, &image->arena, &image->config, msg));
    TRY(run_load(folder, image, msg));
    if (lists_load(folder, image)) {
        return status_ok();
    }
    image_map_close(&image->content);
    TRY(image_cutting_run(image, msg));
    return digest_compare(&image->digest, &expected) == 0
               ? status_ok()
               : status_fail(msg, STATUS_CORRUPT, "the image in %s is damaged", folder);
}
