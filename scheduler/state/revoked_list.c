#include "scheduler/state/revoked_list.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { TEXT_BYTES = sizeof((struct catalog *)NULL)->revoked_change };

static const char *entry_format(const struct catalog_revoked *r, char out[TEXT_BYTES])
{
    (void)snprintf(out, TEXT_BYTES, "%s%s%s", r->what, r->kept[0] == '\0' ? "" : "#", r->kept);
    return out;
}

static const char *range_format(struct family_range r, char out[TEXT_BYTES])
{
    (void)snprintf(out, TEXT_BYTES, "%016" PRIx64 "-%016" PRIx64, r.first, r.last);
    return out;
}

static const char *keep(struct arena *a, const char *text)
{
    return mem_must(arena_text(a, text, strlen(text)));
}

/* The highest families come first: their certificates are the most likely not to have expired. */
static size_t families_list(const struct family_range *ranges, size_t ranges_count, struct arena *a,
                            const char **out)
{
    size_t count = 0;
    while (ranges_count > 0) {
        const struct family_range r = ranges[--ranges_count];
        for (uint64_t f = r.last; f >= r.first && count < REVOKED_FAMILIES_MAX; f--) {
            char text[SERIAL_FAMILY_DIGITS + 1];
            family_format(f, text);
            out[count++] = keep(a, text);
        }
    }
    return count;
}

const char **revoked_list(const struct catalog *c, uint32_t version, struct arena *a, size_t *count)
{
    size_t ranges_count, used = 0;
    const struct family_range *ranges = pool_families_revoked(c, a, &ranges_count);
    const bool singly = version < REVOKED_RANGES_VERSION && ranges_count > 0;
    const size_t most = HASH_COUNT(c->revoked) + (singly ? REVOKED_FAMILIES_MAX : ranges_count);
    const char **texts = mem_must(arena_zalloc(a, most, sizeof *texts));
    char text[TEXT_BYTES];
    for (const struct catalog_revoked *r = c->revoked; r != NULL; r = r->hh.next) {
        texts[used++] = r->kept[0] == '\0' ? r->what : keep(a, entry_format(r, text));
    }
    for (size_t i = 0; i < ranges_count && !singly; i++) {
        texts[used++] = keep(a, range_format(ranges[i], text));
    }
    *count = used + (singly ? families_list(ranges, ranges_count, a, texts + used) : 0);
    return texts;
}

/* ---- Changes ---- */

static void change_note(struct catalog *c, const char *text)
{
    const bool only = c->revoked_index != c->index;
    (void)snprintf(c->revoked_change, sizeof c->revoked_change, "%s", only ? text : "");
    c->revoked_index = c->index;
}

void revoked_list_entry_put(struct catalog *c, const struct catalog_revoked *r)
{
    char text[TEXT_BYTES];
    change_note(c, entry_format(r, text));
}

void revoked_list_entry_removed(struct catalog *c)
{
    change_note(c, "");
}

void revoked_list_range_added(struct catalog *c, struct family_range range)
{
    char text[TEXT_BYTES];
    change_note(c, range_format(range, text));
}
