#include "common/short_id.h"

#include <string.h>

#define ELLIPSIS "\xE2\x80\xA6" /* as many bytes as three dots */

static const char *ellipsis_find(const char *text)
{
    const char *dots = strstr(text, "...");
    return dots != nullptr ? dots : strstr(text, ELLIPSIS);
}

/* Takes what the text leaves out from the ID whose words are both `fill`. */
static bool complete(const char *text, char prefix, uint64_t fill, struct id128 *out)
{
    char whole[ID_STRING_BYTES];
    const char *gap = ellipsis_find(text), *tail = gap != nullptr ? gap + strlen(ELLIPSIS) : "";
    const size_t head_size = gap != nullptr ? (size_t)(gap - text) : strlen(text);
    const size_t tail_size = strlen(tail);
    if (head_size + tail_size >= sizeof whole) {
        return false;
    }
    id_format((struct id128){fill, fill}, prefix, whole);
    memcpy(whole, text, head_size);
    memcpy(whole + sizeof whole - 1 - tail_size, tail, tail_size + 1);
    return status_is_ok(id_parse(whole, prefix, out, nullptr));
}

bool short_id_parse(const char *text, char prefix, struct short_id *out)
{
    struct id128 least, most;
    if (!complete(text, prefix, 0, &least) || !complete(text, prefix, UINT64_MAX, &most)) {
        return false;
    }
    *out = (struct short_id){.mask = {~(least.high ^ most.high), ~(least.low ^ most.low)},
                             .value = least};
    return true;
}

bool short_id_is_no_name(const char *text)
{
    struct short_id ignored;
    struct name name;
    return (text[0] == INVOCATION_PREFIX || text[0] == INSTANCE_PREFIX) &&
           short_id_parse(text, text[0], &ignored) &&
           (strncmp(text + 1, "-...", strlen("-...")) == 0 ||
            !status_is_ok(name_parse("name", text, strlen(text), &name, nullptr)));
}
