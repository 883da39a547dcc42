#include "cli/packages/layer_cache.h"

#include "cli/image/beneath.h"
#include "cli/image/image.h"
#include "common/cleanup.h"
#include "common/clock.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/utsname.h>

/* Changes when the same inputs would give another layer. */
#define FORMAT "2"
#define WORK_PREFIX "work."

enum { DAY_S = 24 * 3600, COPY_BYTES = 1 << 30 };

static struct status root_find(struct build *b, char **out)
{
    const char *cache = getenv("XDG_CACHE_HOME"), *home = getenv("HOME");
    if (cache != NULL && cache[0] == '/') {
        *out = build_text(b, "%s/skep/layers", cache);
    } else if (home != NULL && home[0] == '/') {
        *out = build_text(b, "%s/.cache/skep/layers", home);
    } else {
        return status_fail(b->msg, STATUS_INVALID, "set HOME or XDG_CACHE_HOME for the cache");
    }
    return status_ok();
}

struct status layer_cache_key(struct build *b, struct digest *out)
{
    struct utsname machine = {0};
    (void)uname(&machine);
    const size_t inputs = b->ecosystem->lock_is_whole ? 0 : b->inputs.size;
    const char *head = build_text(b, FORMAT " %s %s %zu %zu\n", b->ecosystem->name, machine.machine,
                                  inputs, b->variant.size);
    const struct bytes parts[] = {bytes_of(head, strlen(head)), bytes_of(b->inputs.data, inputs),
                                  bytes_of(b->variant.data, b->variant.size),
                                  bytes_of(b->lock, strlen(b->lock))};
    return digest_of(parts, sizeof parts / sizeof parts[0], out);
}

/* An install may be the first to notice that a build is unstable. The suffix keeps a later deploy
 * from finding its layer. */
struct status layer_cache_entry(struct build *b, const char **path)
{
    struct digest key;
    char *root, hex[DIGEST_STRING_BYTES];
    TRY(root_find(b, &root));
    TRY(layer_cache_key(b, &key));
    digest_format(&key, hex);
    *path =
        build_text(b, "%s/%s-%.32s%s", root, b->ecosystem->name, hex, b->unstable ? "-local" : "");
    return status_ok();
}

bool layer_cache_find(struct build *b, const char *entry, struct deployment_layer *out)
{
    char *hex, *notes = NULL;
    if (!status_is_ok(build_read(b, build_text(b, "%s/digest", entry), &hex)) ||
        access(build_text(b, "%s/" DEPLOYMENT_LAYER_IMAGE, entry), R_OK) != 0 ||
        !status_is_ok(build_read(b, build_text(b, "%s/notes", entry), &notes)) ||
        !status_is_ok(digest_parse(hex, &out->digest, NULL))) {
        return false;
    }
    (void)utimensat(AT_FDCWD, entry, NULL, 0);
    b->notes = notes;
    b->inferior = access(build_text(b, "%s/inferior", entry), F_OK) == 0;
    out->folder = entry;
    return true;
}

/* An interrupted build leaves its work directory. */
static void prune(const char *root)
{
    const int64_t now_s = (int64_t)(clock_unix_ms(clock_real()) / 1000);
    DIR *dir = opendir(root);
    for (const struct dirent *e; dir != NULL && (e = readdir(dir)) != NULL;) {
        struct stat st;
        const bool work = strncmp(e->d_name, WORK_PREFIX, strlen(WORK_PREFIX)) == 0;
        if (e->d_name[0] != '.' && fstatat(dirfd(dir), e->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
            now_s - st.st_mtime > (int64_t)DAY_S * (work ? 1 : LAYER_CACHE_KEEP_DAYS)) {
            (void)beneath_remove(dirfd(dir), e->d_name);
        }
    }
    if (dir != NULL) {
        (void)closedir(dir);
    }
}

struct status layer_cache_begin(struct build *b)
{
    char *root;
    TRY(root_find(b, &root));
    char *work = build_text(b, "%s/" WORK_PREFIX "XXXXXX", root);
    for (char *slash = strchr(work + 1, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        (void)mkdir(work, 0700);
        *slash = '/';
    }
    prune(root);
    if (mkdtemp(work) == NULL) {
        return build_file_fail(b, root);
    }
    b->work = work;
    b->tree = build_text(b, "%s/tree", work);
    return status_ok();
}

void layer_cache_end(struct build *b)
{
    (void)beneath_remove(AT_FDCWD, b->work);
}

static struct status image_store(struct build *b, const struct image_built *image,
                                 const char *folder)
{
    char hex[DIGEST_STRING_BYTES];
    const char *path = build_text(b, "%s/" DEPLOYMENT_LAYER_IMAGE, folder);
    AUTO_CLOSE int fd =
        mkdir(folder, 0700) != 0 ? -1 : open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    for (off_t at = 0; (uint64_t)at < image->bytes;) {
        if (fd < 0 || sendfile(fd, image->fd, &at, COPY_BYTES) <= 0) {
            return build_file_fail(b, path);
        }
    }
    TRY(build_write(
        b, build_text(b, "%s/" DEPLOYMENT_LAYER_INVENTORY, folder),
        build_text(b, "%.*s", (int)image->inventory.size, (const char *)image->inventory.data)));
    TRY(build_write(b, build_text(b, "%s/notes", folder), b->notes != NULL ? b->notes : ""));
    TRY(b->inferior ? build_write(b, build_text(b, "%s/inferior", folder), "") : status_ok());
    TRY(build_write(b, build_text(b, "%s/" DEPLOYMENT_LAYER_CONFIG, folder),
                    image->config.json.size > 0 ? (const char *)image->config.json.data : ""));
    digest_format(&image->digest, hex);
    return build_write(b, build_text(b, "%s/digest", folder), hex);
}

struct status layer_cache_put(struct build *b, const char *entry, bool replace)
{
    struct image_built image;
    struct deployment_layer other;
    const char *fresh = build_text(b, "%s/entry", b->work);
    /* A layer's digest is part of the revision, which must not change with Skep's version. */
    TRY(image_build(b->tree, b->ecosystem->is_image ? IMAGE_OF_REGISTRY : IMAGE_OF_LAYER, &image,
                    b->msg));
    const struct status stored = image_store(b, &image, fresh);
    image_built_close(&image);
    TRY(stored);
    if (b->ecosystem->keeps_tree && rename(b->tree, build_text(b, "%s/tree", fresh)) != 0) {
        return build_file_fail(b, b->tree);
    }
    /* A whole entry stays, since another command may be using it. */
    if (replace || !layer_cache_find(b, entry, &other)) {
        (void)rename(entry, build_text(b, "%s/replaced", b->work));
    }
    return rename(fresh, entry) == 0 || errno == ENOTEMPTY ? status_ok()
                                                           : build_file_fail(b, entry);
}
