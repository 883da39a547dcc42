/* What a scheduler reads before it has any key: a file of wrapped data keys, the file of the
 * cluster key, the text that says where that is, and a wrapped key. The first u8 says which; a file
 * of data keys gets its digest here, for no fuzzer finds a SHA-256. */
#include "common/check.h"
#include "common/cleanup.h"
#include "common/function/package.h"
#include "common/mem.h"
#include "common/seal/keys_file.h"
#include "common/seal/wrap.h"
#include "tests/lib/fuzz_folder.h"

#include <fcntl.h>
#include <openssl/err.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum kind { DATA_KEYS_FILE, DATA_KEYS, CLUSTER_KEY_FILE, WHERE_FROM, WRAPPED, KIND_COUNT_ };
enum { PATH_BYTES = 64, KEY_ID = 1 };

static const char cluster_key_text[] =
    "skep-cluster-key-v1 0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef\n";

static void judged(struct status s, const struct errmsg *msg)
{
    CHECK(status_is_ok(s) || msg->text[0] != '\0');
    CHECK(strpbrk(msg->text, "\n\r\x1b") == nullptr);
}

static void file_write(const char *path, struct bytes content)
{
    AUTO_CLOSE int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    CHECK(fd >= 0 && write(fd, content.data, content.size) == (ssize_t)content.size);
}

/* right: the file was written by us. */
static void data_keys(const char *path, struct bytes content, bool right)
{
    struct buffer out = {};
    struct errmsg msg = {""};
    struct status s = keys_file_read(path, &out, &msg);
    judged(s, &msg);
    CHECK(!right || bytes_equal(bytes_of(out.data, out.size), content));
    CHECK(status_is_ok(s) || out.size == 0);
    buffer_close(&out);
}

/* A cluster key that opens wraps keys that it unwraps, and no others. */
static void cluster_key(const char *path, struct bytes wrapped)
{
    static const struct seal_key key = {{'f', 'u', 'z', 'z'}};
    char from[PATH_BYTES + sizeof WRAP_FROM_FILE];
    struct cluster_key *c = nullptr;
    struct buffer out = {};
    struct seal_key back;
    struct errmsg msg = {""};
    (void)snprintf(from, sizeof from, WRAP_FROM_FILE "%s", path);
    struct status s = cluster_key_open(from, nullptr, &c, &msg);
    judged(s, &msg);
    if (!status_is_ok(s)) {
        return;
    }
    CHECK(strlen(cluster_key_fingerprint(c)) == WRAP_FINGERPRINT_BYTES - 1);
    CHECK(status_is_ok(cluster_key_wrap(c, KEY_ID, &key, &out, &msg)));
    CHECK(status_is_ok(cluster_key_unwrap(c, KEY_ID, bytes_of(out.data, out.size), &back, &msg)));
    CHECK(seal_key_equal(&key, &back));
    CHECK(!status_is_ok(
        cluster_key_unwrap(c, KEY_ID + 1, bytes_of(out.data, out.size), &back, &msg)));
    s = cluster_key_unwrap(c, KEY_ID, wrapped, &back, &msg);
    CHECK(!status_is_ok(s));
    judged(s, &msg);
    buffer_close(&out);
    cluster_key_free(c);
}

static void where_from(struct bytes text)
{
    char *from = mem_must(mem_alloc(text.size + 1));
    struct errmsg msg = {""};
    if (text.size > 0) {
        memcpy(from, text.data, text.size);
    }
    from[text.size] = '\0';
    judged(cluster_key_check(from, &msg), &msg);
    mem_free(from);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader in = reader_of(bytes_of(data, size));
    enum kind kind = reader_u8(&in) % KIND_COUNT_;
    char folder[FUZZ_FOLDER_BYTES], path[PATH_BYTES];
    struct errmsg msg = {""};
    if (kind == WHERE_FROM) {
        where_from(in.rest);
        return 0;
    }
    fuzz_folder_make(folder);
    (void)snprintf(path, sizeof path, "%s/file", folder);
    if (kind == DATA_KEYS) {
        CHECK(status_is_ok(keys_file_write(path, in.rest, &msg)));
    } else if (kind == WRAPPED) {
        file_write(path, bytes_of(cluster_key_text, strlen(cluster_key_text)));
    } else {
        file_write(path, in.rest);
    }
    if (kind == DATA_KEYS || kind == DATA_KEYS_FILE) {
        data_keys(path, in.rest, kind == DATA_KEYS);
    } else {
        cluster_key(path, in.rest);
    }
    CHECK(ERR_peek_error() == 0);
    CHECK(status_is_ok(package_remove(folder, &msg)));
    return 0;
}
