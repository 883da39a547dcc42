/* The journal is a ring of the last CORE_JOURNAL_MAX decisions. */
#include "scheduler/core/journal.h"

#include "scheduler/core/core_internal.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

/* An event that repeats within this time is one entry, if that is one of the newest. */
enum { JOURNAL_SAME_MS = 10 * 60 * 1000, JOURNAL_LOOK_BACK = 256 };

/* The entry of the same event, if it happened lately; NULL: there is none. */
static struct journal_entry *journal_find(struct journal *j, struct core_time now,
                                          const char *subject, const char *text, uint32_t hash)
{
    uint64_t count = j->count < JOURNAL_LOOK_BACK ? j->count : JOURNAL_LOOK_BACK;
    for (uint64_t k = 1; k <= count; k++) {
        size_t at = (j->count - k) % CORE_JOURNAL_MAX;
        struct journal_entry *e = &j->entries[at];
        if (j->hashes[at] == hash && e->unix_ms + JOURNAL_SAME_MS > now.unix_ms &&
            strcmp(e->subject, subject) == 0 && strcmp(e->text, text) == 0) {
            return e;
        }
    }
    return NULL;
}

static void entry_put(struct core *c, struct core_time now, const char *subject,
                      const struct journal_about *about, const char *text)
{
    struct journal *j = &c->journal;
    size_t size = strlen(text);
    uint32_t hash =
        (uint32_t)hash_fnv1a(hash_fnv1a(HASH_FNV1A, subject, strlen(subject)), text, size);
    struct journal_entry *e = journal_find(j, now, subject, text, hash);
    if (e == NULL) {
        size_t at = j->count++ % CORE_JOURNAL_MAX;
        j->hashes[at] = hash;
        e = &j->entries[at];
        e->first_ms = now.unix_ms;
        e->times = 0;
        (void)snprintf(e->subject, sizeof e->subject, "%s", subject);
        (void)snprintf(e->function, sizeof e->function, "%s", about->function);
        e->quotes = about->quotes;
        memcpy(e->text, text, size + 1);
    }
    e->unix_ms = now.unix_ms;
    e->times++;
    e->order = ++j->order;
}

void journal_add(struct core *c, struct core_time now, const char *subject, const char *format, ...)
{
    char text[REASON_BYTES_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    entry_put(c, now, subject, &(struct journal_about){.function = ""}, text);
}

void journal_of(struct core *c, struct core_time now, struct journal_about about,
                const char *format, ...)
{
    char text[REASON_BYTES_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    entry_put(c, now, about.subject != NULL ? about.subject : about.function, &about, text);
}

void journal_forget(struct core *c, const char *space)
{
    for (size_t i = 0; i < CORE_JOURNAL_MAX; i++) {
        struct name own;
        qname_namespace(c->journal.entries[i].function, &own);
        if (strcmp(own.text, space) == 0) {
            c->journal.entries[i] = (struct journal_entry){0};
        }
    }
}

const char *journal_other(const char *function, const char *other)
{
    struct name own, his;
    qname_namespace(function, &own);
    qname_namespace(other, &his);
    return strcmp(own.text, his.text) == 0 ? other : "a function of another namespace";
}
