/* What skep-web says for the holders of tokens. Each token that it shows gets a session of its own,
 * which shares skep-web's link, so that everything behind knows a user and nothing of skep-web:
 *
 *     forward -> the token is looked up, each time -> its session -> the gate -> the receiver
 *
 * Only the leader lets tokens in. A forward that is malformed is answered and closes nothing: the
 * link carries other people. */
#include "common/mem.h"
#include "common/store/digest.h"
#include "proto/public_caller.h"
#include "proto/token_refusal.h"
#include "scheduler/core/access/audit.h"
#include "scheduler/core/cluster/shutdown.h"
#include "scheduler/server/base/answers.h"
#include "scheduler/server/base/roles.h"
#include "scheduler/server/base/server_internal.h"

#include <stdio.h>
#include <string.h>

static struct session *carried_open(struct server *s, struct session *carrier,
                                    const struct digest *hash, const char *user)
{
    struct session *p;
    HASH_FIND(by_token, carrier->carried, hash, sizeof *hash, p);
    if (p != NULL && strcmp(p->who.name.text, user) != 0) { /* Its text was given another name. */
        session_free(s, p);
        p = NULL;
    }
    if (p != NULL || (p = mem_zalloc(1, sizeof *p)) == NULL) {
        return p;
    }
    *p = (struct session){.handle = ++s->handle_last,
                          .link = carrier->link,
                          .who = {.cluster = carrier->who.cluster, .role = ROLE_USER},
                          .carrier = carrier,
                          .token = *hash,
                          .hello = true,
                          .speaks = carrier->speaks};
    (void)snprintf(p->who.name.text, sizeof p->who.name.text, "%s", user);
    HASH_ADD(hh, s->sessions, handle, sizeof p->handle, p);
    HASH_ADD(by_token, carrier->carried, token, sizeof p->token, p);
    core_token_open(s->core, p->handle, &p->who, &p->token);
    return p;
}

/* An expired token is still in the state. A revoked token is not, and has a name only while its
 * session lasts. */
static void refusal_count(struct server *s, struct session *carrier, const struct digest *hash)
{
    const struct access_token *k = access_token_shown(&core_catalog(s->core)->access, hash, 0);
    const struct session *p;
    HASH_FIND(by_token, carrier->carried, hash, sizeof *hash, p);
    char who[sizeof "user/" + NAME_BYTES_MAX] = "unknown";
    if (k != NULL || p != NULL) {
        (void)snprintf(who, sizeof who, "user/%s", k != NULL ? k->user : p->who.name.text);
    }
    s->refused_credential++;
    audit_count(s->core, who, "api_token.use", k != NULL ? k->scope.text : "", STATUS_DENIED);
}

/* A call can still be canceled after its token has ended, and at a former leader. False: the
 * forward is no such cancel. */
static bool late_cancel(struct server *s, struct session *carrier, const struct forward *f)
{
    const struct bytes shown = bytes_of(f->credential, strlen(f->credential));
    struct digest hash;
    struct session *p = NULL;
    struct message inner;
    if (status_is_ok(digest_of(&shown, 1, &hash))) {
        HASH_FIND(by_token, carrier->carried, &hash, sizeof hash, p);
    }
    if (p == NULL || !status_is_ok(message_decode(f->message, &s->decode, &inner, NULL)) ||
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
    struct status status = digest_of(&shown, 1, &hash);
    const struct access_token *k = !status_is_ok(status)
                                       ? NULL
                                       : access_token_shown(&core_catalog(s->core)->access, &hash,
                                                            core_wall_ms(s->core, server_now(s)));
    const size_t mark = strlen(PUBLIC_CREDENTIAL);
    const bool anonymous =
        strncmp(m->forward.credential, PUBLIC_CREDENTIAL, mark) == 0 &&
        access_has_namespace(&core_catalog(s->core)->access, m->forward.credential + mark);
    if (status_is_ok(status) && k == NULL && !anonymous) {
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
    struct session *p = status_is_ok(status)
                            ? carried_open(s, from, &hash, anonymous ? PUBLIC_USER : k->user)
                            : NULL;
    if (p == NULL) {
        session_reply(s, from, m->request, status_is_ok(status) ? STATUS_NOMEM : status.code,
                      msg.text);
        return;
    }
    (void)snprintf(p->address, sizeof p->address, "%s", m->forward.address);
    inner.request = m->request;
    requests_receive(s, p, &inner);
}

/* A follower may not know of a revocation yet. All that depends on its answer is whether skep-web
 * names the schedulers that it is connected to. */
void forwards_check_token(struct server *s, struct session *from, const struct message *m)
{
    const struct bytes shown = bytes_of(m->forward.credential, strlen(m->forward.credential));
    struct digest hash = {{0}};
    const bool known = status_is_ok(digest_of(&shown, 1, &hash)) &&
                       access_token_shown(&core_catalog(s->core)->access, &hash,
                                          core_wall_ms(s->core, server_now(s))) != NULL;
    if (!known) {
        refusal_count(s, from, &hash);
    }
    session_reply(s, from, m->request, known ? STATUS_OK : STATUS_DENIED, "");
}

/* ---- Ends ---- */

void forwards_close(struct server *s, struct session *carrier)
{
    while (carrier->carried != NULL) {
        session_free(s, carrier->carried);
    }
}

/* A session stays while somebody waits for an answer in it: its call was let in. */
void forwards_prune(struct server *s)
{
    const struct access *a = &core_catalog(s->core)->access;
    const struct core_time now = server_now(s);
    if (now.mono_us < s->prune_us) {
        return;
    }
    s->prune_us = now.mono_us + FORWARDS_PRUNE_MS * UINT64_C(1000);
    struct session *p, *next;
    HASH_ITER(hh, s->sessions, p, next) {
        if (p->carrier == NULL ||
            access_token_shown(a, &p->token, core_wall_ms(s->core, now)) != NULL) {
            continue;
        }
        if (p->ended && !core_peer_waits(s->core, p->handle) && !answers_wait(s, p)) {
            session_free(s, p);
        } else {
            p->ended = true;
        }
    }
}
