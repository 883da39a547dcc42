#include "cli/vuln/scan_archive.h"

#include "cli/common/child.h"
#include "common/cleanup.h"
#include "common/formats/archive_lib.h"
#include "common/store/digest.h"
#include "common/vuln/package_inventory.h"

#include <stdarg.h>
#include <string.h>
#include <sys/mman.h>

enum { FILE_BYTES = 8 * PACKAGE_WORD_BYTES };

/* A tar file that is being written. After the first failure, nothing more is. */
struct tar {
    struct archive *archive;
    bool failed;
};

static struct tar tar_open(int fd)
{
    struct archive *a = archive_write_new();
    return (struct tar){a, a == nullptr ||
                               archive_write_set_format_pax_restricted(a) != ARCHIVE_OK ||
                               archive_write_open_fd(a, fd) != ARCHIVE_OK};
}

static void tar_add(struct tar *t, const char *path, struct bytes content)
{
    struct archive_entry *e = t->failed ? nullptr : archive_entry_new();
    if (e == nullptr) {
        t->failed = true;
        return;
    }
    archive_entry_set_pathname(e, path);
    archive_entry_set_filetype(e, AE_IFREG);
    archive_entry_set_perm(e, 0644);
    archive_entry_set_size(e, (la_int64_t)content.size);
    t->failed = archive_write_header(t->archive, e) != ARCHIVE_OK ||
                archive_write_data(t->archive, content.data, content.size) != (ssize_t)content.size;
    archive_entry_free(e);
}

__attribute__((format(printf, 3, 4))) static void tar_print(struct tar *t, const char *path,
                                                            const char *format, ...)
{
    char text[FILE_BYTES];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    tar_add(t, path, bytes_of(text, strlen(text)));
}

static struct status tar_close(struct tar *t, struct errmsg *msg)
{
    const bool written = !t->failed && archive_write_close(t->archive) == ARCHIVE_OK;
    const char *why = written || t->archive == nullptr ? nullptr : archive_error_string(t->archive);
    const struct status s = written ? status_ok()
                                    : status_fail(msg, STATUS_IO, "cannot write the archive: %s",
                                                  why != nullptr ? why : "out of memory");
    (void)archive_write_free(t->archive);
    return s;
}

/* ---- The layer ---- */

struct layer {
    struct tar tar;
    const struct architecture *architecture;
    struct buffer dpkg, apk, npm; /* files that list many packages */
    unsigned number;              /* paths have numbers, since a name may hold "../" */
    bool has_release;
};

static void release_add(struct layer *l, const struct package_line *os)
{
    l->has_release = true;
    tar_print(&l->tar, "etc/os-release",
              "ID=%s\nVERSION_ID=\"%s\"\nVERSION_CODENAME=%s\nPRETTY_NAME=\"%s %s\"\n", os->name,
              os->version, os->source, os->name, os->version);
    if (strcmp(os->name, "debian") == 0) {
        tar_print(&l->tar, "etc/debian_version", "%s\n", os->version);
    } else if (strcmp(os->name, "alpine") == 0) {
        tar_print(&l->tar, "etc/alpine-release", "%s\n", os->version);
    } else if (strcmp(os->name, "ubuntu") == 0) {
        tar_print(&l->tar, "etc/lsb-release", "DISTRIB_ID=Ubuntu\nDISTRIB_RELEASE=%s\n",
                  os->version);
    }
}

static struct status package_add(struct layer *l, const struct package_line *p)
{
    const char *source = p->source[0] != '\0' ? p->source : p->name;
    char path[64];
    l->number++;
    if (p->kind == PACKAGE_OS && !l->has_release) {
        release_add(l, p);
    } else if (p->kind == PACKAGE_DEB) {
        return buffer_printf(&l->dpkg,
                             "Package: %s\nStatus: install ok installed\nArchitecture: %s\n"
                             "Source: %s (%s)\nVersion: %s\n\n",
                             p->name, l->architecture->debian, source,
                             p->source_version[0] != '\0' ? p->source_version : p->version,
                             p->version);
    } else if (p->kind == PACKAGE_APK) {
        return buffer_printf(&l->apk, "P:%s\nV:%s\nA:%s\no:%s\n\n", p->name, p->version,
                             l->architecture->machine, source);
    } else if (p->kind == PACKAGE_PYPI) {
        (void)snprintf(path, sizeof path, "app/site-packages/p%u.dist-info/METADATA", l->number);
        tar_print(&l->tar, path, "Metadata-Version: 2.1\nName: %s\nVersion: %s\n", p->name,
                  p->version);
    } else if (p->kind == PACKAGE_CONDA || p->kind == PACKAGE_NPM) {
        (void)snprintf(path, sizeof path,
                       p->kind == PACKAGE_NPM ? "app/node_modules/p%u/package.json"
                                              : "opt/conda/conda-meta/p%u.json",
                       l->number);
        tar_print(&l->tar, path, "{\"name\":\"%s\",\"version\":\"%s\"}\n", p->name, p->version);
    }
    /* osv-scanner reads npm's own list instead of each package.json. */
    return p->kind != PACKAGE_NPM
               ? status_ok()
               : buffer_printf(&l->npm,
                               "%s\"node_modules/p%u\":{\"name\":\"%s\",\"version\":\"%s\"}",
                               l->npm.size == 0 ? "{\"lockfileVersion\":3,\"packages\":{" : ",",
                               l->number, p->name, p->version);
}

static void list_add(struct layer *l, const char *path, struct buffer *list)
{
    if (list->size > 0) {
        tar_add(&l->tar, path, bytes_of(list->data, list->size));
    }
    buffer_close(list);
}

static struct status layer_write(struct bytes inventory, const struct architecture *architecture,
                                 int fd, struct errmsg *msg)
{
    struct layer l = {.tar = tar_open(fd), .architecture = architecture};
    struct package_line p;
    struct status s = status_ok();
    while (status_is_ok(s) && package_inventory_next(&inventory, &p)) {
        s = package_add(&l, &p);
    }
    s = status_is_ok(s) && l.npm.size > 0 ? buffer_printf(&l.npm, "}}\n") : s;
    l.tar.failed = l.tar.failed || !status_is_ok(s);
    list_add(&l, "var/lib/dpkg/status", &l.dpkg);
    list_add(&l, "lib/apk/db/installed", &l.apk);
    list_add(&l, "app/node_modules/.package-lock.json", &l.npm);
    return tar_close(&l.tar, msg);
}

/* ---- The image ---- */

static struct status image_write(struct bytes layer, const struct architecture *architecture,
                                 int fd, struct errmsg *msg)
{
    struct digest digest;
    char hex[DIGEST_STRING_BYTES];
    TRY(digest_of(&layer, 1, &digest));
    digest_format(&digest, hex);
    struct tar t = tar_open(fd);
    tar_add(&t, "layer.tar", layer);
    tar_print(&t, "config.json",
              "{\"architecture\":\"%s\",\"os\":\"linux\",\"config\":{},"
              "\"history\":[{\"created_by\":\"skep vuln scan\"}],"
              "\"rootfs\":{\"type\":\"layers\",\"diff_ids\":[\"sha256:%s\"]}}\n",
              architecture->debian, hex);
    tar_print(&t, "manifest.json",
              "[{\"Config\":\"config.json\",\"RepoTags\":[\"inventory:%.12s\"],"
              "\"Layers\":[\"layer.tar\"]}]\n",
              hex);
    return tar_close(&t, msg);
}

struct status scan_archive_write(struct bytes inventory, const struct architecture *architecture,
                                 int fd, struct errmsg *msg)
{
    AUTO_CLOSE int layer = -1;
    TRY(archive_load(msg));
    TRY(child_input(bytes_of(nullptr, 0), &layer, msg));
    TRY(layer_write(inventory, architecture, layer, msg));
    const size_t size = (size_t)lseek(layer, 0, SEEK_END);
    void *bytes = mmap(nullptr, size, PROT_READ, MAP_PRIVATE, layer, 0);
    if (bytes == MAP_FAILED) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    const struct status s = image_write(bytes_of(bytes, size), architecture, fd, msg);
    (void)munmap(bytes, size);
    return s;
}
