#include "agent/runners/http/api_urls.h"

#include "agent/runners/channel.h"
#include "agent/runners/runner_args.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define PREFIX "SKEP_URL_"

enum { VARIABLE_BYTES = sizeof PREFIX + 2 * API_NAME_BYTES };

static void variable_name(const char *function, char out[VARIABLE_BYTES])
{
    size_t size = (size_t)snprintf(out, VARIABLE_BYTES, PREFIX);
    for (const char *at = function; *at != '\0'; at++) {
        out[size++] = isalnum((unsigned char)*at) ? (char)toupper((unsigned char)*at) : '_';
        if (*at == '/') {
            out[size++] = '_';
        }
    }
    out[size] = '\0';
}

static void url_open(struct api_socket *s, const char *function)
{
    struct errmsg msg = {.text = ""};
    char name[VARIABLE_BYTES], url[sizeof "http://127.0.0.1:65535"];
    uint16_t port;
    if (!status_is_ok(api_socket_listen_for(s, function, &port, &msg))) {
        channel_log("skep-runner: %.128s has no base URL: %s", function, msg.text);
        return;
    }
    variable_name(function, name);
    (void)snprintf(url, sizeof url, "http://127.0.0.1:%u", port);
    (void)setenv(name, url, 0);
}

/* Returns the URL that the text begins with a reference to, and the reference's length. NULL: the
 * text begins with none. */
static const char *reference_find(const char *text, size_t *length)
{
    const size_t brace = text[0] == '$' && text[1] == '{';
    if (text[0] != '$' || strncmp(text + 1 + brace, PREFIX, strlen(PREFIX)) != 0) {
        return nullptr;
    }
    char name[VARIABLE_BYTES];
    const char *start = text + 1 + brace;
    const size_t size = strspn(start, "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_");
    if (size >= sizeof name || (brace != 0 && start[size] != '}')) {
        return nullptr;
    }
    (void)snprintf(name, sizeof name, "%.*s", (int)size, start);
    *length = 1 + size + 2 * brace;
    return getenv(name);
}

/* The new text lasts as long as the process. */
static void text_expand(char **text)
{
    struct buffer out = {};
    struct status s = status_ok();
    if (strchr(*text, '$') == nullptr || strstr(*text, PREFIX) == nullptr) {
        return;
    }
    for (const char *at = *text; *at != '\0' && status_is_ok(s);) {
        size_t length = 1;
        const char *url = reference_find(at, &length);
        s = url != nullptr ? buffer_append(&out, url, strlen(url)) : buffer_append(&out, at, 1);
        at += url != nullptr ? length : 1;
    }
    if (status_is_ok(s) && status_is_ok(buffer_put_u8(&out, 0))) {
        *text = (char *)out.data;
    } else {
        buffer_close(&out);
    }
}

void api_urls_open(struct api_socket *s, char **argv)
{
    const char *path = getenv(RUNNER_API_VARIABLE), *list = getenv(RUNNER_CALLS_VARIABLE);
    struct errmsg msg = {.text = ""};
    if (path != nullptr && path[0] != '\0' && !status_is_ok(api_socket_listen(s, path, &msg))) {
        channel_log("skep-runner: $" RUNNER_API_VARIABLE " does not work: %s", msg.text);
    }
    if (list == nullptr) {
        return;
    }
    while (*(list += strspn(list, ",")) != '\0') {
        char function[API_NAME_BYTES];
        const size_t size = strcspn(list, ",");
        (void)snprintf(function, sizeof function, "%.*s", (int)size, list);
        url_open(s, function);
        list += size;
    }
    for (char **entry = environ; *entry != nullptr; entry++) {
        text_expand(entry);
    }
    for (char **word = argv; *word != nullptr; word++) {
        text_expand(word);
    }
}
