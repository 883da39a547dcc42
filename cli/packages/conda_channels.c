#include "cli/packages/conda_channels.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Bytes that no URL may have are percent-encoded. */
static const char *value_append(struct build *b, const char *text, const char *value)
{
    const size_t capacity = strlen(text) + 3 * strlen(value);
    char *all = build_text(b, "%-*s", (int)capacity, text), *at = all + strlen(text);
    for (const unsigned char *c = (const unsigned char *)value; *c != '\0'; c++) {
        at += snprintf(at, sizeof "%00", *c > ' ' && *c <= '~' ? "%c" : "%%%02X", *c);
    }
    *at = '\0';
    return all;
}

/* A variable that is not set stays as it is. No tool gets the deployer's token. */
static const char *expanded(struct build *b, const char *text)
{
    const char *done = "";
    for (const char *open, *close;
         (open = strstr(text, "${")) != nullptr && (close = strchr(open, '}')) != nullptr;
         text = close + 1) {
        const char *name = build_text(b, "%.*s", (int)(close - open - 2), open + 2);
        const char *value = strcmp(name, "SKEP_TOKEN") != 0 ? getenv(name) : nullptr;
        done = build_text(b, "%s%.*s", done, (int)((value != nullptr ? open : close + 1) - text),
                          text);
        done = value != nullptr ? value_append(b, done, value) : done;
    }
    return build_text(b, "%s%s", done, text);
}

struct words conda_channels_expand(struct build *b)
{
    struct words channels = {};
    for (size_t i = 0; i < b->options.count; i++) {
        const char *channel = expanded(b, b->options.items[i]), *left = strstr(channel, "${");
        const char *variable =
            left != nullptr ? build_text(b, "%.*s}", (int)strcspn(left, "}"), left) : nullptr;
        if (variable != nullptr && strstr(b->options.items[i], variable) != nullptr) {
            (void)fprintf(
                stderr,
                "warning: %s: a channel has %s, which is not set; pass it with --build-env\n",
                b->file, variable);
        }
        words_add(b, &channels, channel);
    }
    return channels;
}

static const char *without_credentials(struct build *b, const char *url)
{
    const char *scheme_end = strstr(url, "://");
    if (scheme_end == nullptr || strncmp(url, "file:", strlen("file:")) == 0) {
        return url;
    }
    const char *host = scheme_end + strlen("://"), *path = host + strcspn(host, "/");
    const char *at = memrchr(host, '@', (size_t)(path - host));
    const char *rest = strncmp(path, "/t/", 3) == 0 ? path + 3 + strcspn(path + 3, "/") : path;
    host = at != nullptr ? at + 1 : host;
    return build_text(b, "%.*s://%.*s%s", (int)(scheme_end - url), url, (int)(path - host), host,
                      rest);
}

static int size_without_slash(const char *url)
{
    const size_t size = strlen(url);
    return (int)(size > 0 && url[size - 1] == '/' ? size - 1 : size);
}

/* Moves a URL from one form of its channel to another. NULL: it is not below `from`. */
static const char *moved(struct build *b, const char *url, const char *from, const char *to)
{
    const int size = size_without_slash(from);
    return size > 0 && strncmp(url, from, (size_t)size) == 0 && url[size] == '/'
               ? build_text(b, "%.*s%s", size_without_slash(to), to, url + size)
               : nullptr;
}

const char *conda_channels_lock(struct build *b, const char *list)
{
    const struct words lines = build_lines(b, list);
    for (size_t i = 0; i < b->options.count; i++) {
        const char *from = without_credentials(b, expanded(b, b->options.items[i]));
        const char *to = without_credentials(b, b->options.items[i]);
        for (size_t k = 0; k < lines.count; k++) {
            const char *url = moved(b, without_credentials(b, lines.items[k]), from, to);
            lines.items[k] = url != nullptr ? url : lines.items[k];
        }
    }
    return words_join(b, &lines);
}

/* Older lock files have the values of variables. The longest matching channel decides. */
const char *conda_channels_unlock(struct build *b, const struct words *channels, const char *line)
{
    const char *best = line;
    size_t longest = 0;
    for (size_t i = 0; i < channels->count; i++) {
        const char *channel = channels->items[i], *bare = without_credentials(b, channel);
        const char *url = moved(b, line, without_credentials(b, b->options.items[i]), channel);
        url = url != nullptr ? url : moved(b, line, bare, channel);
        if (url != nullptr && strlen(bare) > longest) {
            best = url;
            longest = strlen(bare);
        }
    }
    return best;
}
