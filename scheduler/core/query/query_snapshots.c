/* What people ask about memory snapshots. */
#include "scheduler/core/model/node_snapshots.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/query/query_internal.h"

#include <stdio.h>
#include <string.h>

enum { KEY_NAME_BYTES = 64, REVISION_SHOWN = 12 };

static bool is_current(const struct core *c, const struct snapshot_report *s)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, s->function);
    return f != nullptr && digest_compare(&f->current, &s->revision) == 0;
}

/* What its instances run in: "cell", or which gVisor. */
static const char *sandbox_of(const struct snapshot_report *s)
{
    for (size_t k = 0; s != nullptr && k < s->key_count; k++) {
        if (strcmp(s->key[k].key, "sandbox") == 0) {
            return s->key[k].value;
        }
    }
    return "";
}

/* An instance that was not restored, or not frozen, leaves its last words here. */
static bool quotes(const struct snapshot_report *s)
{
    return s != nullptr && (s->state == SNAPSHOT_REFUSED || s->state == SNAPSHOT_QUARANTINED);
}

static void snapshot_row(const struct core *c, struct table *t, const struct node *n,
                         const struct snapshot_report *s)
{
    char why[SNAPSHOT_TEXT_BYTES];
    (void)snprintf(why, sizeof why, "%s", s->why);
    const struct catalog_function *f = catalog_function_find(&c->catalog, s->function);
    if (quotes(s) && (f == nullptr || catalog_revision_find(f, &s->revision) == nullptr)) {
        quote_erase(why, sizeof why); /* The name may be another function's by now. */
    } else if (quotes(s)) {
        gate_cut_words(c, s->function, why);
    }
    row_begin_by(t, n->name);
    put(t, "function", VALUE_TEXT, s->function);
    put_digest(t, "revision", &s->revision);
    put_bool(t, "current", is_current(c, s));
    put(t, "node", VALUE_TEXT, n->name);
    put(t, "state", VALUE_TEXT, snapshot_state_name(s->state));
    put(t, "why", VALUE_TEXT, why);
    put_number(t, "memory_bytes", s->memory_bytes);
    put_number(t, "stored_bytes", s->stored_bytes);
    put_number(t, "made_ms", s->made_ms);
    put_number(t, "used_ms", s->used_ms);
    put_number(t, "uses", s->uses);
}

/* The parts of the key, each as key_NAME: "GPU driver" is key_gpu_driver. */
static void put_key(struct table *t, const struct snapshot_report *s)
{
    for (size_t k = 0; k < s->key_count; k++) {
        char name[KEY_NAME_BYTES];
        (void)snprintf(name, sizeof name, "key_%s", s->key[k].key);
        for (char *at = name; *at != '\0'; at++) {
            *at = *at == ' ' ? '_' : *at >= 'A' && *at <= 'Z' ? (char)(*at - 'A' + 'a') : *at;
        }
        const char *copy = arena_text(&t->arena, name, strlen(name));
        t->full = t->full || copy == nullptr;
        put(t, copy == nullptr ? "" : copy, VALUE_TEXT, s->key[k].value);
    }
}

/* function "": all. */
static void snapshot_rows(const struct core *c, struct table *t, const char *function, bool keys)
{
    for (const struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        for (size_t k = 0; k < n->snapshots.snapshots_count; k++) {
            const struct snapshot_report *s = &n->snapshots.snapshots[k];
            if (function[0] == '\0' ? gate_sees(c, s->function)
                                    : strcmp(function, s->function) == 0) {
                snapshot_row(c, t, n, s);
                if (keys) {
                    put_key(t, s);
                } else {
                    put(t, "sandbox", VALUE_TEXT, sandbox_of(s));
                }
            }
        }
    }
}

/* Memory snapshots on all nodes: of one function, or of all without a name. */
struct status ask_snapshots(const struct core *c, const struct query *q, struct table *t,
                            struct errmsg *msg)
{
    snapshot_rows(c, t, q->name, false);
    const struct catalog_function *ignored;
    return t->count > 0 || q->name[0] == '\0' ? status_ok()
                                              : find_function(c, q->name, &ignored, msg);
}

/* One function's memory snapshots, with the parts of their keys. */
struct status ask_snapshot(const struct core *c, const struct query *q, struct table *t,
                           struct errmsg *msg)
{
    snapshot_rows(c, t, q->name, true);
    if (t->count > 0 || t->pages > 0) {
        return status_ok();
    }
    const struct catalog_function *ignored;
    TRY(find_function(c, q->name, &ignored, msg));
    return status_fail(msg, STATUS_NOT_FOUND,
                       "no node has a memory snapshot of %.80s; see skep snapshot why %.80s",
                       q->name, q->name);
}

static int progress_of(const struct snapshot_report *s)
{
    return s == nullptr                   ? 0
           : s->state == SNAPSHOT_OFFERED ? 3
           : s->state == SNAPSHOT_MAKING  ? 2
                                          : 1;
}

void put_snapshot_state(const struct core *c, struct table *t, const struct catalog_revision *r)
{
    if (!snapshot_is_wanted(&r->spec)) {
        return;
    }
    const struct snapshot_report *best = nullptr;
    for (const struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        const struct snapshot_report *s = node_ready(n) ? node_snapshot_find(n, &r->id) : nullptr;
        best = progress_of(s) > progress_of(best) ? s : best;
    }
    char why[SNAPSHOT_TEXT_BYTES];
    (void)snprintf(why, sizeof why, "%s", best != nullptr ? best->why : "");
    if (quotes(best)) {
        gate_cut_words(c, r->spec.name, why);
    }
    put(t, "snapshot_state", VALUE_TEXT,
        best != nullptr ? snapshot_state_name(best->state) : "none");
    put(t, "snapshot_why", VALUE_TEXT, why);
}

/* ---- Why an instance would start cold ---- */

static const struct snapshot_report *other_revision(const struct node *n, const char *function)
{
    for (size_t k = 0; k < n->snapshots.snapshots_count; k++) {
        const struct snapshot_report *s = &n->snapshots.snapshots[k];
        if (s->state == SNAPSHOT_OFFERED && strcmp(s->function, function) == 0) {
            return s;
        }
    }
    return nullptr;
}

/* Of a node that offers none of the revision. */
static void explain_cold(const struct node *n, const struct catalog_revision *r, char *out,
                         size_t out_size)
{
    const struct snapshot_report *s = node_snapshot_find(n, &r->id);
    const struct snapshot_report *other = other_revision(n, r->spec.name);
    if (!snapshot_is_wanted(&r->spec)) {
        (void)snprintf(out, out_size, "the manifest does not ask for one (snapshot: memory)");
    } else if (!n->snapshots_said) {
        (void)snprintf(out, out_size, "the node's agent has not reported on snapshots");
    } else if (s != nullptr && s->state == SNAPSHOT_MAKING) {
        (void)snprintf(out, out_size, "no snapshot yet: it is being created%s%s",
                       s->why[0] == '\0' ? "" : ": ", s->why);
    } else if (s != nullptr) {
        (void)snprintf(out, out_size, "the snapshot is %s: %s", snapshot_state_name(s->state),
                       s->why);
    } else if (other != nullptr) {
        char revision[DIGEST_STRING_BYTES];
        digest_format(&other->revision, revision);
        (void)snprintf(out, out_size,
                       "no snapshot of this revision yet: the code no longer matches the snapshot "
                       "of revision %.*s",
                       REVISION_SHOWN, revision);
    } else {
        (void)snprintf(out, out_size, "no snapshot yet: the first start on the node creates it");
    }
}

void why_no_snapshot(const struct core *c, const char *function, struct table *t)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, function);
    const struct catalog_revision *r = f != nullptr ? catalog_current(f) : nullptr;
    const struct node *first = nullptr;
    size_t count = 0;
    for (const struct node *n = c->nodes; r != nullptr && n != nullptr; n = n->hh.next) {
        if (node_ready(n) && quotes(node_snapshot_find(n, &r->id))) {
            first = count++ == 0 ? n : first;
        }
    }
    if (first == nullptr) {
        return;
    }
    char why[2 * SNAPSHOT_TEXT_BYTES], text[3 * SNAPSHOT_TEXT_BYTES];
    explain_cold(first, r, why, sizeof why);
    gate_cut_words(c, function, why);
    (void)snprintf(text, sizeof text, "instances start cold on %zu node%s; on %s, %s", count,
                   count == 1 ? "" : "s", first->name, why);
    row_begin(t);
    put_number(t, "time_ms", t->now.unix_ms);
    put(t, "subject", VALUE_TEXT, function);
    put(t, "decision", VALUE_TEXT, text);
}

/* What an instance of the current revision would start from, on each node. */
struct status ask_snapshot_why(const struct core *c, const struct query *q, struct table *t,
                               struct errmsg *msg)
{
    const struct catalog_function *f;
    TRY(find_function(c, q->name, &f, msg));
    const struct catalog_revision *r = catalog_current(f);
    for (const struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        char why[2 * SNAPSHOT_TEXT_BYTES] = "";
        bool ready = node_ready(n), offers = ready && node_offers_snapshot(n, r);
        if (!ready) {
            (void)snprintf(why, sizeof why, "the node accepts no instances now");
        } else if (!offers) {
            explain_cold(n, r, why, sizeof why);
        } else {
            (void)snprintf(why, sizeof why, "%s", node_snapshot_find(n, &r->id)->why);
        }
        if (quotes(node_snapshot_find(n, &r->id))) {
            gate_cut_words(c, f->name, why);
        }
        row_begin_by(t, n->name);
        put(t, "function", VALUE_TEXT, f->name);
        put_digest(t, "revision", &r->id);
        put(t, "node", VALUE_TEXT, n->name);
        put(t, "start", VALUE_TEXT, offers ? "from memory" : ready ? "cold" : "none");
        put(t, "sandbox", VALUE_TEXT, sandbox_of(node_snapshot_find(n, &r->id)));
        put(t, "why", VALUE_TEXT, why);
    }
    return status_ok();
}
