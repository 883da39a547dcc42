#include "agent/runners/exec/copy_digest.h"

#include "common/file.h"
#include "common/hex.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { PIECE_BYTES = 128 << 10 };

static bool content_add(struct blake2b *hash, const struct copy_file *f)
{
    char piece[PIECE_BYTES];
    for (off_t left = f->st.st_size; left > 0; left -= PIECE_BYTES) {
        const size_t size = left < PIECE_BYTES ? (size_t)left : PIECE_BYTES;
        errno = ENODATA;
        if (file_read(f->content, piece, size) != (ssize_t)size) {
            return false;
        }
        blake2b_add(hash, piece, size);
    }
    return true;
}

bool copy_digest_add(struct blake2b *hash, const char *name, const struct copy_file *f)
{
    const bool has_content = S_ISREG(f->st.st_mode) && f->link[0] == '\0';
    char numbers[96];
    (void)snprintf(numbers, sizeof numbers, "%o %u %u %" PRId64, f->st.st_mode, f->st.st_uid,
                   f->st.st_gid, has_content ? (int64_t)f->st.st_size : 0);
    blake2b_add(hash, name, strlen(name) + 1);
    blake2b_add(hash, numbers, strlen(numbers) + 1);
    blake2b_add(hash, f->link, strlen(f->link) + 1);
    return !has_content || content_add(hash, f);
}

bool copy_digest_write(struct blake2b *hash, int output)
{
    uint8_t digest[BLAKE2B_BYTES];
    char text[2 * BLAKE2B_BYTES + 1];
    blake2b_finish(hash, digest);
    hex_format(bytes_of(digest, sizeof digest), text);
    return file_write(output, bytes_of(text, strlen(text)));
}
