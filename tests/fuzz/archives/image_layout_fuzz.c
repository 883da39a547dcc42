/* An image as others make it, an OCI layout or what `docker save` gives: whatever it is, it is
 * taken up to the erofs file or refused with one line, and nothing is left behind. The input is a
 * list of files, whose digests are put in here, for no fuzzer finds a SHA-256:
 *
 *     u8 0 | u8 packing | an archive (archive_maker.h)    becomes a blob
 *     u8 1 | u16 size | text                              becomes a blob
 *     u8 2 | u8 name | u16 size | text                    becomes a file of the layout
 *
 * In texts @N stands for the digest of blob N, #N for its size, and %N for the digest of what it
 * unpacks to; N is one digit. */
#include "cli/image/image.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/function/package.h"
#include "common/mem.h"
#include "common/store/chunks.h"
#include "tests/fuzz/archives/archive_maker.h"
#include "tests/lib/fuzz_folder.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { BLOBS_MAX = 10, FILES_MAX = 20, PATH_BYTES = 128 };

struct blob {
    char digest[DIGEST_STRING_BYTES], unpacked[DIGEST_STRING_BYTES];
    size_t size;
};

struct layout {
    int at; /* the folder */
    struct blob blobs[BLOBS_MAX];
    unsigned blobs_count;
};

static void file_write(const struct layout *l, const char *name, const struct buffer *content)
{
    AUTO_CLOSE int fd = openat(l->at, name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    CHECK(fd >= 0 && write(fd, content->data, content->size) == (ssize_t)content->size);
}

static void digest_text(const struct buffer *of, char out[DIGEST_STRING_BYTES])
{
    const struct bytes part = bytes_of(of->data, of->size);
    struct digest d;
    CHECK(status_is_ok(digest_of(&part, 1, &d)));
    digest_format(&d, out);
}

static void blob_add(struct layout *l, const struct buffer *content, const struct buffer *unpacked)
{
    char path[PATH_BYTES];
    if (l->blobs_count == BLOBS_MAX) {
        return;
    }
    struct blob *b = &l->blobs[l->blobs_count++];
    b->size = content->size;
    digest_text(content, b->digest);
    digest_text(unpacked, b->unpacked);
    (void)snprintf(path, sizeof path, "blobs/sha256/%s", b->digest);
    file_write(l, path, content);
}

static void archive_blob(struct layout *l, struct reader *in)
{
    struct buffer plain = {}, packed = {};
    enum archive_packing how = reader_u8(in) % PACKING_COUNT_;
    archive_make(in, &plain);
    archive_pack(how, bytes_of(plain.data, plain.size), &packed);
    blob_add(l, &packed, &plain);
    buffer_close(&plain);
    buffer_close(&packed);
}

static void text_read(const struct layout *l, struct reader *in, struct buffer *out)
{
    size_t size = reader_u16(in);
    struct bytes text = reader_bytes(in, size < in->rest.size ? size : in->rest.size);
    for (size_t i = 0; i < text.size; i++) {
        unsigned n = i + 1 < text.size ? (unsigned)text.data[i + 1] - '0' : BLOBS_MAX;
        bool names = strchr("@#%", text.data[i]) != nullptr && text.data[i] != '\0';
        if (!names || n >= l->blobs_count) {
            CHECK(status_is_ok(buffer_append(out, &text.data[i], 1)));
            continue;
        }
        const struct blob *b = &l->blobs[n];
        CHECK(status_is_ok(
            text.data[i] == '#'
                ? buffer_printf(out, "%zu", b->size)
                : buffer_printf(out, "%s", text.data[i] == '@' ? b->digest : b->unpacked)));
        i++;
    }
}

static void file_add(struct layout *l, struct reader *in)
{
    static const char *const names[] = {"oci-layout", "index.json", "manifest.json"};
    uint8_t what = reader_u8(in) % 3;
    struct buffer text = {};
    if (what == 0) {
        archive_blob(l, in);
        return;
    }
    uint8_t name = what == 2 ? reader_u8(in) % 3 : 0;
    text_read(l, in, &text);
    if (what == 1) {
        blob_add(l, &text, &text);
    } else {
        file_write(l, names[name], &text);
    }
    buffer_close(&text);
}

/* Of a folder, or of an archive of it; docker knows the second alone. */
static void build(const char *source)
{
    struct image_built b;
    struct errmsg msg = {""};
    struct status s = image_build(source, IMAGE_IMPORTED, &ARCHITECTURE_X86_64, &b, &msg);
    CHECK(!status_is_ok(s) && msg.text[0] != '\0'); /* there is no mkfs.erofs */
    CHECK(strpbrk(msg.text, "\n\r\x1b") == nullptr);
}

static void build_both(const char *folder)
{
    struct package p;
    struct errmsg msg = {""};
    char path[PATH_BYTES];
    build(folder);
    CHECK(status_is_ok(package_open(&p, folder, &msg)));
    (void)snprintf(path, sizeof path, "/proc/self/fd/%d", p.fd);
    build(path);
    package_close(&p);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct layout l = {.blobs_count = 0};
    struct reader in = reader_of(bytes_of(data, size));
    char around[FUZZ_FOLDER_BYTES], tmp[PATH_BYTES], folder[PATH_BYTES];
    struct errmsg msg = {""};
    fuzz_folder_make(around);
    (void)snprintf(tmp, sizeof tmp, "%s/tmp", around);
    (void)snprintf(folder, sizeof folder, "%s/layout", around);
    CHECK(mkdir(tmp, 0700) == 0 && mkdir(folder, 0700) == 0);
    l.at = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CHECK(l.at >= 0 && mkdirat(l.at, "blobs", 0700) == 0);
    CHECK(mkdirat(l.at, "blobs/sha256", 0700) == 0);
    for (unsigned i = 0; i < FILES_MAX && in.rest.size > 0; i++) {
        file_add(&l, &in);
    }
    (void)close(l.at);
    /* The program that makes the file is not found: what it does is not for this target. */
    CHECK(setenv("TMPDIR", tmp, 1) == 0 && setenv("PATH", tmp, 1) == 0);
    build_both(folder);
    CHECK(rmdir(tmp) == 0); /* empty */
    CHECK(status_is_ok(package_remove(around, &msg)));
    return 0;
}
