/* The input is a line with an image's USER, and a text that serves as both of its account files. */
#include "common/check.h"
#include "common/rootfs/accounts.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char user[IMAGE_RUN_TEXT_BYTES_MAX + 1] = "";
    for (size_t i = 0; i < size && i < IMAGE_RUN_TEXT_BYTES_MAX && data[i] != '\n'; i++) {
        user[i] = (char)data[i];
    }
    struct account a;
    struct errmsg msg = {.text = ""};
    if (!status_is_ok(
            accounts_resolve(user, bytes_of(data, size), bytes_of(data, size), &a, &msg))) {
        CHECK(msg.text[0] != '\0' && strpbrk(msg.text, "\n\r\x1b") == nullptr);
        return 0;
    }
    const struct image_run run = {.user = user,
                                  .user_error = "",
                                  .uid = a.uid,
                                  .gid = a.gid,
                                  .groups = a.groups,
                                  .groups_count = a.groups_count,
                                  .home = a.home};
    CHECK(status_is_ok(image_run_check(&run, 1, &msg)));
    return 0;
}
