/* The query `audit`: the records of the namespaces where the asker has access.read or audit.read.
 * It takes its turn among the readers (audit_readers.c). An answer has the records of one segment,
 * and its message is the `after` of the next page, or empty behind the newest record.
 *
 * The records lack their links of the chain, which would let a reader test guesses at the records
 * of other namespaces. */
#include "common/audit/audit_filter.h"
#include "common/units.h"
#include "scheduler/core/access_rows.h"
#include "scheduler/core/answer_table.h"
#include "scheduler/core/gate.h"
#include "scheduler/server/audit_internal.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <string.h>

enum {
    SKIPS_MAX = 64, /* segments without a record for the reader, before an empty page */
    READERS_OF_USER_MAX = 4,
};

/* Members and readers of the whole log keep half of the queue. */
static bool reader_fits(const struct audit_files *a, const struct session *from)
{
    size_t all = 0, own = 0;
    for (size_t i = 0; i < a->readers_count; i++) {
        all += a->readers[i].of_namespaces;
        own += strcmp(a->readers[i].user.text, from->who.name.text) == 0;
    }
    return own < READERS_OF_USER_MAX && all < AUDIT_READERS_MAX / 2;
}

static struct status reader_fill(struct audit_reader *r, const struct query *q,
                                 const struct access *access, struct errmsg *msg)
{
    uint64_t after = 0;
    if (q->name[0] != '\0') {
        TRY(name_parse("namespace", q->name, strlen(q->name), &r->space, msg));
        if (!access_has_namespace(access, q->name)) {
            return status_fail(msg, STATUS_NOT_FOUND,
                               "no namespace is named %s; see skep namespace list", q->name);
        }
    }
    if (q->after[0] != '\0') {
        TRY(status_prefix(msg, unit_parse(UNIT_COUNT, q->after, strlen(q->after), &after, msg),
                          "after"));
        r->number = after < UINT64_MAX ? after + 1 : after;
    }
    return status_ok();
}

void audit_owners_query(struct server *s, struct session *from, const struct message *m)
{
    struct errmsg msg = {.text = ""};
    struct audit_reader r = {.session = from->handle,
                             .request = m->request,
                             .since_ms = m->query.since_ms,
                             .of_namespaces = true,
                             .user = from->who.name};
    struct status status = reader_fill(&r, &m->query, &core_catalog(s->core)->access, &msg);
    if (status_is_ok(status) && !reader_fits(s->audit, from)) {
        status = status_fail(&msg, STATUS_LIMIT,
                             "too many concurrent readers of the audit log; try again");
    }
    if (status_is_ok(status)) {
        audit_files_read(s->audit, &r);
    } else {
        session_records_fail(s, from, m->request, status.code, msg.text);
    }
}

static const char *text_of(const json_t *record, const char *key)
{
    const char *text = json_string_value(json_object_get(record, key));
    return text == NULL ? "" : text;
}

static uint64_t number_of(const json_t *record, const char *key)
{
    return (uint64_t)json_integer_value(json_object_get(record, key));
}

/* A backup has the data of every namespace, so the owner of a private namespace learns of it. A
 * namespace does not inherit the records of a deleted namespace with the same name. */
static bool record_shows(const struct core *c, const struct audit_reader *r, const json_t *record)
{
    const struct audit_line line = {.action = text_of(record, "action"),
                                    .object = text_of(record, "object"),
                                    .detail = text_of(record, "detail")};
    const bool backup =
        strcmp(line.action, "backup_get") == 0 || strcmp(line.action, "backup.schedule") == 0;
    const struct name space = backup ? r->space : audit_filter_namespace(&line);
    const struct access *access = &core_catalog(c)->access;
    const struct access_namespace *n = access_namespace_find(access, space.text);
    const uint64_t time_ms = number_of(record, "time_ms");
    struct access_scope scope = {.text = ""};
    memcpy(scope.text, space.text, sizeof space.text);
    return number_of(record, "number") >= r->number && time_ms >= r->since_ms &&
           (r->space.text[0] == '\0' || strcmp(r->space.text, space.text) == 0) &&
           access_has_namespace(access, space.text) && (n == NULL || time_ms >= n->time_ms) &&
           (!backup || (n != NULL && n->is_private)) && gate_reads_audit(c, r->session, &scope);
}

static void record_put(struct table *t, const json_t *record)
{
    static const char *const keys[] = {"number", "time_ms", "index",  "who",  "serial", "address",
                                       "action", "object",  "detail", "code", "count"};
    row_begin(t);
    for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++) {
        if (json_is_integer(json_object_get(record, keys[i]))) {
            put_number(t, keys[i], number_of(record, keys[i]));
        } else {
            put(t, keys[i], VALUE_TEXT, text_of(record, keys[i]));
        }
    }
}

/* A page that lacks a record must not be sent, so a line that does not parse fills the table. */
static void records_select(const struct core *c, const struct audit_reader *r,
                           const struct buffer *lines, struct table *t)
{
    for (size_t at = 0; at < lines->size && !t->full;) {
        const char *line = (const char *)lines->data + at;
        const char *end = memchr(line, '\n', lines->size - at);
        const size_t size = end == NULL ? lines->size - at : (size_t)(end - line);
        json_t *record = json_loadb(line, size, 0, NULL);
        t->full = record == NULL;
        if (record != NULL && record_shows(c, r, record)) {
            record_put(t, record);
        }
        json_decref(record);
        at += size + 1;
    }
}

bool audit_owners_answer(struct audit_files *a, struct audit_reader *r, const struct buffer *lines,
                         uint64_t last)
{
    struct server *s = a->server;
    struct session *to = session_find(s, r->session);
    struct table t = {.count = 0};
    char next[24] = "";
    if (to == NULL) {
        return true;
    }
    records_select(s->core, r, lines, &t);
    const bool more = last < audit_files_chain(a)->number;
    const bool skips = more && t.count == 0 && !t.full && r->skips++ < SKIPS_MAX;
    if (more) {
        (void)snprintf(next, sizeof next, "%" PRIu64, last);
    }
    if (t.full) {
        session_records_fail(s, to, r->request, STATUS_NOMEM, "out of memory");
    } else if (skips) {
        r->number = last + 1;
    } else {
        const struct message answer = {
            .type = MESSAGE_RECORDS,
            .request = r->request,
            .records = {.message = next, .rows = t.rows, .rows_count = t.count}};
        session_send(s, to, &answer);
    }
    arena_close(&t.arena);
    return !skips;
}
