/* The requests of builders (proto/builders.h). Each builder gets a session of its owner, which
 * shares the link of its agent, as the sessions of tokens share a gateway's (forwards.c):
 *
 *     builder_message -> the owner -> what a deploy needs -> its session -> the gate -> the
 *     receiver
 *
 * A malformed request closes nothing, since the link carries the node's other work. */
#include "common/mem.h"
#include "scheduler/core/access/builder_rights.h"
#include "scheduler/server/base/server_internal.h"

#include <string.h>

static bool is_of(const struct core *c, const struct session *p, const struct builder_owner *o)
{
    return strcmp(p->who.serial, o->who.serial) == 0 &&
           digest_compare(core_peer_token(c, p->handle), &o->token) == 0;
}

/* NULL: out of memory. */
static struct session *session_of(struct server *s, struct session *agent, struct id128 instance,
                                  const struct builder_owner *owner)
{
    struct digest key = {};
    struct session *p;
    memcpy(key.v, &instance, sizeof instance);
    HASH_FIND(by_token, agent->carried, &key, sizeof key, p);
    if (p != nullptr && !is_of(s->core, p, owner)) { /* The owner has renewed the credential. */
        session_free(s, p);
        p = nullptr;
    }
    if (p != nullptr || (p = mem_zalloc(1, sizeof *p)) == nullptr) {
        return p;
    }
    *p = (struct session){.handle = ++s->handle_last,
                          .link = agent->link,
                          .who = owner->who,
                          .carrier = agent,
                          .token = key,
                          .builder = instance,
                          .hello = true,
                          .speaks = agent->speaks};
    HASH_ADD(hh, s->sessions, handle, sizeof p->handle, p);
    HASH_ADD(by_token, agent->carried, token, sizeof p->token, p);
    if (digest_is_zero(&owner->token)) {
        core_peer_open(s->core, server_now(s), p->handle, &p->who);
    } else {
        core_token_open(s->core, p->handle, &p->who, &owner->token);
    }
    core_user_takes_notices(s->core, p->handle);
    return p;
}

/* The gate checks a token at each request, but a certificate is checked only by its own link. */
static struct status certificate_check(const struct server *s, const struct builder_owner *o,
                                       struct errmsg *msg)
{
    return digest_is_zero(&o->token) && revocations_hit(s->revocations, &o->who)
               ? status_fail(msg, STATUS_DENIED, "the certificate was revoked")
               : status_ok();
}

void builder_sessions_receive(struct server *s, struct session *from, const struct message *m)
{
    const struct id128 instance = m->builder_message.instance;
    const struct builder_owner *owner =
        builder_owner_find(s->core, server_now(s), from->handle, instance);
    struct errmsg msg = {.text = "the leader has not heard from the client of this deploy"};
    struct message inner;
    if (!status_is_ok(message_decode(m->builder_message.message, &s->decode, &inner, nullptr))) {
        s->refused_malformed++;
        return;
    }
    struct status status =
        owner != nullptr ? certificate_check(s, owner, &msg) : status_of(STATUS_NOT_LEADER);
    status = status_is_ok(status) ? builder_request_check(s->core, instance, &inner, &msg) : status;
    struct session *p = status_is_ok(status) ? session_of(s, from, instance, owner) : nullptr;
    if (p != nullptr) {
        core_peer_host(s->core, p->handle, owner->host);
        requests_receive(s, p, &inner);
        return;
    }
    status = status_is_ok(status) ? status_fail(&msg, STATUS_NOMEM, "out of memory") : status;
    session_send_builder(s, from, instance,
                         &(struct message){.type = MESSAGE_REPLY,
                                           .request = inner.request,
                                           .reply = {.code = status.code, .message = msg.text}});
}
