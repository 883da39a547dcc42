#include "cli/image/image.h"

#include "cli/image/beneath.h"
#include "cli/image/bytecode.h"
#include "cli/image/elf_file.h"
#include "cli/image/image_cutting.h"
#include "cli/image/image_loose.h"
#include "cli/image/image_saved.h"
#include "cli/image/layout.h"
#include "cli/image/meter.h"
#include "cli/image/run_derive.h"
#include "cli/image/tree_drain.h"
#include "cli/image/unpack.h"
#include "cli/image/work_folder.h"
#include "common/child_spawn.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/formats/archive_lib.h"
#include "common/host_programs.h"
#include "common/mem.h"
#include "common/rootfs/root_path.h"
#include "common/store/chunks.h"
#include "common/units.h"
#include "common/vuln/package_search.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <locale.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static const char erofs_uuid[] = "5ce9a7e1-0f5e-4b1d-9c61-736b65700001";
static const char files_date[] = "-T315619200"; /* IMAGE_FILES_DATE_S */
enum { PATH_BYTES = 4096 };

struct image_build {
    struct image_built out;
    const char *source;
    enum image_use use;
    const struct architecture *architecture;
    bool plain_modes, removes_layers;
    char root[PATH_BYTES + 8], layout[PATH_BYTES + 8 + NAME_MAX], file[PATH_BYTES + 8];
    char outer[PATH_BYTES + 8]; /* an unpacked archive: `layout`, or the folder above it */
    int layout_fd;              /* the layout's folder */
    struct image_unpack unpack;
    struct owners owners;
};

static void unpack_init(struct image_build *b, struct image_unpack *u, int root)
{
    image_unpack_init(u, root);
    u->owners = b->use == IMAGE_IMPORTED ? &b->owners : nullptr;
}

/* ---- A layout ---- */

static struct status layer_take(struct image_build *b, const struct layout_layer *layer,
                                struct errmsg *msg)
{
    int opened = -1;
    TRY(layout_layer_open(b->layout_fd, layer, &opened, msg));
    AUTO_CLOSE int fd = opened;
    /* An archive that is not packed has been checked already. */
    bool same = layer->is != nullptr && digest_compare(&layer->is->digest, &layer->content) == 0;
    return image_unpack_layer(&b->unpack, fd, same ? nullptr : &layer->content, msg);
}

static struct status form_take(struct image_build *b, enum layout_form form, struct errmsg *msg)
{
    struct layout_image image;
    TRY(layout_find(b->layout_fd, form, b->architecture, &b->out.arena, &image, msg));
    for (size_t i = 0; i < image.layers_count; i++) {
        char quoted[QUOTE_STRING_BYTES];
        const char *path = image.layers[i].path;
        text_quote(path, strlen(path), quoted);
        TRY(status_prefix(msg, layer_take(b, &image.layers[i], msg), "layer %zu (%s)", i, quoted));
        if (b->removes_layers) {
            layout_layer_remove(b->layout_fd, &image, i);
        }
    }
    b->out.config = image.config;
    return status_ok();
}

/* Of two descriptions one may be wrong: some versions of docker write an index.json without images,
 * or with the layers in another order. */
static struct status layout_take(struct image_build *b, enum layout_form form,
                                 enum layout_form second, struct errmsg *msg)
{
    struct status s = form_take(b, form, msg);
    if (second == LAYOUT_NONE || status_is_ok(s) || s.code == STATUS_LIMIT || s.code == STATUS_IO ||
        s.code == STATUS_NOMEM) {
        return s;
    }
    int root = b->unpack.root;
    image_unpack_close(&b->unpack);
    unpack_init(b, &b->unpack, root);
    if (beneath_prune(root, "", nullptr, nullptr) != 0) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", b->root, strerror(errno));
    }
    struct errmsg why;
    struct status again = form_take(b, second, s.code == STATUS_NOT_FOUND ? msg : &why);
    return status_is_ok(again) || s.code == STATUS_NOT_FOUND ? again : s;
}

/* ---- An archive ---- */

static bool layout_has(const struct image_build *b, const char *name)
{
    return faccessat(b->layout_fd, name, F_OK, AT_SYMLINK_NOFOLLOW) == 0;
}

static bool is_root(const struct image_build *b)
{
    return layout_has(b, "usr") || layout_has(b, "bin") || layout_has(b, "etc");
}

static int is_name(const struct dirent *d)
{
    return strcmp(d->d_name, ".") != 0 && strcmp(d->d_name, "..") != 0;
}

/* An archive of a folder may have the folder itself at its top, and nothing beside it. */
static void top_enter(struct image_build *b)
{
    struct dirent **names = nullptr;
    int count = scandir(b->layout, &names, is_name, nullptr);
    if (count == 1) {
        const char *only = names[0]->d_name;
        int fd = openat(b->layout_fd, only, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
        if (fd >= 0) {
            (void)close(b->layout_fd);
            b->layout_fd = fd;
            size_t size = strlen(b->layout);
            (void)snprintf(b->layout + size, sizeof b->layout - size, "/%s", only);
        }
    }
    for (int i = 0; i < count; i++) {
        free(names[i]);
    }
    free(names);
}

/* What an archive holds, unpacked into the temporary folder. */
static struct status unpacked_take(struct image_build *b, const struct image_unpack *outer,
                                   struct errmsg *msg)
{
    enum layout_form second, form = layout_form(b->layout_fd, &second);
    if (form == LAYOUT_NONE && !is_root(b)) {
        top_enter(b);
        form = layout_form(b->layout_fd, &second);
    }
    if (form != LAYOUT_NONE) {
        return layout_take(b, form, second, msg);
    }
    if (is_root(b)) {
        b->unpack.entries = outer->entries;
        b->unpack.skipped = outer->skipped;
        return rename(b->layout, b->root) == 0 && fchmod(b->layout_fd, 0755) == 0 &&
                       dup3(b->layout_fd, b->unpack.root, O_CLOEXEC) >= 0
                   ? status_ok()
                   : file_error(msg, "replace", b->root);
    }
    return status_fail(msg, STATUS_INVALID,
                       "holds neither index.json (an OCI image) nor manifest.json (docker save), "
                       "nor a root file system with usr, bin or etc");
}

static struct status archive_take(struct image_build *b, int fd, struct errmsg *msg)
{
    struct image_unpack outer;
    if (mkdir(b->layout, 0700) != 0) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", b->layout, strerror(errno));
    }
    b->layout_fd = open(b->layout, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (b->layout_fd < 0) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", b->layout, strerror(errno));
    }
    unpack_init(b, &outer, b->layout_fd);
    struct status s = image_unpack_outer(&outer, fd, msg);
    image_unpack_close(&outer);
    return status_is_ok(s) ? unpacked_take(b, &outer, msg) : s;
}

/* ---- The source ---- */

/* Opened without O_NONBLOCK, which would end it before its writer has begun; and only once, since
 * the first open lets a writer go on, who may be gone before a second. */
static struct status pipe_take(struct image_build *b, struct errmsg *msg)
{
    AUTO_CLOSE int fd = open(b->source, O_RDONLY | O_CLOEXEC);
    return fd < 0 ? status_fail(msg, status_from_errno(errno), "%s", strerror(errno))
                  : archive_take(b, fd, msg);
}

static struct status source_take(struct image_build *b, struct errmsg *msg)
{
    struct stat st;
    if (stat(b->source, &st) == 0 && S_ISFIFO(st.st_mode)) {
        return pipe_take(b, msg);
    }
    AUTO_CLOSE int fd = open(b->source, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &st) != 0) {
        return status_fail(msg, status_from_errno(errno), "%s", strerror(errno));
    }
    if (S_ISREG(st.st_mode)) {
        return archive_take(b, fd, msg);
    }
    if (!S_ISDIR(st.st_mode)) {
        return status_fail(msg, STATUS_INVALID, "is neither a file nor a directory");
    }
    b->layout_fd = fd_steal(&fd);
    enum layout_form second, form = layout_form(b->layout_fd, &second);
    if (form != LAYOUT_NONE && b->use != IMAGE_OF_LAYER) {
        return layout_take(b, form, second, msg);
    }
    b->unpack.links = b->use == IMAGE_OF_LAYER;
    b->unpack.plain_modes = b->plain_modes;
    return image_unpack_folder(&b->unpack, b->source, msg);
}

/* ---- The file ---- */

static struct status process_run(const char *const *args, struct errmsg *msg)
{
    static char *const env[] = {"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C", nullptr};
    const struct child_options options = {
        .fds = {-1, -1}, .count = 2, .keep_mask = true, .reset = CHILD_RESET_NONE, .env = env};
    pid_t pid;
    const struct status s = child_spawn(args[0], args, &options, &pid, nullptr);
    if (!status_is_ok(s)) {
        return status_fail(msg, s.code == STATUS_NOT_FOUND ? STATUS_UNSUPPORTED : s.code,
                           "%s: %s; Debian has it in erofs-utils", args[0], strerror(errno));
    }
    work_folder_tool_add(pid);
    const int outcome = work_folder_tool_wait(pid);
    if (outcome < 0) {
        return status_fail(msg, STATUS_IO, "%s: %s", args[0], strerror(errno));
    }
    return outcome == 0
               ? status_ok()
               : status_fail(msg, STATUS_FAILED, "%s failed; see its output above", args[0]);
}

static struct status file_take(struct image_built *b, const char *path, struct errmsg *msg)
{
    struct stat st;
    b->fd = open(path, O_RDONLY | O_CLOEXEC);
    if (b->fd < 0 || fstat(b->fd, &st) != 0) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
    }
    b->bytes = (uint64_t)st.st_size;
    return image_cutting_run(b, msg);
}

static struct status pack(struct image_build *b, struct errmsg *msg)
{
    char own[PATH_MAX];
    const char *args[13] = {host_mkfs_erofs(own), "--quiet",   "-x-1", files_date, "-U",
                            erofs_uuid,           "--all-root"};
    size_t count = 7;
    const char *block_option = host_mkfs_erofs_block_option(args[0]);
    if (block_option != nullptr) {
        args[count++] = block_option;
    }
    if (b->use != IMAGE_OF_LAYER) {
        args[count++] = "-Enoinline_data";
        args[count++] = "-Enosbcrc";
    }
    args[count++] = b->file;
    args[count] = b->root;
    struct tree_drain *drain = tree_drain_start(b->root, b->unpack.owners);
    const struct status packed = process_run(args, msg);
    TRY(tree_drain_finish(drain, status_is_ok(packed) ? b->file : nullptr, msg));
    TRY(packed);
    if (b->use != IMAGE_OF_LAYER) {
        AUTO_CLOSE int fd = open(b->file, O_RDWR | O_CLOEXEC);
        TRY(fd < 0 ? file_error(msg, "open", b->file)
                   : owners_write(&b->owners, b->unpack.root, fd, msg));
        b->out.narrowed = b->owners.narrowed;
    }
    return file_take(&b->out, b->file, msg);
}

/* A root file system has no configuration that names its architecture, so its shell tells. */
static struct status shell_check(const struct image_build *b, int root, struct errmsg *msg)
{
    char shell[ROOT_PATH_BYTES_MAX + 1];
    const bool has_config = b->out.config.json.size > 0;
    if (b->use != IMAGE_IMPORTED || has_config || !beneath_resolve(root, "/bin/sh", true, shell)) {
        return status_ok();
    }
    const struct architecture *found = elf_file_architecture(root, shell);
    if (found == nullptr || found == b->architecture) {
        return status_ok();
    }
    return status_fail(
        msg, STATUS_UNSUPPORTED,
        "%s: /bin/sh is for %s, but the cluster is %s; import a root file system for %s", b->source,
        found->name, b->architecture->name, b->architecture->name);
}

static struct status build_run(struct image_build *b, struct errmsg *msg)
{
    if (mkdir(b->root, 0700) != 0) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", b->root, strerror(errno));
    }
    AUTO_CLOSE int root = open(b->root, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (root < 0 || fchmod(root, 0755) != 0) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", b->root, strerror(errno));
    }
    unpack_init(b, &b->unpack, root);
    struct status s = status_prefix(msg, source_take(b, msg), "%s", b->source);
    image_unpack_close(&b->unpack);
    b->out.entries = b->unpack.entries;
    b->out.skipped = b->unpack.skipped;
    TRY(s);
    TRY(shell_check(b, root, msg));
    (void)beneath_remove(AT_FDCWD, b->outer);
    b->out.has_run = b->use == IMAGE_IMPORTED;
    TRY(b->out.has_run ? run_derive(&b->unpack, &b->out.config, &b->out.arena, msg) : status_ok());
    TRY(bytecode_redate(root, IMAGE_FILES_DATE_S, msg));
    TRY(package_search_image(root, &b->out.inventory));
    return pack(b, msg);
}

struct status image_build_in(const struct image_recipe *recipe, struct image_built *out,
                             struct errmsg *msg)
{
    TRY(archive_load(msg));
    struct image_build *b = mem_zalloc(1, sizeof *b);
    if (b == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    *b = (struct image_build){.source = recipe->source,
                              .use = recipe->use,
                              .architecture = recipe->architecture,
                              .plain_modes = recipe->plain_modes,
                              .removes_layers = recipe->removes_layers,
                              .layout_fd = -1};
    (void)snprintf(b->root, sizeof b->root, "%s/root", recipe->folder);
    (void)snprintf(b->outer, sizeof b->outer, "%s/layout", recipe->folder);
    (void)snprintf(b->file, sizeof b->file, "%s/" IMAGE_SAVED_FILE, recipe->folder);
    memcpy(b->layout, b->outer, sizeof b->outer);
    b->out.named_by_lists = recipe->named_by_lists;
    b->out.fd = -1;
    b->out.config.workdir = "";
    /* libarchive reads names by the thread's locale; they are bytes to us, mostly UTF-8. */
    locale_t utf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0);
    locale_t before = utf8 != (locale_t)0 ? uselocale(utf8) : (locale_t)0;
    const struct status s = build_run(b, msg);
    owners_close(&b->owners);
    (void)beneath_remove(AT_FDCWD, b->root);
    if (utf8 != (locale_t)0) {
        (void)uselocale(before);
        freelocale(utf8);
    }
    if (b->layout_fd >= 0) {
        (void)close(b->layout_fd);
    }
    if (status_is_ok(s)) {
        *out = b->out;
    } else {
        image_built_close(&b->out);
    }
    mem_free(b);
    return s;
}

struct status image_build(const char *source, enum image_use use,
                          const struct architecture *architecture, struct image_built *out,
                          struct errmsg *msg)
{
    char folder[PATH_BYTES - 8];
    const char *tmp = getenv("TMPDIR");
    const int used = snprintf(folder, sizeof folder, "%s/skep-image.XXXXXX",
                              tmp == nullptr || tmp[0] == '\0' ? "/tmp" : tmp);
    if (used < 0 || (size_t)used >= sizeof folder) {
        return status_fail(msg, STATUS_LIMIT, "TMPDIR is too long");
    }
    if (!work_folder_make(folder)) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", folder, strerror(errno));
    }
    const struct image_recipe recipe = {
        .source = source, .use = use, .architecture = architecture, .folder = folder};
    meter_begin("image", "packing", 0);
    struct status s = image_build_in(&recipe, out, msg);
    meter_end();
    if (!work_folder_remove() && status_is_ok(s)) {
        s = status_fail(msg, STATUS_IO, "remove %s: %s", folder, strerror(errno));
        image_built_close(out);
    }
    return s;
}

void image_built_warn(const struct image_built *b)
{
    if (b->has_run && b->config.run.user_error[0] != '\0') {
        (void)fprintf(stderr, "warning: %s, so the image runs as user 1000\n",
                      b->config.run.user_error);
    }
    if (b->config.ignored != nullptr) {
        (void)fprintf(stderr,
                      "warning: the image's %s is invalid or too long, and does not fully apply\n",
                      b->config.ignored);
    }
    if (b->narrowed > 0) {
        (void)fprintf(
            stderr,
            "warning: the image has files with a user or group above %d; those IDs become %d\n",
            IMAGE_ID_MAX, IMAGE_ID_NOBODY);
    }
}

void image_built_close(struct image_built *b)
{
    if (b->fd >= 0) {
        (void)close(b->fd);
    }
    image_map_close(&b->content);
    image_loose_free(b->loose);
    buffer_close(&b->inventory);
    arena_close(&b->arena);
    *b = (struct image_built){.fd = -1};
}

struct status image_built_chunk(const struct image_built *b, const struct image_chunk *c,
                                struct buffer *out, struct errmsg *msg)
{
    if (b->loose != nullptr) {
        return image_loose_read(b, c, out, msg);
    }
    return file_range_read(b->fd, c->offset, (size_t)c->size, out, "the image", msg);
}
