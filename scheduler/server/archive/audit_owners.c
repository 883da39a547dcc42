/* The query `audit`: the records of the namespaces where the asker has access.read or audit.read.
 * With the name "cluster" and audit.read there, all records. It takes its turn among the readers
 * (audit_readers.c). An answer has records of one segment, and its message is the `after` of the
 * next page, or empty on the last page.
 *
 * The records lack their links of the chain, which would let a reader test guesses at the records
 * of other namespaces. */
#include "common/audit/audit_filter.h"
#include "common/units.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/base/answer_table.h"
#include "scheduler/server/archive/audit_internal.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdcountof.h>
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

static struct status filter_take(const char *what, const char *text,
                                 char out[AUDIT_TEXT_BYTES_MAX + 1], struct errmsg *msg)
{
    return snprintf(out, AUDIT_TEXT_BYTES_MAX + 1, "%s", text) <= AUDIT_TEXT_BYTES_MAX
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "%s: has more than %d bytes", what,
                             AUDIT_TEXT_BYTES_MAX);
}

static struct status reader_fill(struct audit_reader *r, const struct query *q,
                                 const struct core *c, struct errmsg *msg)
{
    uint64_t after = 0;
    r->whole = strcmp(q->name, access_cluster.text) == 0;
    if (r->whole && !gate_reads_whole_audit(c, r->session)) {
        return status_fail(msg, STATUS_DENIED,
                           "the whole audit log requires audit.read in the cluster; ask for the "
                           "records of a namespace");
    }
    if (q->name[0] != '\0' && !r->whole) {
        TRY(name_parse("namespace", q->name, strlen(q->name), &r->space, msg));
        if (!access_has_namespace(&core_catalog(c)->access, q->name)) {
            return status_fail(msg, STATUS_NOT_FOUND,
                               "no namespace is named %s; see skep namespace list", q->name);
        }
    }
    r->number = q->newest ? UINT64_MAX : 0;
    if (q->after[0] != '\0') {
        TRY(status_prefix(msg, unit_parse(UNIT_COUNT, q->after, strlen(q->after), &after, msg),
                          "after"));
        r->number = q->newest ? after - (after > 0) : after + (after < UINT64_MAX);
    }
    TRY(filter_take("user", q->user, r->filter.user, msg));
    TRY(filter_take("action", q->action, r->filter.action, msg));
    return filter_take("object", q->object, r->filter.object, msg);
}

void audit_owners_query(struct server *s, struct session *from, const struct message *m)
{
    struct errmsg msg = {.text = ""};
    struct audit_reader r = {.session = from->handle,
                             .request = m->request,
                             .since_ms = m->query.since_ms,
                             .of_namespaces = true,
                             .newest = m->query.newest,
                             .limit = m->query.limit,
                             .user = from->who.name};
    struct status status = reader_fill(&r, &m->query, s->core, &msg);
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
    return text == nullptr ? "" : text;
}

static uint64_t number_of(const json_t *record, const char *key)
{
    return (uint64_t)json_integer_value(json_object_get(record, key));
}

/* A backup has the data of every namespace, so the owner of a private namespace learns of it. A
 * namespace does not inherit the records of a deleted namespace with the same name. */
static bool owner_reads(const struct core *c, const struct audit_reader *r,
                        const struct audit_line *line)
{
    const bool backup =
        strcmp(line->action, "backup_get") == 0 || strcmp(line->action, "backup.schedule") == 0;
    const struct name space = backup ? r->space : audit_filter_namespace(line);
    const struct access *access = &core_catalog(c)->access;
    const struct access_namespace *n = access_namespace_find(access, space.text);
    struct access_scope scope = {.text = ""};
    memcpy(scope.text, space.text, sizeof space.text);
    return (r->space.text[0] == '\0' || strcmp(r->space.text, space.text) == 0) &&
           access_has_namespace(access, space.text) &&
           (n == nullptr || line->time_ms >= n->time_ms) &&
           (!backup || (n != nullptr && n->is_private)) && gate_reads_audit(c, r->session, &scope);
}

static const char *unless_empty(const char *text)
{
    return text[0] == '\0' ? nullptr : text;
}

static bool record_shows(const struct core *c, const struct audit_reader *r, const json_t *record)
{
    const struct audit_line line = {.time_ms = number_of(record, "time_ms"),
                                    .who = text_of(record, "who"),
                                    .action = text_of(record, "action"),
                                    .object = text_of(record, "object"),
                                    .detail = text_of(record, "detail")};
    const struct audit_filter filter = {.user = unless_empty(r->filter.user),
                                        .object = unless_empty(r->filter.object),
                                        .action = unless_empty(r->filter.action),
                                        .space = unless_empty(r->space.text)};
    const uint64_t number = number_of(record, "number");
    return (r->newest ? number <= r->number : number >= r->number) && line.time_ms >= r->since_ms &&
           audit_filter_selects(&filter, &line) &&
           (r->whole ? gate_reads_whole_audit(c, r->session) : owner_reads(c, r, &line));
}

static void record_put(struct table *t, const json_t *record)
{
    static const char *const keys[] = {"number", "time_ms", "index",  "who",  "serial", "address",
                                       "action", "object",  "detail", "code", "count"};
    row_begin(t);
    for (size_t i = 0; i < countof(keys); i++) {
        if (json_is_integer(json_object_get(record, keys[i]))) {
            put_number(t, keys[i], number_of(record, keys[i]));
        } else {
            put(t, keys[i], VALUE_TEXT, text_of(record, keys[i]));
        }
    }
}

/* A page that lacks a record must not be sent, so a line that does not parse fills the table.
 * Returns the number of the first record; 0 if the reader wants none before it. */
static uint64_t records_select(const struct core *c, const struct audit_reader *r,
                               const struct buffer *lines, struct table *t)
{
    uint64_t first = 0;
    for (size_t at = 0; at < lines->size && !t->full;) {
        const char *line = (const char *)lines->data + at;
        const char *end = memchr(line, '\n', lines->size - at);
        const size_t size = end == nullptr ? lines->size - at : (size_t)(end - line);
        json_t *record = json_loadb(line, size, 0, nullptr);
        t->full = record == nullptr;
        if (at == 0 && number_of(record, "time_ms") >= r->since_ms) {
            first = number_of(record, "number");
        }
        if (record != nullptr && record_shows(c, r, record)) {
            record_put(t, record);
        }
        json_decref(record);
        at += size + 1;
    }
    for (size_t i = 0; r->newest && i < t->count / 2; i++) {
        const struct record row = t->rows[i];
        t->rows[i] = t->rows[t->count - 1 - i];
        t->rows[t->count - 1 - i] = row;
    }
    return first;
}

bool audit_owners_answer(struct audit_files *a, struct audit_reader *r, const struct buffer *lines,
                         uint64_t last)
{
    struct server *s = a->server;
    struct session *to = session_find(s, r->session);
    struct table t = {.count = 0};
    char next[24] = "";
    if (to == nullptr) {
        return true;
    }
    const uint64_t first = records_select(s->core, r, lines, &t);
    const struct audit_chain *chain = audit_files_chain(a);
    const bool more = r->newest ? first > 1 && first > chain->first : last < chain->number;
    const bool skips = more && t.count == 0 && !t.full && r->skips++ < SKIPS_MAX;
    if (!t.full && r->limit != 0 && t.count > r->limit) {
        t.count = r->limit;
        (void)snprintf(next, sizeof next, "%s", t.rows[t.count - 1].fields[0].value);
    } else if (more) {
        (void)snprintf(next, sizeof next, "%" PRIu64, r->newest ? first : last);
    }
    if (t.full) {
        session_records_fail(s, to, r->request, STATUS_NOMEM, "out of memory");
    } else if (skips) {
        r->number = r->newest ? first - 1 : last + 1;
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
