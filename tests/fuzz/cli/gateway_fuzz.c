/* A response to skep over HTTPS: its frames, its list of gateways, or the body of a failure. No
 * failure is a success. */
#include "cli/client/gateway_failure.h"
#include "cli/client/known_gateways.h"
#include "common/check.h"
#include "proto/frames.h"

#include <stdcountof.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The input is both a saved file and a header. */
static void gateways_check(struct bytes input)
{
    static struct known_gateways k;
    char header[2 * GATEWAY_HEADER_BYTES] = "";
    known_gateways_load(&k, &(struct https_target){.url = "https://a.test", .ca = ""});
    known_gateways_parse(&k, input, 1);
    if (input.size > 0) {
        memcpy(header, input.data, input.size < sizeof header ? input.size : sizeof header - 1);
    }
    known_gateways_learn(&k, header);
    size_t given = 0;
    for (size_t i = 0; i < k.count; i++) {
        const struct https_route route =
            known_gateways_route(&k, &(struct gateway_search){.tried = i});
        CHECK(strpbrk(route.address, "/@?#% \r\n") == nullptr);
        given += route.address[0] == '\0';
    }
    CHECK(given == 1);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    gateways_check(bytes_of(data, size));
    struct bytes rest = bytes_of(data, size), payload;
    while (frame_take(&rest, &payload) == FRAME_WHOLE) {
        CHECK(payload.size + rest.size < size && payload.size <= FRAME_BYTES_MAX);
    }
    static const unsigned statuses[] = {200, 307, 400, 404, 502, 503};
    struct https_post p = {.sent = true};
    CHECK(status_is_ok(buffer_append(&p.received, data, size)));
    for (size_t i = 0; i < countof(statuses); i++) {
        p.status = statuses[i];
        const struct gateway_failure f = gateway_failure_of(&p, "application/problem+json", "");
        CHECK(f.code != STATUS_OK && f.code < STATUS_CODE_MAX_);
        CHECK(p.status != 502 || f.fate == GATEWAY_LOST);
    }
    buffer_close(&p.received);
    return 0;
}
