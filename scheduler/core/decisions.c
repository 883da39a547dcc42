/* The journal is a ring of the last CORE_DECISIONS_MAX decisions. */
#include "scheduler/core/decisions.h"

#include "scheduler/core/core_internal.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

/* An event that repeats within this time is one entry, if that is one of the newest. */
enum { DECISIONS_SAME_MS = 10 * 60 * 1000, DECISIONS_LOOK_BACK = 256 };

/* The entry of the same event, if it happened lately; NULL: there is none. */
static struct decision *decisions_find(struct decisions *j, struct core_time now,
                                       const char *subject, const char *text, uint32_t hash)
{
    uint64_t count = j->count < DECISIONS_LOOK_BACK ? j->count : DECISIONS_LOOK_BACK;
    for (uint64_t k = 1; k <= count; k++) {
        size_t at = (j->count - k) % CORE_DECISIONS_MAX;
        struct decision *e = &j->entries[at];
        if (j->hashes[at] == hash && e->unix_ms + DECISIONS_SAME_MS > now.unix_ms &&
            strcmp(e->subject, subject) == 0 && strcmp(e->text, text) == 0) {
            return e;
        }
    }
    return NULL;
}

static void entry_put(struct core *c, struct core_time now, const char *subject,
                      const struct decision_subject *about, const char *text)
{
    struct decisions *j = &c->decisions;
    size_t size = strlen(text);
    uint32_t hash =
        (uint32_t)hash_fnv1a(hash_fnv1a(HASH_FNV1A, subject, strlen(subject)), text, size);
    struct decision *e = decisions_find(j, now, subject, text, hash);
    if (e == NULL) {
        size_t at = j->count++ % CORE_DECISIONS_MAX;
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

void decisions_add(struct core *c, struct core_time now, const char *subject, const char *format,
                   ...)
{
    char text[REASON_BYTES_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    entry_put(c, now, subject, &(struct decision_subject){.function = ""}, text);
}

void decisions_of(struct core *c, struct core_time now, struct decision_subject about,
                  const char *format, ...)
{
    char text[REASON_BYTES_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    entry_put(c, now, about.subject != NULL ? about.subject : about.function, &about, text);
}

void decisions_forget(struct core *c, const char *space)
{
    for (size_t i = 0; i < CORE_DECISIONS_MAX; i++) {
        struct name own;
        qname_namespace(c->decisions.entries[i].function, &own);
        if (strcmp(own.text, space) == 0) {
            c->decisions.entries[i] = (struct decision){0};
        }
    }
}

const char *decisions_other(const char *function, const char *other)
{
    struct name own, his;
    qname_namespace(function, &own);
    qname_namespace(other, &his);
    return strcmp(own.text, his.text) == 0 ? other : "a function of another namespace";
}
