/* What skep-web says for the holders of tokens. Each token that it shows gets a session of its own,
 * which shares skep-web's link, so that everything behind knows a user and nothing of skep-web:
 *
 *     forward -> the token is looked up, each time -> its session -> the gate -> the receiver
 *
 * Only the leader lets tokens in. A forward that is malformed is answered and closes nothing: the
 * link carries other people. */
#include "common/mem.h"
#include "common/store/digest.h"
#include "proto/login_forward.h"
#include "proto/public_caller.h"
#include "proto/token_refusal.h"
#include "scheduler/core/access/audit.h"
#include "scheduler/core/cluster/shutdown.h"
#include "scheduler/server/base/answers.h"
#include "scheduler/server/base/roles.h"
#include "scheduler/server/base/server_internal.h"
#include "scheduler/server/members/logins.h"
#include "scheduler/state/personal_tokens.h"

#include <stdio.h>
#include <string.h>

static struct session *carried_open(struct server *s, struct session *carrier,
                                    const struct digest *hash, const struct identity *who)
{
    struct session *p;
    HASH_FIND(by_token, carrier->carried, hash, sizeof *hash, p);
    /* Its text may have been given to another token. */
    if (p != nullptr &&
        (strcmp(p->who.name.text, who->name.text) != 0 || p->who.not_after_s != who->not_after_s)) {
        session_free(s, p);
        p = nullptr;
    }
    if (p != nullptr || (p = mem_zalloc(1, sizeof *p)) == nullptr) {
        return p;
    }
    *p = (struct session){.handle = ++s->handle_last,
                          .link = carrier->link,
                          .who = *who,
                          .carrier = carrier,
                          .token = *hash,
                          .hello = true,
                          .speaks = carrier->speaks};
    p->who.cluster = carrier->who.cluster;
    HASH_ADD(hh, s->sessions, handle, sizeof p->handle, p);
    HASH_ADD(by_token, carrier->carried, token, sizeof p->token, p);
    core_token_open(s->core, p->handle, &p->who, &p->token);
    core_peer_carry(s->core, p->handle, carrier->handle);
    return p;
}

static bool holder_find(const struct server *s, struct core_time now, const struct digest *hash,
                        struct identity *out)
{
    return token_holder_find(&core_catalog(s->core)->access, hash, core_rights_ms(s->core, now),
                             out);
}

/* An expired token is still in the state. A revoked token is not, and has a name only while its
 * session lasts. */
static void refusal_count(struct server *s, struct session *carrier, const struct digest *hash)
{
    const struct access_token *k = access_token_shown(&core_catalog(s->core)->access, hash, 0);
    const struct session *p;
    HASH_FIND(by_token, carrier->carried, hash, sizeof *hash, p);
    char who[sizeof "user/" + NAME_BYTES_MAX] = "unknown";
    if (k != nullptr || p != nullptr) {
        (void)snprintf(who, sizeof who, "user/%s", k != nullptr ? k->user : p->who.name.text);
    }
    s->refused_credential++;
    audit_count(s->core, who, "api_token.use", k != nullptr ? k->scope.text : "", STATUS_DENIED);
}

/* A call can still be canceled after its token has ended, and at a former leader. False: the
 * forward is no such cancel. */
static bool late_cancel(struct server *s, struct session *carrier, const struct forward *f)
{
    const struct bytes shown = bytes_of(f->credential, strlen(f->credential));
    struct digest hash;
    struct session *p = nullptr;
    struct message inner;
    if (status_is_ok(digest_of(&shown, 1, &hash))) {
        HASH_FIND(by_token, carrier->carried, &hash, sizeof hash, p);
    }
    if (p == nullptr || !status_is_ok(message_decode(f->message, &s->decode, &inner, nullptr)) ||
        inner.type != MESSAGE_CALL_CANCEL) {
        return false;
    }
    core_receive(s->core, server_now(s), p->handle, &inner);
    return true;
}

void forwards_receive(struct server *s, struct session *from, const struct message *m)
{
    struct message inner;
    struct errmsg msg = {.text = ""};
    struct digest hash;
    const struct bytes shown = bytes_of(m->forward.credential, strlen(m->forward.credential));
    if (!core_is_leader(s->core)) {
        if (shutdown_former_calls(s->core) > 0) {
            (void)late_cancel(s, from, &m->forward);
        }
        session_reply(s, from, m->request, STATUS_NOT_LEADER, "this scheduler is not the leader");
        return;
    }
    if (strcmp(m->forward.credential, LOGIN_CREDENTIAL) == 0) {
        logins_receive_forward(s, from, m);
        return;
    }
    struct identity who = {.role = ROLE_USER};
    struct status status = digest_of(&shown, 1, &hash);
    const bool known = status_is_ok(status) && holder_find(s, server_now(s), &hash, &who);
    const size_t mark = strlen(PUBLIC_CREDENTIAL);
    const bool anonymous =
        strncmp(m->forward.credential, PUBLIC_CREDENTIAL, mark) == 0 &&
        access_has_namespace(&core_catalog(s->core)->access, m->forward.credential + mark);
    if (anonymous) {
        who = (struct identity){.role = ROLE_USER, .name = {PUBLIC_USER}};
    } else if (status_is_ok(status) && !known) {
        if (late_cancel(s, from, &m->forward)) {
            return;
        }
        refusal_count(s, from, &hash);
        const struct message refusal = token_refusal(m->request);
        session_send(s, from, &refusal);
        return;
    }
    if (status_is_ok(status)) {
        status = message_decode(m->forward.message, &s->decode, &inner, &msg);
    }
    if (status_is_ok(status) && (!roles_may_send(ROLE_USER, inner.type) ||
                                 inner.type == MESSAGE_HELLO || inner.type == MESSAGE_RENEW)) {
        status = status_fail(&msg, STATUS_DENIED, "%s cannot be forwarded",
                             message_type_name(inner.type));
    }
    struct session *p = status_is_ok(status) ? carried_open(s, from, &hash, &who) : nullptr;
    if (p == nullptr) {
        session_reply(s, from, m->request, status_is_ok(status) ? STATUS_NOMEM : status.code,
                      msg.text);
        return;
    }
    (void)snprintf(p->address, sizeof p->address, "%s", m->forward.address);
    if (m->forward.host[0] != '\0') { /* The gateway's own requests for the token name none. */
        core_peer_host(s->core, p->handle, m->forward.host);
    }
    inner.request = m->request;
    requests_receive(s, p, &inner);
}

/* A follower may not know of a revocation yet. All that depends on its answer is whether skep-web
 * names the schedulers that it is connected to. */
void forwards_check_token(struct server *s, struct session *from, const struct message *m)
{
    const struct bytes shown = bytes_of(m->forward.credential, strlen(m->forward.credential));
    struct digest hash = {};
    struct identity who;
    const bool known =
        status_is_ok(digest_of(&shown, 1, &hash)) && holder_find(s, server_now(s), &hash, &who);
    if (!known) {
        refusal_count(s, from, &hash);
    }
    session_reply(s, from, m->request, known ? STATUS_OK : STATUS_DENIED, "");
}

/* ---- Ends ---- */

void forwards_close(struct server *s, struct session *carrier)
{
    while (carrier->carried != nullptr) {
        session_free(s, carrier->carried);
    }
}

/* A session stays while somebody waits for an answer in it: its call was let in. */
void forwards_prune(struct server *s)
{
    const struct core_time now = server_now(s);
    struct identity who;
    if (now.mono_us < s->prune_us) {
        return;
    }
    s->prune_us = now.mono_us + FORWARDS_PRUNE_MS * UINT64_C(1000);
    struct session *p, *next;
    HASH_ITER(hh, s->sessions, p, next) {
        if (p->carrier == nullptr || (id_is_zero(p->builder) ? holder_find(s, now, &p->token, &who)
                                                             : builder_sessions_keep(s, p))) {
            continue;
        }
        if (p->ended && !core_peer_waits(s->core, p->handle) && !answers_wait(p)) {
            session_free(s, p);
        } else {
            p->ended = true;
        }
    }
}
