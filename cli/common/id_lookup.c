#include "cli/common/id_lookup.h"

#include "common/short_id.h"

#include <stdcountof.h>
#include <string.h>

enum { SHOWN_MAX = 5, DURABLE_MATCHES_MAX = 10 /* of the leader */, FAILURES_MAX = 1000 };

/* Queries whose rows have IDs in a field. Only the first one selects by the text itself. */
static const struct id_lookup_source {
    char prefix;
    const char *query, *field;
} sources[] = {
    {INVOCATION_PREFIX, "invocation", "invocation"},
    {INVOCATION_PREFIX, "failures", "invocation"},
    {INSTANCE_PREFIX, "instances", "instance"},
    {INSTANCE_PREFIX, "failures", "instance"},
    {INSTANCE_PREFIX, "why", "subject"},
};

struct id_lookup {
    const char *text, *in;
    struct short_id wanted;
    char found[SHOWN_MAX][ID_STRING_BYTES];
    size_t count;
    bool more;
    bool elsewhere; /* A match is in another namespace. */
    bool is_whole;
};

static void row_take(struct id_lookup *l, const struct id_lookup_source *from,
                     const struct record *row)
{
    const char *text = record_value(row, from->field), *function = record_value(row, "function");
    struct id128 id;
    struct name space;
    qname_namespace(function, &space);
    if (!status_is_ok(id_parse(text, from->prefix, &id, nullptr)) ||
        !short_id_matches(&l->wanted, id)) {
        return;
    }
    if (l->in != nullptr && (function[0] == '\0' || strcmp(space.text, l->in) != 0)) {
        l->elsewhere = l->elsewhere || function[0] != '\0';
        return;
    }
    for (size_t i = 0; i < l->count; i++) {
        if (strcmp(l->found[i], text) == 0) {
            return;
        }
    }
    l->more = l->more || l->count == SHOWN_MAX;
    if (l->count < SHOWN_MAX) {
        id_format(id, from->prefix, l->found[l->count++]);
    }
}

static struct status source_search(struct id_lookup *l, struct client *c,
                                   const struct id_lookup_source *from, struct errmsg *msg)
{
    struct arena a = {};
    struct records rows = {.rows_count = 0};
    const struct query q = {.what = from->query,
                            .name = from == sources ? l->text : "",
                            .space = l->is_whole ? nullptr : l->in,
                            .limit = strcmp(from->query, "failures") == 0 ? FAILURES_MAX : 0};
    const struct status s = cli_records_query(c, q, &a, &rows, msg);
    for (size_t i = 0; status_is_ok(s) && i < rows.rows_count; i++) {
        row_take(l, from, &rows.rows[i]);
    }
    l->more = l->more || (from == sources && rows.rows_count >= DURABLE_MATCHES_MAX);
    arena_close(&a);
    return s;
}

static struct status lookup_end(const struct id_lookup *l, struct errmsg *msg)
{
    if (l->count == 1 && !l->more) {
        return status_ok();
    }
    if (l->count == 0 && !l->more) {
        return status_fail(msg, STATUS_NOT_FOUND, "no %s matches %.40s%s%s",
                           l->text[0] == INSTANCE_PREFIX ? "instance" : "invocation", l->text,
                           l->in != nullptr ? " in namespace " : "; give the whole ID",
                           l->in != nullptr ? l->in : "");
    }
    char list[SHOWN_MAX * (ID_STRING_BYTES + 2)] = "";
    for (size_t i = 0, used = 0; i < l->count; i++) {
        used += (size_t)snprintf(list + used, sizeof list - used, "%s %s", i == 0 ? "" : ",",
                                 l->found[i]);
    }
    return status_fail(msg, STATUS_INVALID, "%.30s is ambiguous; it matches%s%s", l->text, list,
                       l->more ? " and more" : "");
}

static struct status durable_find(const struct cli *cli, struct client *c, const char *text,
                                  struct id128 *out, struct errmsg *msg)
{
    struct id_lookup l = {.text = text, .in = cli->options.in};
    const struct status whole = id_parse(text, INVOCATION_PREFIX, out, msg);
    const bool is_short = strlen(text) < ID_STRING_BYTES - 1;
    if (status_is_ok(whole) ? l.in == nullptr
                            : !is_short || strncmp(text, "v-", ID_PREFIX_BYTES) != 0) {
        return whole;
    }
    /* The leader matches the text, so `wanted` stays empty. */
    TRY(source_search(&l, c, sources, msg));
    TRY(lookup_end(&l, msg));
    return id_parse(l.found[0], INVOCATION_PREFIX, out, msg);
}

bool invocation_find(struct cli *cli, struct client *c, const char *text, struct id128 *out,
                     int *code)
{
    struct errmsg msg = {.text = ""};
    const struct status s = durable_find(cli, c, text, out, &msg);
    *code = status_is_ok(s) ? *code : cli_fail(s, msg.text);
    return status_is_ok(s);
}

struct status id_lookup_subject(const struct cli *cli, struct client *c, const char **subject,
                                char whole[ID_STRING_BYTES], struct errmsg *msg)
{
    struct id_lookup l = {.text = *subject, .in = cli->options.in};
    struct id128 id;
    if (!short_id_is_no_name(l.text) || !short_id_parse(l.text, l.text[0], &l.wanted)) {
        return status_ok();
    }
    l.is_whole = status_is_ok(id_parse(l.text, l.text[0], &id, nullptr));
    if (l.is_whole && l.in == nullptr) {
        return status_ok();
    }
    for (const struct id_lookup_source *from = sources; from < sources + countof(sources); from++) {
        const struct status s =
            from->prefix == l.text[0] ? source_search(&l, c, from, msg) : status_ok();
        TRY(s.code == STATUS_NOT_FOUND || (l.is_whole && s.code == STATUS_DENIED) ? status_ok()
                                                                                  : s);
    }
    if (l.is_whole && !l.elsewhere) { /* It may be of a call or an instance that no list has. */
        return status_ok();
    }
    TRY(lookup_end(&l, msg));
    *subject = memcpy(whole, l.found[0], ID_STRING_BYTES);
    return status_ok();
}
