#include "proto/log_search.h"

#include <stdcountof.h>
#include <string.h>

enum { WINDOW_BYTES = 4096 };

/* For the characters of two bytes whose lower case has two bytes too. */
static uint32_t lower(uint32_t c)
{
    static const struct {
        uint32_t first, last, add; /* add 1: upper and lower case alternate */
    } ranges[] = {{0xC0, 0xD6, 32},   {0xD8, 0xDE, 32},   {0x100, 0x12E, 1},  {0x132, 0x136, 1},
                  {0x139, 0x147, 1},  {0x14A, 0x176, 1},  {0x179, 0x17D, 1},  {0x386, 0x386, 38},
                  {0x388, 0x38A, 37}, {0x38C, 0x38C, 64}, {0x38E, 0x38F, 63}, {0x391, 0x3AB, 32},
                  {0x3C2, 0x3C2, 1},  {0x400, 0x40F, 80}, {0x410, 0x42F, 32}, {0x490, 0x4BE, 1}};
    for (size_t i = 0; i < countof(ranges); i++) {
        if (c >= ranges[i].first && c <= ranges[i].last) {
            return ranges[i].add == 1 && (c - ranges[i].first) % 2 == 1 ? c : c + ranges[i].add;
        }
    }
    return c;
}

/* The byte at that place of the text in lower case. */
static uint8_t folded_at(struct bytes text, size_t at)
{
    const uint8_t byte = text.data[at];
    if (byte < 0x80) {
        return byte >= 'A' && byte <= 'Z' ? byte + ('a' - 'A') : byte;
    }
    const bool second = (byte & 0xC0) == 0x80;
    if (second ? at == 0 : at + 1 == text.size) {
        return byte;
    }
    const uint8_t *pair = text.data + at - second;
    if ((pair[0] & 0xE0) != 0xC0 || (pair[1] & 0xC0) != 0x80) {
        return byte;
    }
    const uint32_t c = lower((pair[0] & 0x1FU) << 6 | (pair[1] & 0x3FU));
    return (uint8_t)(second ? 0x80 | (c & 0x3F) : 0xC0 | c >> 6);
}

struct status log_search_parse(const char *text, struct log_search *out, struct errmsg *msg)
{
    const struct bytes wanted = bytes_of(text, text == nullptr ? 0 : strlen(text));
    if (wanted.size > LOG_SEARCH_BYTES_MAX || (text != nullptr && strchr(text, '\n') != nullptr)) {
        return status_fail(msg, STATUS_INVALID, "give one line of at most %d bytes",
                           LOG_SEARCH_BYTES_MAX);
    }
    for (out->size = 0; out->size < wanted.size; out->size++) {
        out->folded[out->size] = folded_at(wanted, out->size);
    }
    return status_ok();
}

/* Where the first match begins; the text's size if there is none. s->size is not 0. */
static size_t match_find(const struct log_search *s, struct bytes text)
{
    uint8_t window[WINDOW_BYTES + LOG_SEARCH_BYTES_MAX];
    for (size_t from = 0; from < text.size; from += WINDOW_BYTES) {
        const size_t size = text.size - from < sizeof window ? text.size - from : sizeof window;
        for (size_t i = 0; i < size; i++) {
            window[i] = folded_at(text, from + i);
        }
        const uint8_t *found = memmem(window, size, s->folded, s->size);
        if (found != nullptr) {
            return from + (size_t)(found - window);
        }
    }
    return text.size;
}

bool log_search_matches(const struct log_search *s, struct bytes line)
{
    return s->size == 0 || match_find(s, line) < line.size;
}

size_t log_search_skip(const struct log_search *s, struct bytes text)
{
    const size_t clear = s->size == 0 ? 0 : match_find(s, text);
    const uint8_t *newline = clear == 0 ? nullptr : memrchr(text.data, '\n', clear);
    return newline == nullptr ? 0 : (size_t)(newline + 1 - text.data);
}

bool log_matches_take(struct log_matches *m, struct bytes *out)
{
    if (m->count == 0) {
        return false;
    }
    struct reader r = reader_of(bytes_of(m->blobs.data + m->first, m->blobs.size - m->first));
    *out = reader_blob(&r, r.rest.size);
    m->first = m->blobs.size - r.rest.size;
    m->count--;
    return true;
}

struct status log_matches_add(struct log_matches *m, struct bytes match)
{
    if (m->first > m->blobs.size / 2) {
        buffer_consume(&m->blobs, m->first);
        m->first = 0;
    }
    TRY(buffer_reserve(&m->blobs, sizeof(uint32_t) + match.size));
    TRY(buffer_put_blob(&m->blobs, match));
    struct bytes dropped;
    if (++m->count > m->count_max) {
        (void)log_matches_take(m, &dropped);
    }
    while (m->blobs.size - m->first > m->bytes_max && log_matches_take(m, &dropped)) {
        m->cut = true;
    }
    return status_ok();
}
