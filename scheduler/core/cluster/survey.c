#include "scheduler/core/cluster/survey.h"

#include "common/hash.h"
#include "common/leftovers.h"
#include "common/mem.h"

#include <stdio.h>
#include <string.h>

enum { PEER_BYTES = 2 * NAME_BYTES_MAX, KIND_BYTES = 24 };

enum verdict { VERDICT_OK, VERDICT_UNKNOWN, VERDICT_TOO_OLD, VERDICT_MARKER };
static const char *const verdicts[] = {"ok", "unknown", "too_old", "marker"};

struct survey_peer {
    char name[PEER_BYTES];
    UT_hash_handle hh;
};

struct survey_row {
    char peer[PEER_BYTES], kind[KIND_BYTES], what[FINDING_TEXT_BYTES];
    uint64_t count, age_ms, limit_ms;
    enum verdict verdict;
    struct survey_row *prev, *next;
};

static void rows_free(struct survey_row *rows)
{
    struct survey_row *r, *next;
    DL_FOREACH_SAFE(rows, r, next) {
        mem_free(r);
    }
}

static void peer_free(struct survey *s, struct survey_peer *p)
{
    HASH_DEL(s->awaited, p);
    mem_free(p);
}

void survey_close(struct survey *s)
{
    struct survey_peer *p, *next;
    HASH_ITER(hh, s->awaited, p, next) {
        peer_free(s, p);
    }
    rows_free(s->good);
    rows_free(s->bad);
    *s = (struct survey){.time_ms = 0};
}

static enum verdict verdict_of(const struct retention_finding *f)
{
    return f->marker[0] != '\0'      ? VERDICT_MARKER
           : f->age_ms > f->limit_ms ? VERDICT_TOO_OLD
           : f->error[0] != '\0'     ? VERDICT_UNKNOWN
                                     : VERDICT_OK;
}

/* What is found has room of its own: nodes that are away hide nothing. */
static void row_add(struct survey *s, const char *peer, const struct retention_finding *f)
{
    enum verdict v = verdict_of(f);
    const char *what = v == VERDICT_MARKER    ? f->marker
                       : v == VERDICT_UNKNOWN ? f->error
                                              : f->oldest;
    uint64_t *count = v == VERDICT_OK        ? &s->rows_good
                      : v == VERDICT_UNKNOWN ? &s->unknown
                                             : &s->found;
    if (++*count > SURVEY_ROWS_MAX) {
        return;
    }
    struct survey_row *r = mem_must(mem_zalloc(1, sizeof *r));
    *r = (struct survey_row){
        .count = f->count, .age_ms = f->age_ms, .limit_ms = f->limit_ms, .verdict = v};
    (void)snprintf(r->peer, sizeof r->peer, "%s", peer);
    (void)snprintf(r->kind, sizeof r->kind, "%s", f->kind);
    (void)snprintf(r->what, sizeof r->what, "%s", what);
    if (count == &s->found && s->found == 1) {
        (void)snprintf(s->first, sizeof s->first, "%.80s has %s %.200s", peer,
                       v == VERDICT_MARKER ? "an expired tracer record in" : "expired data in",
                       what);
    }
    struct survey_row **rows = v == VERDICT_OK ? &s->good : &s->bad;
    DL_APPEND(*rows, r);
}

static void unknown_add(struct survey *s, const char *peer, const char *why)
{
    const struct retention_finding f = {.kind = "all", .oldest = "", .marker = "", .error = why};
    row_add(s, peer, &f);
}

void survey_expect(struct survey *s, const char *peer, const char *why)
{
    if (why != nullptr) {
        unknown_add(s, peer, why);
        return;
    }
    struct survey_peer *p = mem_must(mem_zalloc(1, sizeof *p));
    (void)snprintf(p->name, sizeof p->name, "%s", peer);
    HASH_ADD_STR(s->awaited, name, p);
}

bool survey_take(struct survey *s, const char *peer, const struct retention_report *r)
{
    struct survey_peer *p;
    HASH_FIND_STR(s->awaited, peer, p);
    if (p != nullptr) {
        peer_free(s, p);
        for (size_t i = 0; i < r->findings_count && i < SURVEY_FINDINGS_MAX; i++) {
            row_add(s, peer, &r->findings[i]);
        }
        if (r->findings_count == 0) {
            unknown_add(s, peer, "its report is empty");
        }
    }
    return s->awaited != nullptr;
}

static int by_peer(const struct survey_row *a, const struct survey_row *b)
{
    return strcmp(a->peer, b->peer);
}

void survey_end(struct survey *s)
{
    struct survey_peer *p, *next;
    HASH_ITER(hh, s->awaited, p, next) {
        unknown_add(s, p->name, "it did not report in time");
        peer_free(s, p);
    }
    DL_SORT(s->good, by_peer);
    DL_SORT(s->bad, by_peer);
}

static void rows_put(const struct survey *s, const struct survey_row *rows, struct table *t)
{
    for (const struct survey_row *r = rows; r != nullptr; r = r->next) {
        row_begin(t);
        put(t, "where", VALUE_TEXT, r->peer);
        put(t, "kind", VALUE_TEXT, r->kind);
        put(t, "verdict", VALUE_TEXT, verdicts[r->verdict]);
        put_number(t, "count", r->count);
        put_number(t, "age_ms", r->age_ms);
        put_number(t, "limit_ms", r->limit_ms);
        put(t, "what", VALUE_TEXT, r->what);
        put_number(t, "surveyed_ms", s->time_ms);
        put_number(t, "markers", s->markers);
    }
}

void survey_rows(const struct survey *s, struct table *t)
{
    rows_put(s, s->bad, t);
    rows_put(s, s->good, t);
}
