/* The recovery file: what is taken is whole, and a refusal says why. */
#include "cli/host/recovery_file.h"
#include "common/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    enum { NOW_S = 1900000000 };
    struct recovery_file f = {.users_count = 0};
    struct errmsg msg = {.text = ""};
    if (!status_is_ok(recovery_file_parse(bytes_of(data, size), NOW_S, &f, &msg))) {
        CHECK(msg.text[0] != '\0' && f.ca_key == nullptr);
        return 0;
    }
    CHECK(f.ca_cert != nullptr && f.ca_key != nullptr && f.cluster_key != nullptr);
    CHECK(f.cluster.text[0] != '\0' && f.users_count <= RECOVERY_USERS_MAX);
    recovery_file_close(&f);
    return 0;
}
