#include "scheduler/backup/url_parts.h"

#include "common/mem.h"
#include "scheduler/backup/curl_lib.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* False: the URL lacks the part, or it does not fit. */
static bool part_copy(CURLU *url, CURLUPart part, unsigned flags, char *out, size_t out_size)
{
    char *text = nullptr;
    const bool fits = curl_lib.url_get(url, part, &text, flags) == CURLUE_OK &&
                      (size_t)snprintf(out, out_size, "%s", text) < out_size;
    curl_lib.free(text);
    return fits;
}

static bool parts_copy(CURLU *url, struct url_parts *out)
{
    char port[sizeof "65535"];
    if (!part_copy(url, CURLUPART_SCHEME, 0, out->scheme, sizeof out->scheme) ||
        !part_copy(url, CURLUPART_HOST, 0, out->host, sizeof out->host) ||
        !part_copy(url, CURLUPART_PATH, 0, out->path, sizeof out->path) ||
        !part_copy(url, CURLUPART_PORT, CURLU_DEFAULT_PORT, port, sizeof port)) {
        return false;
    }
    out->port = (uint16_t)strtoul(port, nullptr, 10);
    const bool has_port = part_copy(url, CURLUPART_PORT, 0, port, sizeof port);
    (void)snprintf(out->authority, sizeof out->authority, "%s%s%s", out->host, has_port ? ":" : "",
                   has_port ? port : "");
    if (strcmp(out->path, "/") == 0) {
        out->path[0] = '\0';
    }
    return true;
}

struct status url_parts_read(const char *url, struct url_parts *out, struct errmsg *msg)
{
    *out = (struct url_parts){};
    TRY(curl_lib_load(msg));
    CURLU *parsed = mem_must(curl_lib.url());
    const bool good =
        curl_lib.url_set(parsed, CURLUPART_URL, url, 0) == CURLUE_OK && parts_copy(parsed, out);
    curl_lib.url_cleanup(parsed);
    if (!good) {
        *out = (struct url_parts){};
        return status_fail(msg, STATUS_INVALID,
                           "the URL is not of the form SCHEME://HOST[:PORT][/PATH]");
    }
    return status_ok();
}
