#include "agent/runners/exec/copy_digest.h"

#include "common/file.h"
#include "common/hex.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { PIECE_BYTES = 128 << 10 };

static void text_add(struct sha256_ctx *hash, const char *text)
{
    sha256_update(hash, strlen(text) + 1, (const uint8_t *)text);
}

static bool content_add(struct sha256_ctx *hash, const struct copy_file *f)
{
    uint8_t piece[PIECE_BYTES];
    for (off_t left = f->st.st_size; left > 0; left -= PIECE_BYTES) {
        const size_t size = left < PIECE_BYTES ? (size_t)left : PIECE_BYTES;
        errno = ENODATA;
        if (file_read(f->content, piece, size) != (ssize_t)size) {
            return false;
        }
        sha256_update(hash, size, piece);
    }
    return true;
}

bool copy_digest_add(struct sha256_ctx *hash, const char *name, const struct copy_file *f)
{
    const bool has_content = S_ISREG(f->st.st_mode) && f->link[0] == '\0';
    char numbers[96];
    (void)snprintf(numbers, sizeof numbers, "%o %u %u %" PRId64, f->st.st_mode, f->st.st_uid,
                   f->st.st_gid, has_content ? (int64_t)f->st.st_size : 0);
    text_add(hash, name);
    text_add(hash, numbers);
    text_add(hash, f->link);
    return !has_content || content_add(hash, f);
}

bool copy_digest_write(struct sha256_ctx *hash, int output)
{
    uint8_t digest[SHA256_DIGEST_SIZE];
    char text[2 * SHA256_DIGEST_SIZE + 1];
    sha256_digest(hash, sizeof digest, digest);
    hex_format(bytes_of(digest, sizeof digest), text);
    return file_write(output, bytes_of(text, strlen(text)));
}
