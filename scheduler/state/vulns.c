#include "scheduler/state/vulns.h"

#include "common/share.h"
#include "common/units.h"
#include "scheduler/state/settings.h"

#include <stdio.h>
#include <string.h>

/* New findings leave an eighth free, so that a full namespace still follows its open findings. */
enum { NEW_FINDINGS_BYTES_MAX = FINDINGS_BYTES_MAX / 8 * 7 };

struct vulns *vulns_of(struct catalog *c)
{
    if (c->vulns == nullptr) {
        c->vulns = mem_must(mem_zalloc(1, sizeof *c->vulns));
    }
    return c->vulns;
}

/* ---- The inventories of a finding ---- */

/* The offset of the digest; the list's size without it. */
static size_t inventory_offset(const struct state_finding *r, const struct digest *inventory)
{
    size_t at = 0;
    while (at < r->inventories.size &&
           memcmp(r->inventories.data + at, inventory->v, DIGEST_BYTES) != 0) {
        at += DIGEST_BYTES;
    }
    return at;
}

static void inventory_append(struct vulns *v, struct state_finding *r, const struct digest *d)
{
    const size_t size = r->inventories.size;
    uint8_t *all =
        mem_must(mem_realloc((void *)(uintptr_t)r->inventories.data, size + DIGEST_BYTES));
    memcpy(all + size, d->v, DIGEST_BYTES);
    r->inventories = bytes_of(all, size + DIGEST_BYTES);
    finding_space_find(v, r->space)->bytes += DIGEST_BYTES;
    v->bytes += DIGEST_BYTES;
}

static void inventory_drop(struct vulns *v, struct finding_space *s, struct state_finding *r,
                           size_t offset)
{
    uint8_t *all = (uint8_t *)(uintptr_t)r->inventories.data;
    r->inventories.size -= DIGEST_BYTES;
    memmove(all + offset, all + offset + DIGEST_BYTES, r->inventories.size - offset);
    s->bytes -= DIGEST_BYTES;
    v->bytes -= DIGEST_BYTES;
}

/* ---- Reports ---- */

struct status vuln_report_check(const struct vuln_report *r, struct errmsg *msg)
{
    if (r->matches_count > VULN_REPORT_MATCHES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "matches: %zu, at most %d are allowed in a message",
                           r->matches_count, VULN_REPORT_MATCHES_MAX);
    }
    for (size_t i = 0; i < r->matches_count; i++) {
        const struct vuln_match *m = &r->matches[i];
        const char *wrong = !vuln_id_is_valid(m->id)                                   ? "id"
                            : m->package[0] == '\0' || !vuln_text_is_valid(m->package) ? "package"
                            : !vuln_text_is_valid(m->aliases)                          ? "aliases"
                            : !vuln_text_is_valid(m->installed)                        ? "installed"
                            : !vuln_text_is_valid(m->fixed)                            ? "fixed"
                            : !vuln_text_is_valid(m->summary)                          ? "summary"
                            : m->severity > VULN_CRITICAL                              ? "severity"
                                                                                       : nullptr;
        if (wrong != nullptr) {
            return status_fail(msg, STATUS_INVALID, "matches[%zu].%s is malformed", i, wrong);
        }
    }
    return status_ok();
}

/* A report as it is applied to one namespace. */
struct intake {
    struct catalog *catalog;
    struct catalog_inventory *inventory;
    const struct scan_targets *targets;
    const char *space;
    uint32_t refused; /* new findings that did not fit */
    bool incomplete;  /* an open finding could not note the inventory */
};

/* Drops the namespace's oldest closed findings until the bytes fit. */
static bool space_make(struct vulns *v, const char *space, uint64_t bytes, uint64_t limit)
{
    for (;;) {
        struct finding_space *s = finding_space_find(v, space);
        const struct share_use use = {(s == nullptr ? 0 : s->bytes) + bytes, v->bytes + bytes};
        const bool fits = share_fits(use, limit);
        if (fits || s == nullptr || s->closed == nullptr) {
            return fits;
        }
        finding_remove(v, s, s->closed);
        v->forgotten++;
    }
}

/* A new namespace does not inherit the findings of a deleted namespace of its name. */
static bool may_continue(const struct catalog *c, const struct state_finding *r)
{
    const struct access_namespace *n;
    HASH_FIND_STR(c->access.namespaces, r->space, n);
    return r->closed_ms == 0 || (c->time_ms < r->closed_ms + VULN_REOPEN_MS &&
                                 (n == nullptr || n->time_ms <= r->found_ms));
}

/* An advisory may get its CVE number after it was first reported. */
static struct catalog_finding *match_find(const struct intake *in, const struct vuln_match *m)
{
    const struct finding_space *s = finding_space_find(in->catalog->vulns, in->space);
    struct catalog_finding *f = finding_find(s, m->id, m->package);
    char alias[VULN_ID_BYTES_MAX + 1];
    for (const char *rest = m->aliases; f == nullptr && vuln_alias_next(&rest, alias);) {
        f = strncmp(alias, "CVE-", 4) == 0 ? nullptr : finding_find(s, alias, m->package);
    }
    return f != nullptr && may_continue(in->catalog, &f->record) ? f : nullptr;
}

static struct catalog_finding *match_open(struct intake *in, const struct vuln_match *m,
                                          enum vuln_severity severity)
{
    struct vulns *v = in->catalog->vulns;
    struct catalog_finding *f = match_find(in, m);
    if (f != nullptr && f->record.closed_ms != 0) {
        struct finding_space *s = finding_space_find(v, in->space);
        DL_DELETE(s->closed, f);
        DL_APPEND(s->open, f);
        f->record.closed_ms = 0;
        f->record.due_ms = 0;
    }
    if (f != nullptr) {
        return f;
    }
    if (!space_make(v, in->space, FINDING_BYTES + DIGEST_BYTES, NEW_FINDINGS_BYTES_MAX)) {
        in->refused++;
        v->forgotten++;
        return nullptr;
    }
    return finding_add(v, &(struct state_finding){.space = in->space,
                                                  .id = m->id,
                                                  .package = m->package,
                                                  .severity = severity,
                                                  .first_severity = severity,
                                                  .found_ms = in->catalog->time_ms,
                                                  .raised_ms = in->catalog->time_ms});
}

static void affected_note(struct state_finding *r, const struct scan_targets *targets)
{
    char names[VULN_TEXT_BYTES_MAX + 1];
    if (finding_affected(r, targets, true, names) > 0) {
        finding_text_set(&r->affected, names);
    }
}

static void match_take(struct intake *in, const struct vuln_match *m)
{
    struct vulns *v = in->catalog->vulns;
    const enum vuln_severity severity = m->exploited                  ? VULN_CRITICAL
                                        : m->severity == VULN_UNRATED ? VULN_HIGH
                                                                      : m->severity;
    struct catalog_finding *f = match_open(in, m, severity);
    if (f == nullptr) {
        return;
    }
    struct state_finding *r = &f->record;
    if (m->exploited && !r->exploited) {
        const struct vuln_deadlines d = vuln_deadlines_of(in->catalog);
        finding_lateness_keep(in->catalog, r, &d);
    }
    if (m->exploited && !r->exploited && r->rating != VULN_CRITICAL) {
        r->rating = VULN_UNRATED; /* The rating did not know of the attacks. */
    }
    if (severity > r->severity) {
        r->severity = severity;
        r->raised_ms = in->catalog->time_ms;
    }
    r->exploited = r->exploited || m->exploited;
    r->withdrawn = false;
    finding_text_set(&r->aliases, m->aliases);
    finding_text_set(&r->installed, m->installed);
    finding_text_set(&r->fixed, m->fixed);
    finding_text_set(&r->summary, m->summary);
    if (inventory_offset(r, &in->inventory->digest) < r->inventories.size) {
        return;
    }
    if (space_make(v, in->space, DIGEST_BYTES, FINDINGS_BYTES_MAX)) {
        inventory_append(v, r, &in->inventory->digest);
    } else {
        in->incomplete = true;
    }
    if (r->affected[0] == '\0') {
        affected_note(r, in->targets);
    }
}

/* A report replaces the last one of its inventory. */
static void report_begin(struct intake *in)
{
    struct vulns *v = in->catalog->vulns;
    struct finding_space *s = finding_space_find(v, in->space);
    for (struct catalog_finding *f = s == nullptr ? nullptr : s->open; f != nullptr; f = f->next) {
        const size_t at = inventory_offset(&f->record, &in->inventory->digest);
        if (at < f->record.inventories.size) {
            inventory_drop(v, s, &f->record, at);
            f->record.withdrawn = true;
        }
    }
}

struct status vulns_apply_report(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct vuln_report *r = cmd->command_vuln_report.report;
    struct catalog_inventory *i = inventories_find(c, &r->inventory);
    TRY(vuln_report_check(r, msg));
    if (i == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "nothing has this inventory any more");
    }
    if (r->offset != 0 && r->offset != i->matches) {
        return status_fail(msg, STATUS_CONFLICT, "another scan is reporting the same inventory");
    }
    struct scan_targets targets;
    scan_targets_list_of(c, i, &targets);
    struct intake in = {.catalog = c, .inventory = i, .targets = &targets};
    for (const struct scan_target *t = targets.items;
         t != nullptr && t < targets.items + targets.count; t++) {
        if (t->inventory != i || (in.space != nullptr && strcmp(in.space, t->space.text) == 0)) {
            continue;
        }
        in.space = t->space.text;
        if (r->offset == 0) {
            report_begin(&in);
        }
        for (size_t k = 0; k < r->matches_count; k++) {
            match_take(&in, &r->matches[k]);
        }
    }
    scan_targets_close(&targets);
    /* No time is noted from the first message that was not recorded whole. */
    i->scanned_ms = in.incomplete || (r->offset != 0 && i->scanned_ms == 0) ? 0 : c->time_ms;
    i->partial = r->partial;
    i->matches = r->offset + (uint32_t)r->matches_count;
    i->unfixed = r->unfixed;
    return in.refused == 0 && !in.incomplete
               ? status_ok()
               : status_fail(msg, STATUS_OK,
                             "a namespace has reached its limit of findings, so some were not "
                             "recorded; fix open findings, then scan again");
}

/* ---- The end of a scan ---- */

static void finding_close(struct catalog *c, struct finding_space *s, struct catalog_finding *f,
                          const struct vuln_deadlines *deadlines)
{
    while (f->record.inventories.size > 0) {
        inventory_drop(c->vulns, s, &f->record, f->record.inventories.size - DIGEST_BYTES);
    }
    f->record.due_ms = finding_due_ms(&f->record, deadlines);
    f->record.closed_ms = c->time_ms;
    DL_DELETE(s->open, f);
    DL_APPEND(s->closed, f);
}

static void finding_prune(struct vulns *v, struct finding_space *s, struct state_finding *r,
                          const struct scan_targets *targets)
{
    for (size_t end = r->inventories.size; end > 0; end -= DIGEST_BYTES) {
        struct digest inventory;
        const struct scan_target *first;
        memcpy(inventory.v, r->inventories.data + end - DIGEST_BYTES, DIGEST_BYTES);
        if (scan_targets_find(targets, &inventory, r->space, &first) == 0) {
            inventory_drop(v, s, r, end - DIGEST_BYTES);
        }
    }
    affected_note(r, targets);
}

/* Returns how many findings it has closed. */
static unsigned space_settle(struct catalog *c, struct finding_space *s,
                             const struct scan_targets *targets)
{
    const struct vuln_deadlines deadlines = vuln_deadlines_of(c);
    struct catalog_finding *f, *next;
    unsigned closed = 0;
    DL_FOREACH_SAFE(s->open, f, next) {
        finding_prune(c->vulns, s, &f->record, targets);
        if (f->record.inventories.size == 0 && !s->unscanned) {
            finding_close(c, s, f, &deadlines);
            closed++;
        }
    }
    s->unscanned = false;
    const uint64_t setting = setting_duration_ms(catalog_setting_find(c, AUDIT_KEEP_SETTING, ""));
    const uint64_t keep_ms = setting > AUDIT_KEEP_MS ? setting : AUDIT_KEEP_MS;
    for (f = s->closed; f != nullptr && c->time_ms - f->record.closed_ms > keep_ms; f = next) {
        next = f->next;
        finding_remove(c->vulns, s, f);
    }
    return closed;
}

/* The findings of an unused inventory are dropped, so after a rollback it needs another scan. */
static void unused_forget(struct vulns *v, const struct scan_targets *targets)
{
    struct catalog_inventory *i = v->inventories.inventories;
    for (; i != nullptr; i = i->hh.next) {
        const struct scan_target *t;
        (void)scan_targets_find(targets, &i->digest, "", &t);
        i->scanned_ms = t != nullptr && t->inventory == i ? i->scanned_ms : 0;
    }
}

struct status vulns_apply_scan(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    struct name scanner;
    const char *name = cmd->command_vuln_scan.scanner;
    TRY(name_parse("scanner", name, strlen(name), &scanner, msg));
    struct vulns *v = vulns_of(c);
    struct finding_space *s, *next;
    struct scan_targets targets;
    unsigned closed = 0, waiting = 0;
    inventories_sweep(c);
    scan_targets_list(c, &targets);
    for (size_t k = 0; k < targets.count; k++) {
        const struct scan_target *t = &targets.items[k];
        s = finding_space_find(v, t->space.text);
        if (s != nullptr && !s->unscanned && t->inventory != nullptr && !t->earlier &&
            !scan_target_is_scanned(t)) {
            s->unscanned = true;
            waiting++;
        }
    }
    HASH_ITER(hh, v->spaces, s, next) {
        closed += space_settle(c, s, &targets);
    }
    unused_forget(v, &targets);
    scan_targets_close(&targets);
    v->scanned_ms = c->time_ms;
    v->scanner = scanner;
    (void)snprintf(v->scanned_by, sizeof v->scanned_by, "%s", cmd->by == nullptr ? "" : cmd->by);
    return status_fail(msg, STATUS_OK, "%u closed%s", closed,
                       waiting == 0 ? ""
                                    : "; none was closed in a namespace with an inventory that "
                                      "this scan has missed");
}

void vulns_follow(struct catalog *c, const struct command *cmd)
{
    inventories_follow(c, cmd);
    if (cmd->type != COMMAND_NAMESPACE_END || c->vulns == nullptr) {
        return;
    }
    const struct vuln_deadlines deadlines = vuln_deadlines_of(c);
    struct finding_space *s = finding_space_find(c->vulns, cmd->command_namespace_end.name);
    while (s != nullptr && s->open != nullptr) {
        finding_close(c, s, s->open, &deadlines);
    }
}

/* ---- Ratings and exceptions ---- */

static struct status decision_check(const struct command_vuln_decision *d, struct errmsg *msg)
{
    if (d->reason[0] == '\0' || !vuln_text_is_valid(d->reason)) {
        return status_fail(msg, STATUS_INVALID, "reason: write one line of at most %d bytes",
                           VULN_TEXT_BYTES_MAX);
    }
    if (d->for_ms > VULN_EXCEPTION_MS_MAX) {
        return status_fail(msg, STATUS_INVALID, "for: an exception lasts at most 365d");
    }
    return d->severity <= VULN_CRITICAL ? status_ok()
                                        : status_fail(msg, STATUS_INVALID, "severity: not known");
}

static void decision_take(const struct catalog *c, const struct command *cmd,
                          struct state_finding *r)
{
    const struct command_vuln_decision *d = &cmd->command_vuln_decision;
    const struct vuln_deadlines deadlines = vuln_deadlines_of(c);
    finding_lateness_keep(c, r, &deadlines);
    if (d->exception) {
        r->exception_until_ms = c->time_ms + d->for_ms;
        finding_text_set(&r->exception_by, cmd->by);
        finding_text_set(&r->exception_reason, d->reason);
    } else {
        r->rating = d->severity;
        r->rated_ms = c->time_ms;
        finding_text_set(&r->rated_by, cmd->by);
        finding_text_set(&r->rating_reason, d->reason);
    }
}

struct status vulns_apply_decision(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_vuln_decision *d = &cmd->command_vuln_decision;
    unsigned count = 0;
    TRY(decision_check(d, msg));
    for (struct finding_space *s = c->vulns == nullptr ? nullptr : c->vulns->spaces; s != nullptr;
         s = s->hh.next) {
        const char *scope = s->name.text[0] == '\0' ? access_cluster.text : s->name.text;
        struct catalog_finding *f =
            d->scope[0] == '\0' || strcmp(d->scope, scope) == 0 ? s->open : nullptr;
        for (; f != nullptr; f = f->next) {
            struct state_finding *r = &f->record;
            /* Ending an exception must not record one. */
            const bool idle = d->exception && d->for_ms == 0 && r->exception_until_ms <= c->time_ms;
            if (!idle && finding_is_named(r, d->id) &&
                (d->package[0] == '\0' || strcmp(d->package, r->package) == 0)) {
                decision_take(c, cmd, r);
                count++;
            }
        }
    }
    char quoted[QUOTE_STRING_BYTES];
    text_quote(d->id, strlen(d->id), quoted);
    return count > 0 ? status_fail(msg, STATUS_OK, "%u finding%s", count, count == 1 ? "" : "s")
                     : status_fail(msg, STATUS_NOT_FOUND,
                                   "no %s finding matches \"%s\"; see skep vuln list",
                                   d->exception && d->for_ms == 0 ? "excepted" : "open", quoted);
}
