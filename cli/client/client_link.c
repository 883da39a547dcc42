/* The client's transport to the schedulers' own port, with a certificate. It dials one scheduler,
 * and the next when that fails or takes DIAL_NEXT_MS. A slot is ready after the hellos. A chunk_put
 * with a ticket goes on a lane instead of the link. */
#include "cli/client/client_internal.h"

#include "common/mem.h"
#include "common/net/lane_puts.h"
#include "common/net/tls.h"
#include "common/pki/pki.h"
#include "proto/farewell.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

enum { DIAL_NEXT_MS = 250 };

/* ---- Dialing ---- */

static size_t slot_for(struct client *c, const char *address)
{
    for (size_t i = 0; i < c->servers_count; i++) {
        if (strcmp(c->servers[i].address, address) == 0) {
            return i;
        }
    }
    if (c->servers_count == CLIENT_ADDRESSES_MAX || strlen(address) > CONFIG_ADDRESS_BYTES_MAX) {
        return c->preferred;
    }
    struct server_slot *s = &c->servers[c->servers_count];
    *s = (struct server_slot){.failed = false};
    (void)snprintf(s->address, sizeof s->address, "%s", address);
    return c->servers_count++;
}

/* Why there is nobody to ask. That one is there and of another version says more than that others
 * are not there. */
static void failed_note(struct client *c, enum status_code code, const char *address,
                        const char *why)
{
    if (c->failed_code == STATUS_UNSUPPORTED && !c->was_ready) {
        return;
    }
    c->failed_code = code;
    (void)snprintf(c->failed, sizeof c->failed, "%s%s%s", address == nullptr ? "" : address,
                   address == nullptr ? "" : ": ", why);
}

static void slot_dial(struct client *c, size_t at)
{
    struct server_slot *s = &c->servers[at];
    c->dial_next_us = client_now_us() + (uint64_t)DIAL_NEXT_MS * 1000;
    if (s->dialled) {
        return;
    }
    s->dialled = true;
    struct errmsg msg = {.text = ""};
    struct status dialled = message_hub_dial(&c->hub, at, s->address, &msg);
    if (!status_is_ok(dialled)) {
        s->failed = true;
        failed_note(c, dialled.code, s->address, msg.text);
    }
}

void client_dial_all(struct client *c)
{
    for (size_t i = 0; i < c->servers_count; i++) {
        slot_dial(c, i);
    }
}

/* Only while somebody waits for an answer. */
static void dial_next(struct client *c)
{
    if (!c->waiting) {
        return;
    }
    for (size_t i = 0; i < c->servers_count; i++) {
        size_t at = (c->preferred + i) % c->servers_count;
        if (!c->servers[at].dialled) {
            slot_dial(c, at);
            return;
        }
    }
}

/* ---- The client's certificate ---- */

static bool has_expired(const struct client *c)
{
    return c->own.not_after_s != 0 && (int64_t)time(nullptr) > c->own.not_after_s;
}

/* The certificate (a join token's, say) has expired during a dial. Each scheduler now refuses new
 * connections, and over TLS 1.3 that refusal may arrive as a plain reset. */
static bool own_expired(struct client *c)
{
    if (!has_expired(c)) {
        return false;
    }
    (void)snprintf(c->failed, sizeof c->failed, "%s: the client certificate has expired",
                   c->servers[c->preferred].address);
    return true;
}

/* What is wrong with our own certificate or key says more than what came of it. Asked only then:
 * reading them takes longer than a call. */
static struct status own_blame(const struct client *c, struct status s, struct errmsg *msg)
{
    if (c->cert == nullptr) {
        return s;
    }
    if (c->login && (int64_t)time(nullptr) >= c->own.not_after_s) {
        return status_fail(msg, STATUS_DENIED, "your login has expired; run skep login");
    }
    struct errmsg own = {.text = ""};
    struct status why = pki_check(c->ca, c->cert, c->key, (int64_t)time(nullptr), &own);
    return status_is_ok(why) ? s : status_fail(msg, why.code, "%s", own.text);
}

/* ---- The transport ---- */

/* After UNAVAILABLE, the client sends the chunk again without its ticket. */
static void on_lane_put(void *data, const struct lane_put_tag *tag, bool stored)
{
    struct client *c = data;
    const struct message reply = {.type = MESSAGE_REPLY,
                                  .request = tag->request,
                                  .reply = {.code = stored ? STATUS_OK : STATUS_UNAVAILABLE,
                                            .message = stored ? "" : LANE_PUT_FAILED_TEXT,
                                            .leader = ""}};
    client_receive(c, &c->servers[tag->peer], &reply);
}

static bool lane_takes(struct client *c, const struct server_slot *to, const struct message *m)
{
    if (m->type != MESSAGE_CHUNK_PUT || digest_is_zero(&m->chunk_put.ticket)) {
        return false;
    }
    if (c->lane_puts == nullptr) {
        c->lane_puts = mem_must(lane_puts_open(&c->loop, c->hub.links, on_lane_put, c));
    }
    const struct lane_put put = {
        .address = to->address,
        .ticket = m->chunk_put.ticket,
        .digest = m->chunk_put.digest,
        .chunk = m->chunk_put.data,
        .tag = {.peer = (uint64_t)(to - c->servers), .request = m->request}};
    return lane_puts_add(c->lane_puts, &put);
}

static struct status direct_send(struct client *c, struct server_slot *to, const struct message *m)
{
    if (lane_takes(c, to, m)) {
        return status_ok();
    }
    return message_hub_send(&c->hub, (size_t)(to - c->servers), m);
}

static void direct_follow_leader(struct client *c, const struct server_slot *from,
                                 const char *leader)
{
    c->preferred = leader[0] != '\0' ? slot_for(c, leader)
                                     : ((size_t)(from - c->servers) + 1) % c->servers_count;
    slot_dial(c, c->preferred);
}

static void direct_tick(struct client *c)
{
    const uint64_t now = client_now_us();
    if (c->load == nullptr && c->single.to == nullptr && !c->servers[c->preferred].ready &&
        own_expired(c)) {
        client_finish(c, status_of(STATUS_DENIED));
    } else if (now >= c->dial_next_us && client_ready_slot(c) == nullptr) {
        dial_next(c);
        c->dial_next_us = now + (uint64_t)DIAL_NEXT_MS * 1000;
    }
}

static struct status direct_explain(const struct client *c, struct errmsg *msg)
{
    const struct status s =
        c->outcome.code == STATUS_DENIED
            ? status_fail(msg, STATUS_DENIED, "refused by %s", c->failed)
            : status_fail(msg, STATUS_UNAVAILABLE, "no scheduler can be reached: %s",
                          c->failed[0] != '\0' ? c->failed : "no leader was elected in time");
    return own_blame(c, s, msg);
}

static uint32_t direct_leader_reads(const struct client *c)
{
    return c->servers[c->preferred].reads;
}

static const char *direct_cluster(const struct client *c)
{
    return c->own.cluster.text;
}

static void direct_close(struct client *c)
{
    lane_puts_close(c->lane_puts);
    message_hub_close(&c->hub);
    mem_free(c->ca);
    mem_free(c->cert);
    pki_key_free(c->key);
}

static const struct client_transport direct = {.send = direct_send,
                                               .follow_leader = direct_follow_leader,
                                               .tick = direct_tick,
                                               .explain = direct_explain,
                                               .leader_reads = direct_leader_reads,
                                               .cluster = direct_cluster,
                                               .close = direct_close};

/* ---- Events of the hub ---- */

static void on_hello(void *data, size_t peer, const struct hello *hello)
{
    struct client *c = data;
    c->servers[peer].failed = false;
    c->servers[peer].reads = hello->version_max;
    client_slot_ready(c, &c->servers[peer]);
    if (c->listener.data != nullptr) {
        c->listener.on_ready(c->listener.data, peer);
    }
}

static void on_message(void *data, size_t peer, const struct message *m)
{
    struct client *c = data;
    if (c->listener.data != nullptr) {
        c->listener.on_message(c->listener.data, peer, m);
    } else if (farewell_is(m)) {
        client_farewell(c, &c->servers[peer], m);
    } else {
        client_receive(c, &c->servers[peer], m);
    }
}

static void on_down(void *data, size_t peer, enum hub_down how, struct status why,
                    const char *reason)
{
    struct client *c = data;
    struct server_slot *s = &c->servers[peer];
    s->ready = false;
    s->failed = true;
    lane_puts_abandon(c->lane_puts, peer);
    failed_note(c, why.code, how == HUB_INCOMPATIBLE ? nullptr : s->address, reason);
    dial_next(c);
    if (how != HUB_DIAL_FAILED && c->listener.data != nullptr) {
        c->listener.on_lost(c->listener.data, peer);
    } else if (how != HUB_DIAL_FAILED) {
        client_lose(c, s, 0);
    }
}

/* ---- Opening ---- */

/* Takes the texts. */
static struct status open_with(struct client **out, char *ca, char *cert, char *key,
                               const char *const *addresses, size_t count, struct errmsg *msg)
{
    struct client *c = client_new(&direct);
    c->ca = ca;
    c->cert = cert;
    c->key = key;
    const struct tls_identity own = {
        .ca_pem = ca, .cert_pem = cert, .key_pem = key, .guest = cert == nullptr};
    c->hub = (struct message_hub){.loop = &c->loop,
                                  .data = c,
                                  .on_hello = on_hello,
                                  .on_message = on_message,
                                  .on_down = on_down,
                                  .decoded = &c->decode};
    const struct link_limits limits = {.redial_ms_min = 20, .redial_ms_max = 200};
    struct status s = message_hub_open(&c->hub, &own, &limits, msg);
    if (status_is_ok(s)) {
        c->own = *link_hub_own(c->hub.links);
        /* With a hello, skep host would be taken for this machine's daemon. */
        c->hub.omits_hello = c->own.role != ROLE_USER && c->own.role != ROLE_JOIN;
    }
    if (!status_is_ok(s) || has_expired(c)) {
        s = own_blame(c, s, msg);
    }
    for (size_t i = 0; i < count && i < CLIENT_ADDRESSES_MAX && status_is_ok(s); i++) {
        (void)slot_for(c, addresses[i]);
    }
    if (status_is_ok(s)) {
        slot_dial(c, 0);
    }
    if (!status_is_ok(s)) {
        client_close(c);
        return s;
    }
    *out = c;
    return status_ok();
}

static struct status login_check(const struct context *context, struct errmsg *msg)
{
    char *cert = nullptr;
    struct identity who;
    const struct status read = pki_read(context->cert, false, &cert, nullptr);
    const bool expired = status_is_ok(read) && status_is_ok(pki_identity_of(cert, &who, nullptr)) &&
                         (int64_t)time(nullptr) >= who.not_after_s;
    mem_free(cert);
    return expired || read.code == STATUS_NOT_FOUND
               ? status_fail(msg, STATUS_DENIED, "context %s: %s; run skep login", context->name,
                             expired ? "your login has expired" : "you are not logged in")
               : status_ok();
}

struct status client_open_guest(struct client **out, const char *ca, const struct context *context,
                                struct errmsg *msg)
{
    return open_with(out, mem_must(mem_strdup(ca)), nullptr, nullptr,
                     (const char *const *)context->schedulers, context->schedulers_count, msg);
}

struct status client_open(struct client **out, const struct context *context, struct errmsg *msg)
{
    TRY(context_is_login(context) ? login_check(context, msg) : status_ok());
    char *ca = nullptr;
    struct pki_pair own = {.cert_path = context->cert, .key_path = context->key};
    struct status s = pki_read(context->ca, false, &ca, msg);
    /* Only a renewal that was cut short needs the check, which parses everything once more. A pair
     * that does not fit is read all the same: what the scheduler says of it has the cure. */
    if (status_is_ok(s) &&
        (!pki_pair_is_cut_short(&own) ||
         !status_is_ok(pki_pair_read(&own, ca, (int64_t)time(nullptr), nullptr)))) {
        s = pki_read(context->cert, false, &own.cert_pem, msg);
        if (status_is_ok(s)) {
            s = pki_read(context->key, true, &own.key_pem, msg);
        }
    }
    if (!status_is_ok(s)) {
        mem_free(ca);
        pki_pair_close(&own);
        return status_prefix(msg, pki_files_blame(s, context->ca, &own, msg), "context %s",
                             context->name);
    }
    s = open_with(out, ca, own.cert_pem, own.key_pem, (const char *const *)context->schedulers,
                  context->schedulers_count, msg);
    if (status_is_ok(s)) {
        (*out)->login = context_is_login(context);
    }
    return pki_files_blame(s, context->ca, &own, msg);
}

struct status client_open_token(struct client **out, const struct pki_token *token,
                                struct errmsg *msg)
{
    const char *addresses[PKI_ADDRESSES_MAX];
    for (size_t i = 0; i < token->addresses_count; i++) {
        addresses[i] = token->addresses[i];
    }
    return open_with(out, mem_must(mem_strdup(token->ca_pem)),
                     mem_must(mem_strdup(token->cert_pem)), mem_must(mem_strdup(token->key_pem)),
                     addresses, token->addresses_count, msg);
}

struct tls_identity client_identity(const struct client *c)
{
    return (struct tls_identity){.ca_pem = c->ca, .cert_pem = c->cert, .key_pem = c->key};
}
