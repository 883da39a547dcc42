/* Finds sessions and sends to them. session_events.c opens and closes them. */
#include "common/log.h"
#include "common/own_machine.h"
#include "scheduler/core/access/builder_rights.h"
#include "scheduler/server/base/answers.h"
#include "scheduler/server/base/server_internal.h"

#include <stdio.h>
#include <string.h>

struct session *session_find(const struct server *s, uint64_t handle)
{
    struct session *p;
    HASH_FIND(hh, s->sessions, &handle, sizeof handle, p);
    return p;
}

static void send_as_is(struct server *s, struct session *to, const struct message *m)
{
    s->encode.size = 0;
    struct status encoded = message_encode(m, &s->encode);
    encoded = status_is_ok(encoded) ? answers_send(s, to, m) : encoded;
    /* A builder's request times out instead: the link carries the node's other work. */
    if (!status_is_ok(encoded) && encoded.code != STATUS_UNAVAILABLE &&
        m->type != MESSAGE_BUILDER_MESSAGE) {
        link_close(to->link, false,
                   encoded.code == STATUS_LIMIT ? "the peer reads too slowly" : "out of memory");
    }
}

void session_send_builder(struct server *s, struct session *to, struct id128 instance,
                          const struct message *m)
{
    struct buffer inner = {};
    if (status_is_ok(message_encode(m, &inner))) {
        send_as_is(s, to,
                   &(struct message){.type = MESSAGE_BUILDER_MESSAGE,
                                     .builder_message = {.instance = instance,
                                                         .message = {inner.data, inner.size}}});
    }
    buffer_close(&inner);
}

void session_send(struct server *s, struct session *to, const struct message *m)
{
    if (id_is_zero(to->builder)) {
        send_as_is(s, to, m);
    } else {
        session_send_builder(s, to, to->builder, m);
    }
}

void session_reply_detail(struct server *s, uint64_t handle, uint64_t request, struct status status,
                          const char *text, uint64_t index, struct bytes detail)
{
    struct session *to = session_find(s, handle);
    if (to == nullptr || request == 0) {
        return;
    }
    const struct message m = {
        .type = MESSAGE_REPLY,
        .request = request,
        .reply = {.code = status.code,
                  .message = text,
                  .index = index,
                  .detail = detail,
                  .leader = status.code == STATUS_NOT_LEADER ? members_leader_address(s) : ""}};
    session_send(s, to, &m);
}

void session_reply(struct server *s, struct session *to, uint64_t request, enum status_code code,
                   const char *text)
{
    session_reply_detail(s, to->handle, request, status_of(code), text, 0, bytes_of(nullptr, 0));
}

void session_records_fail(struct server *s, struct session *to, uint64_t request,
                          enum status_code code, const char *text)
{
    const struct message m = {
        .type = MESSAGE_RECORDS,
        .request = request,
        .records = {.code = code,
                    .message = text,
                    .leader = code == STATUS_NOT_LEADER ? members_leader_address(s) : ""}};
    session_send(s, to, &m);
}

void session_who(const struct session *p, char out[2 * NAME_BYTES_MAX])
{
    const struct identity *who = &p->who;
    (void)snprintf(out, 2 * NAME_BYTES_MAX, "%s/%s", role_name(who->role), who->name.text);
}

void session_hello(struct server *s, struct session *p, uint64_t outside_index, struct bytes keys)
{
    const struct chunk_census chunks =
        p->who.role == ROLE_SCHEDULER ? chunk_store_census(s->chunks) : (struct chunk_census){};
    const uint64_t machine = p->who.role == ROLE_SCHEDULER ? own_machine_id() : 0;
    const struct message m = {.type = MESSAGE_HELLO,
                              .hello = {.version_min = version_own.min,
                                        .version_max = version_own.max,
                                        .build = build_version,
                                        .address = s->advertised.text,
                                        .outside_index = outside_index,
                                        .keys = keys,
                                        .has_calls = s->told_has_calls,
                                        .chunks = chunks.chunks,
                                        .chunks_plain = chunks.plain,
                                        .chunks_old_key = chunks.old_key,
                                        .cluster = &s->origin.record.cluster,
                                        .cluster_count = 1,
                                        .machine = machine}};
    session_send(s, p, &m);
}

void session_refuse(struct server *s, struct session *p, uint64_t request, enum status_code code,
                    const char *text)
{
    if (!p->refused_logged) {
        p->refused_logged = true;
        LOG_WARN("message refused", LOG_STR("peer", link_address(p->link)),
                 LOG_STR("role", role_name(link_peer(p->link)->role)),
                 LOG_STR("name", link_peer(p->link)->name.text), LOG_STR("why", text));
    }
    session_reply(s, p, request == 0 ? 1 : request, code, text);
    link_close(p->link, true, text);
}

/* A former leader answers what is still open, and the agent drops those answers. */
bool builder_sessions_keep(const struct server *s, const struct session *p)
{
    return builder_owner_find(s->core, server_now(s), p->carrier->handle, p->builder) != nullptr;
}
