#include "cli/exercise/theft.h"

#include "cli/client/health.h"
#include "cli/client/message_hub.h"
#include "cli/common/cli.h"
#include "common/check.h"
#include "common/join/join.h"

#include <ctype.h>
#include <stdcountof.h>
#include <string.h>
#include <uv.h>

enum { ASK_MS = 30000, WAIT_MS = 30000, TICK_MS = 5, NAME_ID_CHARS = 12 };

/* DIALING -> ACCEPTED -> CLOSED -> REDIALING -> REFUSED
 *               ^---------------------'
 * Before the revocation, a closed connection leads back to DIALING. */
enum contact_state { DIALING, ACCEPTED, CLOSED, REDIALING, REFUSED };

struct theft_contact {
    const char *name, *address;
    enum contact_state state;
};

struct theft {
    struct client *client;
    struct exercise_trial *trial;
    const atomic_bool *interrupted;
    char name[NAME_BYTES_MAX + 1];
    struct theft_contact contacts[CLIENT_ADDRESSES_MAX];
    size_t count;
    uv_loop_t loop;
    uv_timer_t tick;
    struct message_hub hub;
    struct arena decoded;
    uint64_t revoked_us, refused_us; /* 0 until the request is sent; of the last refusal */
    struct status revocation;        /* the second thread's, until `answered` */
    struct errmsg revocation_msg;
    atomic_bool answered;
};

/* ---- Requests of the operator ---- */

/* token: NULL, or receives the join token of the answer. */
static struct status act(struct client *c, struct admin admin, struct pki_token *token,
                         struct errmsg *msg)
{
    struct arena a = {};
    struct message answer;
    const char *text, *leader;
    struct status s = client_ask(c, &(struct message){.type = MESSAGE_ADMIN, .admin = admin},
                                 ASK_MS, &a, &answer, msg);
    if (status_is_ok(s)) {
        s = client_answer_status(&answer, &text, &leader);
        s = status_is_ok(s) ? s : status_fail(msg, s.code, "%s: %s", admin.action, text);
    }
    if (status_is_ok(s) && token != nullptr) {
        struct bytes detail = answer.type == MESSAGE_REPLY ? answer.reply.detail : bytes_of("", 0);
        s = pki_token_parse((const char *)detail.data, detail.size, token, msg);
    }
    arena_close(&a);
    return s;
}

static struct status revoke_ask(struct client *c, const char *what, struct errmsg *msg)
{
    struct pair args[] = {{.key = "reason", .value = "exercise node-stolen"},
                          {.key = "unseen", .value = "yes"}};
    return act(c,
               (struct admin){.action = "ca.revoke", .name = what, .args = args, .args_count = 2},
               nullptr, msg);
}

static void identity_revoke(void *data)
{
    struct theft *f = data;
    char what[sizeof "agent/" + sizeof f->name];
    (void)snprintf(what, sizeof what, "agent/%s", f->name);
    f->revocation = revoke_ask(f->client, what, &f->revocation_msg);
    atomic_store(&f->answered, true);
}

static struct status identity_join(struct theft *f, struct join_result *out, struct errmsg *msg)
{
    struct pki_token token = {.addresses_count = 0};
    struct pair args[] = {{.key = "role", .value = "agent"}, {.key = "valid_s", .value = "120"}};
    const struct admin create = {
        .action = "token.create", .name = f->name, .args = args, .args_count = 2};
    TRY(act(f->client, create, &token, msg));
    const struct join_request request = {
        .token = &token, .role = ROLE_AGENT, .name = f->name, .address = ""};
    struct status s = join_run(&request, out, msg);
    struct errmsg why = {.text = ""};
    if (!status_is_ok(s) && !status_is_ok(revoke_ask(f->client, token.id, &why))) {
        trial_note(f->trial, "The join token %s expires in 2 minutes: %s", token.id, why.text);
    }
    pki_token_close(&token);
    return s;
}

/* A field of the answer's first row; "" without one. */
static const char *field_ask(struct client *c, struct exercise_trial *t, struct query q,
                             const char *key)
{
    struct arena a = {};
    const struct records r = cli_rows(c, q.what, q.name, ASK_MS, &a);
    const char *text = trial_text(t, "%s", r.rows_count > 0 ? record_value(r.rows, key) : "");
    arena_close(&a);
    return text;
}

void theft_plan(struct client *c, struct exercise_trial *t)
{
    static const char *const permissions[] = {"member.join", "access.change"};
    struct identity user;
    struct errmsg msg = {.text = ""};
    const struct query cluster = {.what = "cluster", .name = ""};
    if (strcmp(field_ask(c, t, cluster, "access_mode"), "enforce") != 0 ||
        !status_is_ok(pki_identity_of(client_identity(c).cert_pem, &user, &msg))) {
        return;
    }
    for (size_t i = 0; i < countof(permissions); i++) {
        const struct query can = {.what = "access_can",
                                  .name = trial_text(t, "%s %s", user.name.text, permissions[i])};
        trial_guard(t, permissions[i], "granted", field_ask(c, t, can, "why"),
                    strcmp(field_ask(c, t, can, "allowed"), "true") == 0);
    }
}

/* ---- Connections of the thief ---- */

static void on_hello(void *data, size_t peer, const struct hello *)
{
    struct theft *f = data;
    f->contacts[peer].state = ACCEPTED;
}

static void on_down(void *data, size_t peer, enum hub_down how, struct status why, const char *)
{
    struct theft *f = data;
    struct theft_contact *k = &f->contacts[peer];
    if (how == HUB_CLOSED && k->state == ACCEPTED) {
        k->state = f->revoked_us == 0 ? DIALING : CLOSED;
    } else if (how == HUB_DIAL_FAILED && why.code == STATUS_DENIED && k->state == REDIALING) {
        k->state = REFUSED;
        f->refused_us = trial_now_us(f->trial);
        trial_event(f->trial, "%s closed the connection and refuses a new one", k->name);
    }
}

static void on_tick(uv_timer_t *timer)
{
    (void)timer; /* It only makes the loop return. */
}

/* The first scheduler that is (or is not) in the state; NULL if there is none. */
static const struct theft_contact *contact_find(const struct theft *f, enum contact_state state,
                                                bool is)
{
    for (size_t i = 0; i < f->count; i++) {
        if ((f->contacts[i].state == state) == is) {
            return &f->contacts[i];
        }
    }
    return nullptr;
}

/* Runs the loop until all schedulers are in the state, the time is up, or the revocation fails. */
static struct status all_await(struct theft *f, enum contact_state state, uint64_t wait_ms,
                               struct errmsg *msg)
{
    const uint64_t until_us = trial_now_us(f->trial) + wait_ms * 1000;
    while (contact_find(f, state, false) != nullptr && trial_now_us(f->trial) < until_us) {
        if (atomic_load(f->interrupted)) {
            return status_fail(msg, STATUS_CANCELED, "interrupted");
        }
        if (atomic_load(&f->answered) && !status_is_ok(f->revocation)) {
            return status_fail(msg, f->revocation.code, "%s", f->revocation_msg.text);
        }
        (void)uv_run(&f->loop, UV_RUN_ONCE);
        for (size_t i = 0; i < f->count; i++) {
            if (f->contacts[i].state == CLOSED) {
                f->contacts[i].state = REDIALING;
                /* The dialer's backoff must not count as the scheduler's time. */
                TRY(message_hub_dial(&f->hub, i, f->contacts[i].address, msg));
            }
        }
    }
    return status_ok();
}

static struct status acceptance_prove(struct theft *f, const struct join_result *identity,
                                      struct errmsg *msg)
{
    const struct tls_identity own = {
        .ca_pem = identity->ca_pem, .cert_pem = identity->cert_pem, .key_pem = identity->key_pem};
    f->hub = (struct message_hub){.loop = &f->loop,
                                  .data = f,
                                  .on_hello = on_hello,
                                  .on_down = on_down,
                                  .decoded = &f->decoded};
    TRY(message_hub_open(&f->hub, &own, nullptr, msg));
    for (size_t i = 0; i < f->count; i++) {
        TRY(message_hub_dial(&f->hub, i, f->contacts[i].address, msg));
    }
    TRY(all_await(f, ACCEPTED, WAIT_MS, msg));
    const struct theft_contact *other = contact_find(f, ACCEPTED, false);
    if (other != nullptr) {
        return status_fail(msg, STATUS_UNAVAILABLE,
                           "scheduler %s did not accept the identity before its revocation",
                           other->name);
    }
    trial_event(f->trial, "%zu of %zu schedulers accept agent/%s", f->count, f->count, f->name);
    return status_ok();
}

/* The connections are served meanwhile: a scheduler also closes a connection that is silent. */
static struct status refusal_measure(struct theft *f, struct errmsg *msg)
{
    struct exercise_trial *t = f->trial;
    uv_thread_t thread;
    trial_event(t, "revoking agent/%s", f->name);
    f->revoked_us = trial_now_us(t);
    CHECK(uv_thread_create(&thread, identity_revoke, f) == 0);
    struct status s =
        all_await(f, REFUSED, t->exercise->criteria[CRITERION_REVOKED].value + WAIT_MS, msg);
    CHECK(uv_thread_join(&thread) == 0);
    TRY(s);
    const struct theft_contact *open = contact_find(f, ACCEPTED, true);
    const struct theft_contact *silent = contact_find(f, REFUSED, false);
    if (open != nullptr) {
        trial_decide(t, VERDICT_FAILED, "scheduler %s still accepts the revoked identity",
                     open->name);
    } else if (silent != nullptr) {
        return status_fail(msg, STATUS_UNAVAILABLE, "scheduler %s stopped answering", silent->name);
    } else {
        trial_measured(t, CRITERION_REVOKED, (f->refused_us - f->revoked_us + 999) / 1000);
    }
    return status_ok();
}

static struct status contacts_find(struct theft *f, struct errmsg *msg)
{
    struct health h;
    health_ask(&h, f->client, ASK_MS, 0);
    for (size_t i = 0; i < h.rows.rows_count && i < CLIENT_ADDRESSES_MAX; i++) {
        f->contacts[f->count++] = (struct theft_contact){
            .name = trial_text(f->trial, "%s", record_value(&h.rows.rows[i], "name")),
            .address = trial_text(f->trial, "%s", record_value(&h.rows.rows[i], "address"))};
    }
    struct status s = h.state >= HEALTH_DEGRADED && f->count > 0
                          ? status_ok()
                          : status_fail(msg, STATUS_UNAVAILABLE, "%s", h.why);
    health_close(&h);
    return s;
}

struct status theft_run(struct client *c, struct exercise_trial *t, const atomic_bool *interrupted,
                        struct errmsg *msg)
{
    struct theft f = {.client = c, .trial = t, .interrupted = interrupted};
    struct join_result identity;
    (void)snprintf(f.name, sizeof f.name, "stolen-%s", t->id + strlen(t->id) - NAME_ID_CHARS);
    for (char *at = f.name; *at != '\0'; at++) {
        *at = (char)tolower((unsigned char)*at);
    }
    TRY(contacts_find(&f, msg));
    TRY(identity_join(&f, &identity, msg));
    CHECK(uv_loop_init(&f.loop) == 0 && uv_timer_init(&f.loop, &f.tick) == 0);
    CHECK(uv_timer_start(&f.tick, on_tick, TICK_MS, TICK_MS) == 0);
    struct status s = acceptance_prove(&f, &identity, msg);
    if (status_is_ok(s)) {
        s = refusal_measure(&f, msg);
    } else {
        identity_revoke(&f);
    }
    if (!status_is_ok(f.revocation)) {
        trial_note(t, "The key of agent/%s is discarded, but its revocation failed: %s", f.name,
                   f.revocation_msg.text);
    }
    uv_close((uv_handle_t *)&f.tick, nullptr);
    message_hub_close(&f.hub);
    arena_close(&f.decoded);
    (void)uv_run(&f.loop, UV_RUN_DEFAULT);
    CHECK(uv_loop_close(&f.loop) == 0);
    join_result_close(&identity);
    return s;
}
