/* Where everything goes that the parts of the agent tell each other:
 *
 *     a scheduler's message -> the part that it is for (routes), most of them the core
 *     the core's wish -> the instances, or a message to a scheduler
 *     an instance's event -> the module that started the instance, else the core
 *
 * After each event of the core the timer is set to the core's next deadline. */
#include "agent/agent_internal.h"

#include "agent/instance/instance_scrapes.h"
#include "agent/instance/log_handover.h"
#include "agent/save/saver.h"
#include "common/cleanup.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/pki/pki.h"
#include "proto/cluster_id.h"
#include "proto/holds.h"
#include "proto/nested.h"

#include <openssl/rand.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* ---- The core's clock ---- */

static void on_deadline(uv_timer_t *timer);

void dispatch_arm(struct agent *a)
{
    heartbeat_look_soon(a);
    uint64_t next_us = agent_core_next_us(a->core);
    if (next_us >= a->deadline_us || a->stopping) {
        return;
    }
    uint64_t now = agent_now_us();
    uint64_t wait_ms = next_us > now ? (next_us - now + 999) / 1000 : 0;
    a->deadline_us = next_us;
    uv_update_time(a->loop);
    (void)uv_timer_start(&a->deadline, on_deadline, wait_ms, 0);
}

static void on_deadline(uv_timer_t *timer)
{
    struct agent *a = timer->data;
    a->deadline_us = UINT64_MAX;
    agent_core_tick(a->core, agent_now_us());
    dispatch_arm(a);
}

/* ---- Requests of the core ---- */

static bool env_send_for(void *data, uint64_t peer, const char *function, const struct message *m)
{
    /* Messages that take no turns share the link's queue with heartbeats, which must come in time
     * for the lease. */
    enum { QUEUED_BYTES_MAX = 2 << 20 };
    struct agent *a = data;
    bool result = m->type == MESSAGE_RESULT;
    const bool is_gateway = (peer & GATEWAY_HANDLE) != 0;
    if (is_gateway && a->gateways == nullptr) {
        return false;
    }
    struct message with_log;
    if (result && m->result.durable && m->result.code != STATUS_OK && a->instances != nullptr) {
        with_log = *m;
        m = &with_log;
        if (!log_tail_attach(&a->log_tail, a->instances, uv_now(a->loop), &with_log.result)) {
            return false;
        }
    }
    if ((m->type == MESSAGE_BUILDER_MESSAGE || m->type == MESSAGE_SPAWN) &&
        uplink_queued(a->uplink, peer) > QUEUED_BYTES_MAX) {
        return false;
    }
    if (!(is_gateway ? gateway_links_send(a->gateways, peer, function, m)
                     : uplink_send_for(a->uplink, peer, function, m))) {
        return false;
    }
    if (result && m->result.run_us != 0) {
        agent_metrics_ran(a->metrics, m->result.run_us);
    }
    return true;
}

bool dispatch_send(void *data, uint64_t peer, const struct message *m)
{
    return env_send_for(data, peer, nullptr, m);
}

static void on_writable(void *data)
{
    struct agent *a = data;
    agent_core_writable(a->core, agent_now_us());
    dispatch_arm(a);
}

static struct status env_start(void *data, const struct start *s, struct errmsg *msg)
{
    struct agent *a = data;
    if (repair_fault(a) != nullptr) {
        return status_fail(msg, STATUS_UNAVAILABLE, "%s", repair_fault(a));
    }
    if (!s->dedicated) { /* Its settings are not those of the revision's snapshot. */
        snapshots_check_restart(a->snapshots, s);
    }
    bool waited = a->standbys != nullptr && !s->dedicated && s->hold != HOLD_EXEC &&
                  standbys_take(a->standbys, s);
    struct status status = waited ? status_ok() : instance_table_start(a->instances, s, msg);
    if (!status_is_ok(status)) {
        LOG_WARN("instance cannot start", LOG_STR("function", s->spec->name),
                 LOG_STR("why", msg->text));
        if (repair_check(a)) {
            return status_fail(msg, STATUS_UNAVAILABLE, "%s", repair_fault(a));
        }
    } else if (s->gpus_count == 0 && !s->dedicated) { /* GPU snapshots stay on their node. */
        snapshot_exchange_consider(a->exchange, s);
    }
    return status;
}

static void env_stop(void *data, struct id128 instance, bool kill)
{
    struct agent *a = data;
    instance_table_stop(a->instances, instance, kill);
}

static struct status env_invoke(void *data, const struct invoke *i, struct errmsg *msg)
{
    struct agent *a = data;
    return instance_table_invoke(a->instances, i, a->term, msg);
}

static struct status env_lease(void *data, struct id128 instance, uint64_t until_us)
{
    struct agent *a = data;
    return instance_table_lease(a->instances, instance, until_us);
}

static void env_surge(void *data)
{
    heartbeat_hurry(data);
}

static void env_gpu_doubt(void *data, const char *uuid)
{
    struct agent *a = data;
    agent_gpus_doubt(a->gpus, uuid, agent_now_us());
}

static void env_renew(void *data, const struct attempt_report *hold, uint32_t left_ms)
{
    struct agent *a = data;
    instance_table_renew(a->instances, hold, left_ms);
}

static void env_cancel(void *data, struct id128 instance, struct id128 invocation, uint32_t attempt)
{
    struct agent *a = data;
    instance_table_cancel(a->instances, instance, invocation, attempt);
}

static bool env_answer(void *data, struct id128 instance, const struct runner_answer *answer)
{
    struct agent *a = data;
    return instance_table_answer(a->instances, instance, answer);
}

static struct status env_stream(void *data, struct id128 instance, const struct message *m)
{
    struct agent *a = data;
    return instance_table_stream(a->instances, instance, m);
}

static void term_path(const struct agent *a, char out[CONFIG_PATH_BYTES_MAX + 8])
{
    (void)snprintf(out, CONFIG_PATH_BYTES_MAX + 8, "%s/term", a->config->data);
}

/* For the agent's successor. */
static void term_write(const struct agent *a, uint64_t term)
{
    char path[CONFIG_PATH_BYTES_MAX + 8], text[CLUSTER_ID_LINE_BYTES];
    struct errmsg msg = {.text = ""};
    term_path(a, path);
    cluster_id_line_write(&a->cluster, &term, 1, text);
    if (!status_is_ok(pki_write(path, false, text, &msg))) {
        LOG_WARN("cannot write the term", LOG_STR("why", msg.text));
    }
}

void dispatch_write_again(struct agent *a)
{
    if (a->term != 0) {
        term_write(a, a->term);
        learnt_write(&a->learnt, a->config->data);
    }
    if (a->encryption.key == CLUSTER_KEY_ABSENT) { /* The node then keeps secrets of its own. */
        const struct agent_secrets none = {.secrets_count = 0};
        instance_table_secrets(a->instances, &none);
        snapshots_secrets(a->snapshots, &none);
    }
    if (a->snapshots != nullptr) {
        snapshots_retry(a->snapshots);
    }
}

void dispatch_term_heard(struct agent *a, struct agent_core_config *config)
{
    char path[CONFIG_PATH_BYTES_MAX + 8], line[CLUSTER_ID_LINE_BYTES];
    term_path(a, path);
    AUTO_FILE FILE *f = fopen(path, "re");
    if (f == nullptr || fgets(line, sizeof line, f) == nullptr) {
        return;
    }
    if (status_is_ok(cluster_id_line_read(line, &a->cluster, &config->term_heard, 1))) {
        config->cluster_heard = &a->cluster;
    } else { /* Before clusters had IDs, the file held only the term. */
        config->term_heard = strtoull(line, nullptr, 10);
    }
}

static void cluster_change_log(struct agent *a, const struct cluster_id *to)
{
    char before[CLUSTER_ID_TEXT_BYTES], now[CLUSTER_ID_TEXT_BYTES];
    cluster_id_describe(&a->cluster, before);
    cluster_id_describe(to, now);
    LOG_WARN("cluster changed: terms start over", LOG_STR("from", before), LOG_STR("to", now));
    a->cluster_changes = agent_core_cluster_changes(a->core);
}

static void revoked_gateways_close(struct agent *a)
{
    if (a->gateways != nullptr) {
        gateway_links_revoke(a->gateways);
    }
}

static void env_lead(void *data, uint64_t peer, uint64_t term, const struct lead *l)
{
    struct agent *a = data;
    const struct cluster_id cluster = cluster_id_of(l->cluster, l->cluster_count);
    if (agent_core_cluster_changes(a->core) != a->cluster_changes) {
        cluster_change_log(a, &cluster);
    }
    if (term != a->term || !cluster_id_equal(&cluster, &a->cluster)) {
        a->cluster = cluster;
        term_write(a, term);
        uplink_introduce(a->uplink, a->boot, term);
        a->isolation_due = peer;
    }
    a->term = term;
    uplink_follow(a->uplink, peer);
    LOG_INFO("leader", LOG_STR("scheduler", l->leader), LOG_UINT("term", term),
             LOG_UINT("lease_ms", l->lease_ms));
    heartbeat_pace(a, l->lease_ms != 0 ? l->lease_ms : AGENT_LEASE_MS_DEFAULT);
    sweeper_limit(a->sweeper, l->retention_ms);
    if (volume_store_share(a->volumes, l->shared_volumes, l->shared_volumes_bytes, &cluster)) {
        heartbeat_soon(a);
    }
    a->retention_ms = l->retention_ms;
    uplink_revoke(a->uplink, l->revoked, l->revoked_count);
    revoked_gateways_close(a);
    /* An empty cluster may be an accident: the former cluster's schedulers stay in the list. */
    if (!l->empty || a->cluster_changes == 0) {
        uplink_learn(a->uplink, l->schedulers, l->schedulers_count);
        learnt_take(&a->learnt, a->config->data, l->schedulers, l->schedulers_count);
    }
    agent_shield(a);
    a->snapshots_due = true;
}

/* ---- Events of instances ---- */

static void on_ready(void *data, struct id128 instance, const struct instance_made *made)
{
    struct agent *a = data;
    struct check_cell *check = self_check_find(a->self_check, instance);
    if (check != nullptr) {
        check_cell_ready(check);
        return;
    }
    if ((a->isolation != nullptr && isolation_round_ready(a->isolation, instance)) ||
        (a->maker != nullptr && snapshot_maker_ready(a->maker, instance))) {
        return;
    }
    agent_metrics_started(a->metrics, made->startup_us);
    struct start_phase phases[INSTANCE_PHASES_MAX];
    memcpy(phases, made->phases, sizeof phases);
    const struct instance_report how = {
        .ready_memory_bytes = made->memory_bytes,
        .origin = made->origin,
        .origin_why = made->why,
        .notice = made->notice,
        .phases = phases,
        .phases_count = made->phases_count,
    };
    agent_core_instance_ready(a->core, agent_now_us(), instance, made->concurrency,
                              made->startup_us, &how);
    if (a->maker != nullptr && made->start != nullptr) {
        if (!snapshot_exchange_expects(a->exchange, &made->start->revision)) {
            snapshot_maker_consider(a->maker, made->start, made->memory_bytes);
        }
        /* A standby instance would hold disk space that the leader does not count, and miss a
         * change of the files that it maps. */
        if (a->standbys != nullptr && made->start->spec->egress_count == 0 &&
            !spec_has_volumes(made->start->spec) &&
            made->start->gpus_count == 0) { /* A waiting instance would hold its devices. */
            standbys_started(a->standbys, made->start, strcmp(made->origin, "restored") == 0);
        }
    }
    dispatch_arm(a);
}

static void on_parked(void *data, struct id128 instance, int pid, struct status s, const char *why)
{
    struct agent *a = data;
    (void)(a->maker != nullptr && snapshot_maker_parked(a->maker, instance, pid, s, why));
}

static void on_ended(void *data, struct id128 instance, enum status_code code, const char *message)
{
    struct agent *a = data;
    struct check_cell *check = self_check_find(a->self_check, instance);
    if (check != nullptr) {
        check_cell_ended(check, message);
        if (self_check_step(a->self_check, agent_now_us())) {
            heartbeat_now(a);
        }
        return;
    }
    if ((a->isolation != nullptr && isolation_round_ended(a->isolation, instance, message)) ||
        (a->maker != nullptr && snapshot_maker_ended(a->maker, instance, message))) {
        return;
    }
    if (instance_table_start_failed(a->instances, instance) && repair_check(a)) {
        code = STATUS_UNAVAILABLE; /* The leader tries another node. */
        message = repair_fault(a);
    }
    agent_core_instance_ended(a->core, agent_now_us(), instance, code, message);
    dispatch_arm(a);
}

static void on_result(void *data, const struct result *r)
{
    struct agent *a = data;
    struct check_cell *check = self_check_find(a->self_check, r->instance);
    if (check != nullptr) {
        check_cell_result(check, r);
        return;
    }
    if (a->isolation != nullptr && isolation_round_result(a->isolation, r)) {
        return;
    }
    agent_core_result(a->core, agent_now_us(), r);
    dispatch_arm(a);
}

static void on_ask(void *data, const struct attempt_report *of, const struct runner_ask *ask)
{
    struct agent *a = data;
    agent_core_ask(a->core, agent_now_us(), of, ask);
}

static void on_item(void *data, const struct items *m)
{
    struct agent *a = data;
    agent_core_item(a->core, agent_now_us(), m);
    dispatch_arm(a);
}

static void on_credit(void *data, const struct credit *k)
{
    struct agent *a = data;
    agent_core_credit(a->core, agent_now_us(), k);
    dispatch_arm(a);
}

static void on_stream_lost(void *data, const struct attempt_report *r)
{
    struct agent *a = data;
    agent_core_stream_lost(a->core, agent_now_us(), r);
    dispatch_arm(a);
}

static void on_busy(void *data, struct id128 instance)
{
    agent_core_instance_busy(((struct agent *)data)->core, agent_now_us(), instance);
}

static void on_exited(void *data, struct id128 instance, uint32_t code, struct bytes output)
{
    struct agent *a = data;
    agent_core_entry_exited(a->core, instance, code, output);
    dispatch_arm(a);
}

static void on_background(void *data, struct id128 instance, uint64_t left_ms)
{
    struct agent *a = data;
    agent_core_instance_background(a->core, agent_now_us(), instance, left_ms);
    dispatch_arm(a);
}

static void on_probed(void *data, struct id128 instance, uint32_t result)
{
    agent_core_instance_probed(((struct agent *)data)->core, instance, result);
}

static void on_listens(void *data, struct id128 instance, struct bytes listeners)
{
    agent_core_instance_listens(((struct agent *)data)->core, instance, listeners);
}

static bool stream_is_settled(void *data, struct id128 invocation, uint32_t attempt)
{
    return agent_core_stream_is_settled(((struct agent *)data)->core, invocation, attempt);
}

void dispatch_turn(void *data, struct id128 instance, enum instance_turn turn)
{
    struct agent *a = data;
    agent_core_instance_turn(a->core, agent_now_us(), instance, turn);
    dispatch_arm(a);
}

void dispatch_fetch(void *data, struct id128 instance, const struct fetch_progress *progress)
{
    struct agent *a = data;
    agent_core_instance_fetch(a->core, agent_now_us(), instance, progress->done_bytes,
                              progress->bytes, progress->source);
    dispatch_arm(a);
}

void dispatch_secrets_held(void *data, const struct secrets_held *held)
{
    struct agent *a = data;
    const struct message m = {.type = MESSAGE_SECRETS_HELD, .secrets_held = *held};
    if (a->secrets_peer != 0 && a->secrets_peer == agent_core_leader(a->core) && !a->stopping) {
        (void)uplink_send(a->uplink, a->secrets_peer, &m);
    }
}

/* ---- Connections to schedulers ---- */

static void on_peer_open(void *data, uint64_t peer, const char *name, const struct hello *hello)
{
    struct agent *a = data;
    const struct cluster_id cluster = cluster_id_of(hello->cluster, hello->cluster_count);
    struct status s = agent_core_peer_open_in(a->core, agent_now_us(), peer, &cluster);
    if (!status_is_ok(s)) {
        LOG_ERROR("cannot register", LOG_STR("scheduler", name),
                  LOG_STR("status", status_name(s.code)));
        uplink_drop(a->uplink, peer, "cannot register");
        return;
    }
    agent_core_peer_version(a->core, peer, hello->version_max);
    dispatch_arm(a);
}

static void on_peer_close(void *data, uint64_t peer, const char *)
{
    struct agent *a = data;
    agent_core_peer_close(a->core, agent_now_us(), peer);
    log_index_peer_close(a->logs, peer);
    dispatch_arm(a);
}

/* ---- Messages of schedulers, by their type ---- */

static void metrics_answer(struct agent *a, uint64_t peer, const struct message *m)
{
    struct agent_counts counts = {
        .core = agent_core_stats(a->core),
        .link = uplink_stats(a->uplink),
        .machine = a->sample,
        .disk = disk_budget_stats(a->budget),
        .schedulers = uplink_peers_count(a->uplink),
        .lease = agent_core_has_lease(a->core, agent_now_us()),
        .cpu_millis = a->config->cpu_millis,
        .memory_bytes = a->config->memory_bytes,
        .egress = egress_stats(a->egress),
        .certificate_expiry_s = (uint64_t)a->certificate.identity.not_after_s,
    };
    instance_table_prewarmed(a->instances, &counts.prewarm);
    counts.standbys = instance_table_standbys(a->instances, nullptr);
    if (a->snapshots != nullptr) {
        counts.snapshots = snapshots_stats(a->snapshots);
    }
    agent_metrics_gpu_holders(a->metrics, agent_gpus_inventory(a->gpus), a->core);
    struct buffer text = {};
    struct status s = agent_metrics_print(a->metrics, &counts, &text);
    const struct message answer = {
        .type = MESSAGE_METRICS_TEXT,
        .request = m->request,
        .metrics_text = {.code = (uint32_t)s.code,
                         .message = status_is_ok(s) ? "" : status_text(s.code),
                         .text = bytes_of(text.data, text.size)},
    };
    (void)uplink_send(a->uplink, peer, &answer);
    buffer_close(&text);
}

/* A command of the leader counts only with its term and over its connection. */
static bool is_leaders(const struct agent *a, uint64_t peer, const struct message *m)
{
    return m->term == a->term && peer == agent_core_leader(a->core);
}

static void scrape_refuse(struct agent *a, uint64_t peer, uint64_t request, enum status_code code,
                          const char *why)
{
    const struct message m = {.type = MESSAGE_METRICS_TEXT,
                              .request = request,
                              .metrics_text = {.code = code, .message = why}};
    (void)uplink_send(a->uplink, peer, &m);
}

/* The answer takes turns by its namespace, so large metrics delay no other namespace. */
static void on_scraped(void *data, uint64_t peer, const char *function,
                       const struct message *answer)
{
    struct agent *a = data;
    if (!a->stopping && !uplink_send_for(a->uplink, peer, function, answer)) {
        scrape_refuse(a, peer, answer->request, STATUS_UNAVAILABLE,
                      "too many of the namespace's metrics wait for the node's link to the leader");
    }
}

static struct status scrape_begin(struct agent *a, uint64_t peer, const struct message *m,
                                  struct errmsg *msg)
{
    if (!is_leaders(a, peer, m) || a->instances == nullptr) {
        return status_fail(msg, STATUS_UNAVAILABLE, "the node does not follow this leader");
    }
    return instance_scrape_request(a->instances, peer, m, msg);
}

static void metrics_query_take(struct agent *a, uint64_t peer, const struct message *m)
{
    if (m->metrics_query.function[0] == '\0') {
        metrics_answer(a, peer, m);
        return;
    }
    struct errmsg msg = {.text = ""};
    const struct status s = scrape_begin(a, peer, m, &msg);
    if (!status_is_ok(s)) {
        scrape_refuse(a, peer, m->request, s.code, msg.text);
    }
}

static void logs_take(struct agent *a, uint64_t peer, const struct message *m)
{
    log_index_receive(a->logs, peer, m);
}

static void stored_logs_get_take(struct agent *a, uint64_t peer, const struct message *m)
{
    if (a->instances == nullptr || !is_leaders(a, peer, m)) {
        return;
    }
    struct arena arena = {};
    struct message answer = {.type = MESSAGE_STORED_LOGS, .request = m->request};
    log_handover_read(a->instances, m->stored_logs_get.after, &arena, &answer.stored_logs);
    (void)dispatch_send(a, peer, &answer);
    arena_close(&arena);
}

static void isolation_check_take(struct agent *a, uint64_t peer, const struct message *m)
{
    if (a->isolation != nullptr && is_leaders(a, peer, m)) {
        isolation_round_check(a->isolation, peer, m);
    }
}

static void retention_check_take(struct agent *a, uint64_t peer, const struct message *m)
{
    if (is_leaders(a, peer, m)) {
        sweeper_check(a->sweeper, peer, &m->retention_check);
    }
}

static void logs_delete_take(struct agent *a, uint64_t peer, const struct message *m)
{
    if (is_leaders(a, peer, m)) {
        sweeper_delete_logs(a->sweeper, &m->logs_delete);
    }
}

/* The secrets come before the leader's first start, so that none fails for the lack of what seals
 * its log, and none is a cold one for the lack of a snapshot that lies on the disk. The snapshots
 * wipe them. */
static void secrets_take(struct agent *a, uint64_t peer, const struct message *m)
{
    if (peer != agent_core_leader(a->core)) {
        return;
    }
    encryption_key_heard(a, m->agent_secrets.secrets_count > 0);
    instance_table_secrets(a->instances, &m->agent_secrets);
    snapshots_secrets(a->snapshots, &m->agent_secrets);
}

static void secrets_update_take(struct agent *a, uint64_t peer, const struct message *m)
{
    if (is_leaders(a, peer, m)) {
        a->secrets_peer = peer;
        instance_table_update_secrets(a->instances, &m->secrets_update);
    }
}

/* An order may end after the agent has begun to stop. */
static bool order_send(void *data, uint64_t peer, const struct message *m)
{
    struct agent *a = data;
    return !a->stopping && uplink_send(a->uplink, peer, m);
}

static void snapshot_order_take(struct agent *a, uint64_t peer, const struct message *m)
{
    if (is_leaders(a, peer, m)) {
        const struct snapshots_order_env env = {a, order_send};
        if (a->maker != nullptr && strcmp(m->snapshot_order.action, "delete") == 0) {
            snapshot_maker_cancel(a->maker, &m->snapshot_order.revision);
        }
        snapshots_order_take(a->snapshots, peer, m, &env);
    }
}

static void snapshot_keep_take(struct agent *a, uint64_t peer, const struct message *m)
{
    if (a->snapshots == nullptr || !is_leaders(a, peer, m)) {
        return;
    }
    snapshots_keep(a->snapshots, &m->snapshot_keep);
    if (a->standbys != nullptr) {
        standbys_keep(a->standbys, &m->snapshot_keep);
    }
}

/* The heartbeat comes first, so that the cache is in no list once the user has the answer. A cache
 * that is gone already counts as deleted. */
static void cache_delete_take(struct agent *a, uint64_t peer, const struct message *m)
{
    if (!is_leaders(a, peer, m)) {
        return;
    }
    if (status_is_ok(volume_store_delete(a->volumes, &m->cache_delete))) {
        heartbeat_now(a);
    }
    const struct message reply = {
        .type = MESSAGE_REPLY, .request = m->request, .reply = {.message = "", .leader = ""}};
    (void)order_send(a, peer, &reply);
}

static void stored_owners_take(struct agent *a, uint64_t peer, const struct message *m)
{
    if (is_leaders(a, peer, m)) {
        disk_owners_apply(a->budget, &m->stored_owners, clock_unix_ms(clock_real()));
    }
}

static void revocation_take(struct agent *a, uint64_t peer, const struct message *m)
{
    if (is_leaders(a, peer, m)) {
        uplink_revoke_one(a->uplink, m->revocation.text);
        revoked_gateways_close(a);
    }
}

static void core_take(struct agent *a, uint64_t peer, const struct message *m)
{
    agent_core_receive(a->core, agent_now_us(), peer, m);
    dispatch_arm(a);
}

void dispatch_dial(struct agent *a, const char *address)
{
    struct errmsg msg = {.text = ""};
    if (!status_is_ok(uplink_dial(a->uplink, address, false, &msg))) {
        LOG_WARN("cannot dial a scheduler", LOG_STR("address", address), LOG_STR("why", msg.text));
    }
}

/* A scheduler that follows says, without being asked, where the leader is. */
static void reply_take(struct agent *a, uint64_t peer, const struct message *m)
{
    if (m->request == 0 && m->reply.code == STATUS_NOT_LEADER && m->reply.leader[0] != '\0') {
        dispatch_dial(a, m->reply.leader);
    } else if (m->request == 0 && m->reply.code == STATUS_EXISTS) {
        LOG_ERROR("another agent has this node's name", LOG_STR("why", m->reply.message));
    } else if (m->request == 0 && m->reply.code == STATUS_CONFLICT) {
        LOG_ERROR("the leader refuses this node", LOG_STR("why", m->reply.message));
    } else {
        core_take(a, peer, m);
    }
}

static void lead_take(struct agent *a, uint64_t peer, const struct message *m)
{
    bool refused = agent_core_refusal(a->core, peer)[0] != '\0';
    core_take(a, peer, m);
    if (!refused && agent_core_refusal(a->core, peer)[0] != '\0') {
        const struct cluster_id cluster = cluster_id_of(m->lead.cluster, m->lead.cluster_count);
        char other[CLUSTER_ID_TEXT_BYTES];
        cluster_id_describe(&cluster, other);
        LOG_WARN("leader of another cluster refused", LOG_STR("scheduler", m->lead.leader),
                 LOG_STR("of", other), LOG_STR("why", agent_core_refusal(a->core, peer)));
    }
}

/* A start may name devices that a snapshot is being made on. */
static void start_take(struct agent *a, uint64_t peer, const struct message *m)
{
    if (is_leaders(a, peer, m)) {
        disk_budget_share(a->budget, m->start.disk_shared);
    }
    if (a->gateways != nullptr && (m->start.spec->web || nested_may_call(m->start.spec)) &&
        is_leaders(a, peer, m)) {
        gateway_links_dial(a->gateways);
    }
    if (a->maker != nullptr) {
        snapshot_maker_yield(a->maker, &m->start);
    }
    core_take(a, peer, m);
}

static void prefetch_take(struct agent *a, uint64_t peer, const struct message *m)
{
    if (!is_leaders(a, peer, m) || a->stopping) {
        return;
    }
    if (m->prefetch.images_count > 0) {
        disk_budget_share(a->budget, m->prefetch.disk_shared);
    }
    prefetcher_take(a->prefetcher, agent_now_us() / 1000, &m->prefetch, repair_fault(a));
}

static void gateway_list_take(struct agent *a, uint64_t peer, const struct message *m)
{
    if (a->gateways != nullptr && is_leaders(a, peer, m)) {
        gateway_links_learn(a->gateways, &m->gateway_list);
    }
    core_take(a, peer, m);
}

static void open_port_list_take(struct agent *a, uint64_t peer, const struct message *m)
{
    if (is_leaders(a, peer, m) && !a->stopping) {
        egress_ports_set(a->egress, m->open_port_list.text);
    }
}

static void inventory_held_take(struct agent *a, uint64_t peer, const struct message *m)
{
    if (is_leaders(a, peer, m)) {
        node_packages_held(a->packages, peer, &m->inventory_held);
    }
}

static void save_order_take(struct agent *a, uint64_t peer, const struct message *m)
{
    if (a->saver != nullptr && is_leaders(a, peer, m)) {
        on_busy(a, m->save_order.instance);
        saver_order(a->saver, peer, &m->save_order);
    }
}

static void drill_take(struct agent *a, uint64_t peer, const struct message *m)
{
    own_faults_take(a, peer, m, is_leaders(a, peer, m));
}

/* Messages of all other types are the core's. */
static const struct dispatch_route {
    enum message_type type;
    void (*take)(struct agent *a, uint64_t peer, const struct message *m);
} routes[] = {
    {MESSAGE_LOGS, logs_take},
    {MESSAGE_LOGS_DELETE, logs_delete_take},
    {MESSAGE_STORED_LOGS_GET, stored_logs_get_take},
    {MESSAGE_ISOLATION_CHECK, isolation_check_take},
    {MESSAGE_AGENT_SECRETS, secrets_take},
    {MESSAGE_SECRETS_UPDATE, secrets_update_take},
    {MESSAGE_SNAPSHOT_ORDER, snapshot_order_take},
    {MESSAGE_SNAPSHOT_KEEP, snapshot_keep_take},
    {MESSAGE_CACHE_DELETE, cache_delete_take},
    {MESSAGE_STORED_OWNERS, stored_owners_take},
    {MESSAGE_RETENTION_CHECK, retention_check_take},
    {MESSAGE_METRICS_QUERY, metrics_query_take},
    {MESSAGE_INVENTORY_HELD, inventory_held_take},
    {MESSAGE_GATEWAY_LIST, gateway_list_take},
    {MESSAGE_OPEN_PORT_LIST, open_port_list_take},
    {MESSAGE_DRILL, drill_take},
    {MESSAGE_LEAD, lead_take},
    {MESSAGE_REVOCATION, revocation_take},
    {MESSAGE_START, start_take},
    {MESSAGE_PREFETCH, prefetch_take},
    {MESSAGE_SAVE_ORDER, save_order_take},
    {MESSAGE_REPLY, reply_take},
};

static void on_message(void *data, uint64_t peer, const struct message *m)
{
    struct agent *a = data;
    if (a->saver != nullptr && saver_answer(a->saver, peer, m)) {
        return;
    }
    for (size_t i = 0; i < countof(routes); i++) {
        if (routes[i].type == m->type) {
            routes[i].take(a, peer, m);
            return;
        }
    }
    core_take(a, peer, m);
}

/* ---- What the parts are opened with ---- */

static uint64_t env_unix_ms(void *)
{
    return clock_unix_ms(clock_real());
}

static uint64_t env_random(void *)
{
    uint64_t number = 0;
    return RAND_bytes((unsigned char *)&number, sizeof number) == 1 ? number : 0;
}

struct agent_env dispatch_core(struct agent *a)
{
    return (struct agent_env){
        .data = a,
        .send = dispatch_send,
        .send_for = env_send_for,
        .start = env_start,
        .stop = env_stop,
        .invoke = env_invoke,
        .cancel = env_cancel,
        .lease = env_lease,
        .surge = env_surge,
        .gpu_doubt = env_gpu_doubt,
        .renew = env_renew,
        .answer = env_answer,
        .stream = env_stream,
        .lead = env_lead,
        .unix_ms = env_unix_ms,
        .random = env_random,
    };
}

struct instance_table_events dispatch_instances(struct agent *a)
{
    return (struct instance_table_events){
        a,          on_ready,  on_parked,      on_ended,          on_result, on_ask,
        on_item,    on_credit, on_stream_lost, stream_is_settled, on_busy,   on_probed,
        on_scraped, on_exited, on_background,  on_listens};
}

struct uplink_events dispatch_uplink(struct agent *a)
{
    return (struct uplink_events){a, on_peer_open, on_peer_close, on_message, on_writable};
}

static void on_gateway_open(void *data, uint64_t gateway)
{
    struct agent *a = data;
    (void)mem_must(status_is_ok(agent_core_gateway_open(a->core, gateway)) ? a : nullptr);
}

static void on_gateway_close(void *data, uint64_t gateway)
{
    struct agent *a = data;
    agent_core_gateway_close(a->core, agent_now_us(), gateway);
    dispatch_arm(a);
}

static void on_gateway_message(void *data, uint64_t gateway, const struct message *m)
{
    struct agent *a = data;
    agent_core_gateway_receive(a->core, agent_now_us(), gateway, m);
    dispatch_arm(a);
}

struct gateway_links_events dispatch_gateways(struct agent *a)
{
    return (struct gateway_links_events){a, on_gateway_open, on_gateway_close, on_gateway_message,
                                         on_writable};
}
