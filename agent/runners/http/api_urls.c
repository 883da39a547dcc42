#include "agent/runners/http/api_urls.h"

#include "agent/runners/channel.h"
#include "agent/runners/runner_args.h"
#include "common/hex.h"

#include <ctype.h>
#include <errno.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#define PREFIX "SKEP_URL_"
#define APP_VARIABLE "_SKEP_APP" /* clients/python/skep/app/place.py */

enum {
    VARIABLE_BYTES = sizeof PREFIX + 2 * API_NAME_BYTES,
    URL_BYTES = sizeof "http://127.0.0.1:65535" + API_SECRET_PATH_BYTES,
};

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

/* The revision's own library passes requests for a public sibling's URL to the bare port
 * (clients/python/skep/app/siblings.py). Anybody may call that function, so it needs no secret. */
static bool is_public_sibling(const char *function)
{
    const char *text = getenv(APP_VARIABLE);
    json_t *app = text != nullptr ? json_loads(text, 0, nullptr) : nullptr;
    json_t *siblings = json_object_get(app, "siblings");
    bool found = false;
    for (void *at = json_object_iter(siblings); at != nullptr && !found;
         at = json_object_iter_next(siblings, at)) {
        const char *callee = json_string_value(json_object_iter_value(at));
        found = callee != nullptr && strcmp(callee, function) == 0;
    }
    json_decref(app);
    return found;
}

static struct status secret_path_draw(char out[API_SECRET_PATH_BYTES], struct errmsg *msg)
{
    uint8_t secret[(API_SECRET_PATH_BYTES - sizeof "/") / 2];
    if (getrandom(secret, sizeof secret, 0) != sizeof secret) {
        return status_fail(msg, STATUS_IO, "draw a secret: %s", strerror(errno));
    }
    out[0] = '/';
    hex_format(bytes_of(secret, sizeof secret), out + 1);
    return status_ok();
}

static struct status url_listen(struct api_socket *s, const char *function, char url[URL_BYTES],
                                struct errmsg *msg)
{
    char secret_path[API_SECRET_PATH_BYTES] = "";
    uint16_t port = 0;
    if (!is_public_sibling(function)) {
        TRY(secret_path_draw(secret_path, msg));
    }
    TRY(api_socket_listen_for(s, function, secret_path, &port, msg));
    (void)snprintf(url, URL_BYTES, "http://127.0.0.1:%u%s", port, secret_path);
    return status_ok();
}

static void url_open(struct api_socket *s, const char *function)
{
    struct errmsg msg = {.text = ""};
    char name[VARIABLE_BYTES], url[URL_BYTES];
    if (!status_is_ok(url_listen(s, function, url, &msg))) {
        channel_log("skep-runner: %.128s has no base URL: %s", function, msg.text);
        return;
    }
    variable_name(function, name);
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
