/* The input is an erofs image. It is unpacked or refused with a message, and nothing appears beside
 * the two directories that it was given. */
#include "agent/artifact/erofs_unpack.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/function/package.h"
#include "tests/lib/fuzz_folder.h"

#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* At worst, each inode of 32 bytes takes a block. */
static struct status admit(void *data, uint64_t bytes, struct errmsg *)
{
    uint64_t *left = data;
    CHECK(bytes <= *left);
    *left -= bytes;
    return status_ok();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char folder[FUZZ_FOLDER_BYTES], paths[2][FUZZ_FOLDER_BYTES + 16];
    fuzz_folder_make(folder);
    for (int k = 0; k < 2; k++) {
        (void)snprintf(paths[k], sizeof paths[k], "%s/%d", folder, k);
        CHECK(mkdir(paths[k], 0700) == 0);
    }
    AUTO_CLOSE int image = file_in_memory("image", bytes_of(data, size));
    AUTO_CLOSE int root = open(paths[0], O_RDONLY | O_CLOEXEC);
    AUTO_CLOSE int links = open(paths[1], O_RDONLY | O_CLOEXEC);
    uint64_t left = (uint64_t)size * (4096 / 32);
    struct errmsg msg = {""};
    const struct status s =
        erofs_unpack(&(struct erofs_unpacking){image, root, links, admit, &left}, &msg);
    CHECK(status_is_ok(s) || msg.text[0] != '\0');
    for (int k = 0; k < 2; k++) {
        CHECK(status_is_ok(package_remove(paths[k], nullptr)));
    }
    CHECK(rmdir(folder) == 0);
    return 0;
}
