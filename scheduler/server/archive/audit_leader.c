/* What the leader decides about the audit log: when a majority has stored a segment, when the head
 * is signed and the open segment closed, and which records have been kept long enough. */
#include "common/audit/audit_head.h"
#include "common/dates.h"
#include "common/hex.h"
#include "common/log.h"
#include "scheduler/backup/target.h"
#include "scheduler/core/access/audit.h"
#include "scheduler/server/archive/audit_internal.h"
#include "scheduler/server/archive/backup_settings.h"
#include "scheduler/server/members/seals.h"
#include "scheduler/state/settings.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { FLUSHES_MAX = 8, HAVE_US = 2000000, RETRY_US = 2000000, SIGN_RETRY_US = 60 * 1000000 };
constexpr uint64_t TRIM_US = UINT64_C(3600) * 1000000;

/* A restored setting was not checked here, so the least counts in any case. */
static uint64_t setting_ms(const struct server *s, const char *key, uint64_t otherwise_ms,
                           uint64_t least_ms)
{
    uint64_t ms = 0;
    const char *text = catalog_setting_find(core_catalog(s->core), key, "");
    if (text[0] == '\0' ||
        !status_is_ok(unit_parse(UNIT_DURATION, text, strlen(text), &ms, nullptr))) {
        return otherwise_ms;
    }
    return ms > least_ms ? ms : least_ms;
}

/* ---- Who has stored what ---- */

void audit_leader_have(struct audit_files *a, uint64_t member, const struct audit_have *have)
{
    size_t count = have->counts_count < AUDIT_BATCH_MAX ? have->counts_count : AUDIT_BATCH_MAX;
    audit_owed_take(a, have->counts, count);
    struct audit_have_row *row = &a->haves[0];
    for (size_t i = 1; i < REPLICA_MEMBERS_MAX && row->member != member; i++) {
        if (a->haves[i].member == member || a->haves[i].until_us < row->until_us) {
            row = &a->haves[i];
        }
    }
    *row = (struct audit_have_row){.member = member,
                                   .stored = have->stored,
                                   .until_us = server_now(a->server).mono_us + HAVE_US};
}

static uint64_t stored_by(const struct audit_files *a, uint64_t member, uint64_t now_us)
{
    if (member == member_id_of(a->server->config->id.text)) {
        return audit_files_stored(a);
    }
    for (size_t i = 0; i < REPLICA_MEMBERS_MAX; i++) {
        if (a->haves[i].member == member && now_us < a->haves[i].until_us) {
            return a->haves[i].stored;
        }
    }
    return 0;
}

/* Up to which record a majority of the voters has the state's segments; 0: not its first. */
static uint64_t stored_by_most(const struct audit_files *a, uint64_t now_us)
{
    const struct audit_segment *oldest = audit_files_chain(a)->segments;
    if (oldest == nullptr || !oldest->closed) {
        return 0;
    }
    struct replica_member members[REPLICA_MEMBERS_MAX];
    uint64_t stored[REPLICA_MEMBERS_MAX], most = 0;
    size_t all = replica_members(a->server->replica, members), voters = 0;
    for (size_t i = 0; i < all; i++) {
        if (members[i].role == REPLICA_VOTER) {
            stored[voters++] = stored_by(a, members[i].id, now_us);
        }
    }
    for (size_t i = 0; i < voters; i++) {
        size_t have = 0;
        for (size_t k = 0; k < voters; k++) {
            have += stored[k] >= stored[i];
        }
        most = have > voters / 2 && stored[i] > most ? stored[i] : most;
    }
    return most >= oldest->span.last ? most : 0;
}

/* ---- Signed heads ---- */

struct status audit_leader_sign(const struct audit_files *a, bool of_export, struct buffer *out,
                                struct errmsg *msg)
{
    const struct server *s = a->server;
    const struct audit_chain *chain = audit_files_chain(a);
    const struct audit_head head = {.cluster = s->config->cluster,
                                    .first = chain->first,
                                    .number = chain->number,
                                    .head = chain->head,
                                    .time_ms = server_now(s).unix_ms,
                                    .of_export = of_export};
    TRY(audit_head_sign(&head, s->cert_pem, s->key_pem, out, msg));
    return buffer_put_u8(out, 0);
}

static struct status put(const struct scheduler_config *config, struct audit_putting *p)
{
    struct target *t = nullptr;
    TRY(target_open(&t, &p->target, &config->cluster, &p->canceled, &p->msg));
    struct status s = target_put(t, p->name, bytes_of(p->text.data, p->text.size), &p->msg);
    target_close(t);
    return s;
}

static void on_thread(void *data)
{
    struct audit_files *a = data;
    a->putting.status = put(a->server->config, &a->putting);
}

static void sign_end(struct audit_files *a)
{
    struct audit_putting *p = &a->putting;
    p->under_way = false;
    config_backup_close(&p->target);
    buffer_close(&p->text);
    if (status_is_ok(p->status)) {
        a->stats.signed_at_s = server_now(a->server).unix_ms / 1000;
    } else if (p->status.code != STATUS_CANCELED) {
        LOG_ERROR("the audit log's signed head was not stored", LOG_STR("why", p->msg.text));
        a->stats.head_failures++;
        a->signed_number = 0;
        a->sign_retry_us = server_now(a->server).mono_us + SIGN_RETRY_US;
    }
}

static void on_put(void *data)
{
    sign_end(data);
    (void)audit_files_ended(data);
}

/* The name does not begin as those of backups do, so that no listing of a bucket meets it. */
static void sign(struct audit_files *a, struct core_time now)
{
    struct server *s = a->server;
    struct audit_putting *p = &a->putting;
    const struct audit_chain *chain = audit_files_chain(a);
    char head[DIGEST_STRING_BYTES];
    struct date d;
    a->signed_us = now.mono_us;
    a->signed_number = chain->number;
    a->sign_retry_us = 0;
    hex_format(bytes_of(chain->head.v, DIGEST_BYTES), head);
    LOG_INFO("audit head", LOG_UINT("number", chain->number), LOG_STR("head", head));
    p->status = audit_leader_sign(a, false, &p->text, &p->msg);
    backup_settings_copy(s, &p->target);
    if (!status_is_ok(p->status) || p->target.to == nullptr) {
        sign_end(a);
        return;
    }
    p->text.data[p->text.size - 1] = '\n';
    date_of_unix(now.unix_ms / 1000, &d);
    (void)snprintf(
        p->name, sizeof p->name, "audit.%s-%04u%02u%02uT%02u%02u%02uZ-%" PRIu64 AUDIT_HEAD_SUFFIX,
        s->config->cluster.text, d.year, d.month, d.day, d.hour, d.minute, d.second, chain->number);
    p->under_way = true;
    p->status = status_fail(&p->msg, STATUS_UNAVAILABLE, "cannot start a thread");
    p->offload = (struct offload){.work = on_thread, .done = on_put, .data = a};
    if (!status_is_ok(offload_start(&p->offload, s->loop, &p->msg))) {
        sign_end(a);
    }
}

/* An old open segment counts too: no scheduler may have led for a whole interval. */
static void sign_when_due(struct audit_files *a, struct core_time now)
{
    const struct audit_chain *chain = audit_files_chain(a);
    const struct audit_segment *newest =
        chain->segments == nullptr ? nullptr : chain->segments->prev;
    uint64_t every_ms = setting_ms(a->server, AUDIT_SIGN_SETTING, AUDIT_SIGN_MS, AUDIT_SIGN_MS_MIN);
    uint64_t wall_ms = core_wall_ms(a->server->core, now);
    bool open = newest != nullptr && !newest->closed;
    bool old =
        open && wall_ms >= newest->span.first_ms && wall_ms - newest->span.first_ms >= every_ms;
    bool due = (old && !a->cut) || (now.mono_us - a->signed_us) / 1000 >= every_ms;
    bool again = a->sign_retry_us != 0 && now.mono_us >= a->sign_retry_us;
    a->cut = open && (a->cut || due);
    if ((due || again) && chain->number != a->signed_number && !a->putting.under_way) {
        sign(a, now);
    }
}

/* ---- The command ---- */

static void on_committed(void *data, struct status s, const char *, uint64_t)
{
    struct audit_files *a = data;
    a->proposing = false;
    a->propose_us = status_is_ok(s) ? 0 : server_now(a->server).mono_us + RETRY_US;
}

static void on_cut(void *data, struct status s, const char *message, uint64_t index)
{
    struct audit_files *a = data;
    a->cut = !status_is_ok(s);
    on_committed(data, s, message, index);
}

static uint64_t trim_when_due(struct audit_files *a, struct core_time now)
{
    if (!a->listed || now.mono_us < a->trim_us) {
        return 0;
    }
    a->trim_us = now.mono_us + TRIM_US;
    uint64_t keep_ms = setting_ms(a->server, AUDIT_KEEP_SETTING, AUDIT_KEEP_MS, AUDIT_KEEP_MS_MIN);
    uint64_t wall_ms = core_wall_ms(a->server->core, now);
    audit_files_link(a);
    return wall_ms > keep_ms ? audit_shelf_trim(&a->shelf, wall_ms - keep_ms) : 0;
}

void audit_leader_tick(struct audit_files *a, struct core_time now)
{
    sign_when_due(a, now);
    if (a->proposing || now.mono_us < a->propose_us) {
        return;
    }
    const struct command_audit body = {
        .cut = a->cut, .stored = stored_by_most(a, now.mono_us), .first = trim_when_due(a, now)};
    const struct command cmd = {.type = COMMAND_AUDIT, .by = "scheduler", .command_audit = body};
    if (body.cut || body.stored != 0 || body.first != 0) {
        a->proposing = true;
        core_submit(a->server->core, now, &cmd, body.cut ? on_cut : on_committed, a);
    }
}

/* ---- Before the leader stops ---- */

static void on_flushed(void *data, struct status s, const char *, uint64_t)
{
    struct audit_files *a = data;
    a->flushes = status_is_ok(s) ? a->flushes + 1 : FLUSHES_MAX;
    if (a->flushed != nullptr) {
        audit_files_flush(a->server, a->flushed);
    }
}

void audit_files_flush_end(struct server *s)
{
    void (*flushed)(struct server *s) = s->audit->flushed;
    s->audit->flushed = nullptr;
    flushed(s);
}

/* An empty command follows the core's own, and tells when that is over. */
void audit_files_flush(struct server *s, void (*flushed)(struct server *s))
{
    struct audit_files *a = s->audit;
    const struct command cmd = {.type = COMMAND_AUDIT, .by = "scheduler"};
    a->flushed = flushed;
    if (a->flushes < FLUSHES_MAX && !seals_wait(s, cmd.type) &&
        audit_flush(s->core, server_now(s))) {
        core_submit(s->core, server_now(s), &cmd, on_flushed, a);
    } else {
        audit_files_flush_end(s);
    }
}
