#include "tests/fuzz/archives/unpacked.h"

#include "cli/image/beneath.h"
#include "cli/image/unpack.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/function/package.h"
#include "tests/lib/fuzz_folder.h"

#include <dirent.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

enum { UNPACKED_BYTES_MAX = 1 << 20, WALK_DESCRIPTORS = 16 };

static void judged(struct status s, const struct errmsg *msg)
{
    CHECK(status_is_ok(s) || msg->text[0] != '\0');
    CHECK(strpbrk(msg->text, "\n\r\x1b") == nullptr);
}

/* ---- Code ---- */

static unsigned names_in(const char *path)
{
    unsigned names = 0;
    DIR *dir = opendir(path);
    CHECK(dir != nullptr);
    for (struct dirent *d = readdir(dir); d != nullptr; d = readdir(dir)) {
        if (strcmp(d->d_name, ".") != 0 && strcmp(d->d_name, "..") != 0) {
            CHECK(strcmp(d->d_name, "out") == 0);
            names++;
        }
    }
    (void)closedir(dir);
    return names;
}

void unpacked_package(struct bytes archive)
{
    char around[FUZZ_FOLDER_BYTES], folder[FUZZ_FOLDER_BYTES + 8];
    struct errmsg msg = {""};
    fuzz_folder_make(around);
    (void)snprintf(folder, sizeof folder, "%s/out", around);
    struct status s = package_unpack_bytes(archive, folder, &msg);
    judged(s, &msg);
    CHECK(names_in(around) == (status_is_ok(s) ? 1U : 0U));
    CHECK(status_is_ok(package_remove(around, &msg)));
}

/* ---- Images ---- */

static int look(const char *, const struct stat *st, int kind, struct FTW *)
{
    CHECK(kind == FTW_SL || S_ISREG(st->st_mode) || S_ISDIR(st->st_mode));
    CHECK(kind == FTW_SL || (st->st_mode & (S_ISUID | S_ISGID)) == 0);
    return 0;
}

static void layer_unpack(struct image_unpack *u, const struct buffer *layer, bool outer)
{
    struct errmsg msg = {""};
    AUTO_CLOSE int fd = memfd_create("layer", MFD_CLOEXEC);
    CHECK(fd >= 0 && write(fd, layer->data, layer->size) == (ssize_t)layer->size);
    struct status s =
        outer ? image_unpack_outer(u, fd, &msg) : image_unpack_layer(u, fd, nullptr, &msg);
    judged(s, &msg);
}

void unpacked_layers(const struct buffer *layers, size_t count, bool outer)
{
    char around[FUZZ_FOLDER_BYTES];
    struct image_unpack u;
    struct stat st;
    fuzz_folder_make(around);
    AUTO_CLOSE int at = open(around, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CHECK(at >= 0 && mkdirat(at, "root", 0700) == 0 && mkdirat(at, "other", 0700) == 0);
    AUTO_CLOSE int root = openat(at, "root", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CHECK(root >= 0);
    image_unpack_init(&u, root);
    u.bytes_max = UNPACKED_BYTES_MAX;
    for (size_t i = 0; i < count; i++) {
        layer_unpack(&u, &layers[i], outer);
    }
    image_unpack_close(&u);
    CHECK(nftw(around, look, WALK_DESCRIPTORS, FTW_PHYS) == 0);
    CHECK(fstat(at, &st) == 0 && st.st_nlink == 4);
    CHECK(unlinkat(at, "other", AT_REMOVEDIR) == 0); /* still empty */
    CHECK(beneath_remove(AT_FDCWD, around) == 0);
}
