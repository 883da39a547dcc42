/* Certificates: joining with a token, renewal over a live connection, and new tokens. Only a
 * scheduler that holds the CA's key signs. */
#include "common/log.h"
#include "common/mem.h"
#include "common/pki/pki.h"
#include "scheduler/core/access_rows.h"
#include "scheduler/server/seals.h"
#include "scheduler/server/server_internal.h"
#include "scheduler/state/access_holders.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { TOKEN_VALID_S_DEFAULT = 900, TOKEN_VALID_S_MAX = 24 * 3600 };
_Static_assert((CERTIFICATE_VALID_S + PKI_BACKDATE_S) * 1000LL < CATALOG_REVOKED_MS_MIN,
               "a revocation stays as long as what it revokes");
_Static_assert((int)ACCESS_BACKDATE_S == (int)PKI_BACKDATE_S,
               "the state can tell when a certificate was signed");

struct join_job {
    struct server *server;
    uint64_t client, request;
    struct identity id;
    char *csr;
};

static void join_answer(struct server *s, uint64_t client, uint64_t request,
                        const struct join_reply *reply)
{
    struct session *to = session_find(s, client);
    if (to == NULL) {
        return;
    }
    struct message m = {.type = MESSAGE_JOIN_REPLY, .request = request, .join_reply = *reply};
    if (reply->code == STATUS_NOT_LEADER) {
        m.join_reply.leader = members_leader_address(s);
    }
    session_send(s, to, &m);
}

static void join_fail(struct server *s, uint64_t client, uint64_t request, enum status_code code,
                      const char *text)
{
    const struct join_reply reply = {.code = code, .message = text};
    join_answer(s, client, request, &reply);
}

static size_t scheduler_pairs(struct server *s, struct pair out[CATALOG_SCHEDULERS_MAX])
{
    size_t count = 0;
    for (struct catalog_setting *k = core_catalog(s->core)->schedulers; k != NULL; k = k->hh.next) {
        if (count < CATALOG_SCHEDULERS_MAX) {
            out[count++] = (struct pair){.key = k->key, .value = k->value};
        }
    }
    return count;
}

/* ---- Joining: the token is spent first, by a committed command, which also names the family of
 * the new certificate; only then is anything signed. ---- */

static void on_token_used(void *data, struct status status, const char *message, uint64_t index)
{
    (void)index;
    struct join_job *job = data;
    struct server *s = job->server;
    struct errmsg msg = {.text = ""};
    char *cert = NULL;
    if (!status_is_ok(status)) {
        join_fail(s, job->client, job->request, status.code, message);
    } else {
        status = pki_renew(s->ca_pem, s->ca_key_pem, job->csr, &job->id, (int64_t)time(NULL),
                           CERTIFICATE_VALID_S, &cert, &msg);
        struct pair schedulers[CATALOG_SCHEDULERS_MAX];
        struct buffer keys = {0};
        if (status_is_ok(status) && job->id.role == ROLE_SCHEDULER) {
            status = seals_keys(s, &keys);
        }
        const struct join_reply reply = {.code = status.code,
                                         .message = msg.text,
                                         .cert = cert,
                                         .ca = s->ca_pem,
                                         .schedulers = schedulers,
                                         .schedulers_count = scheduler_pairs(s, schedulers),
                                         .keys = bytes_of(keys.data, keys.size)};
        LOG_INFO("joined", LOG_STR("role", role_name(job->id.role)),
                 LOG_STR("name", job->id.name.text), LOG_STR("outcome", status_name(status.code)));
        join_answer(s, job->client, job->request, &reply);
        buffer_close(&keys);
    }
    mem_free(cert);
    mem_free(job->csr);
    mem_free(job);
}

static struct status join_identity(struct server *s, const struct join *j, struct identity *out,
                                   struct errmsg *msg)
{
    *out = (struct identity){.cluster = s->own.cluster};
    TRY(pki_serial_draw(out->serial, msg));
    TRY(role_parse(j->role, &out->role, msg));
    if (out->role == ROLE_JOIN) {
        return status_fail(msg, STATUS_INVALID, "join.role: cannot join as %s", j->role);
    }
    return name_parse("join.name", j->name, strlen(j->name), &out->name, msg);
}

/* Whether all certificates of that name are revoked: nobody has it. */
static bool is_ownerless(const struct server *s, const struct identity *id)
{
    const struct catalog_revoked *r =
        catalog_revoked_find(core_catalog(s->core), role_name(id->role), id->name.text);
    return r != NULL && r->kept[0] == '\0';
}

/* Older members would refuse every certificate of a name that was revoked. */
static struct status join_name_check(const struct server *s, const struct identity *id,
                                     struct errmsg *msg)
{
    if (core_cluster_version(s->core) >= CATALOG_VERSION_NAMES || !is_ownerless(s, id)) {
        return status_ok();
    }
    return status_fail(msg, STATUS_DENIED,
                       "%s %s was removed or revoked: choose another name; reusing a name needs "
                       "cluster version %d: see skep cluster status",
                       role_name(id->role), id->name.text, CATALOG_VERSION_NAMES);
}

/* A token that names nobody makes newcomers only: its holder would read what another one called, or
 * take over his node. A removed node leaves its name to anybody, a revoked person does not. Whether
 * the token is still good is judged when it is used up. */
static struct status join_newcomer_check(const struct server *s, const struct session *from,
                                         const struct identity *id, struct errmsg *msg)
{
    const struct catalog *c = core_catalog(s->core);
    const struct catalog_token *t = catalog_token_find(c, link_peer(from->link)->serial);
    bool ownerless = is_ownerless(s, id), removed = ownerless && id->role == ROLE_AGENT &&
                                                    catalog_node_find(c, id->name.text) == NULL;
    if (t == NULL || t->used_by[0] != '\0' || t->name[0] != '\0' || removed ||
        (!ownerless && !names_known(s, id->role, id->name.text))) {
        return status_ok();
    }
    const char *role = role_name(id->role), *name = id->name.text;
    return ownerless
               ? status_fail(msg, STATUS_DENIED,
                             "%s %s was revoked: choose another name, or reuse this name with a "
                             "token from 'skep ca token --role %s --name %s'",
                             role, name, role, name)
               : status_fail(msg, STATUS_DENIED,
                             "there is a%s %s %s already: choose another name, or rejoin under "
                             "this name with a token from 'skep ca token --role %s --name %s'",
                             id->role == ROLE_AGENT ? "n" : "", role, name, role, name);
}

/* Chooses the family of the joiner's certificate and writes it as the log has it. A person whose
 * name was given anew may join from several machines: all are of one family. A newcomer
 * gets another family than the former holder. */
static void family_choose(struct server *s, struct identity *id, char out[SERIAL_FAMILY_DIGITS + 1])
{
    const uint64_t now_ms = core_wall_ms(s->core, server_now(s));
    if (id->role == ROLE_USER &&
        !access_name_vacant(core_catalog(s->core), id->name.text, now_ms)) {
        const char *known = catalog_family_of(core_catalog(s->core), id->name.text);
        memcpy(id->serial, known, strlen(known));
    }
    bool written = core_cluster_version(s->core) >= CATALOG_VERSION_NAMES;
    (void)snprintf(out, SERIAL_FAMILY_DIGITS + 1, "%s", written ? id->serial : "");
}

void joins_receive(struct server *s, struct session *from, const struct message *m)
{
    if (!core_is_leader(s->core)) {
        join_fail(s, from->handle, m->request, STATUS_NOT_LEADER,
                  "this scheduler is not the leader");
        return;
    }
    struct errmsg msg = {.text = ""};
    struct identity id;
    struct status status = ca_key_check(s, &msg);
    if (status_is_ok(status)) {
        status = join_identity(s, &m->join, &id, &msg);
    }
    if (status_is_ok(status)) {
        status = join_name_check(s, &id, &msg);
    }
    if (status_is_ok(status)) {
        status = join_newcomer_check(s, from, &id, &msg);
    }
    if (status_is_ok(status) && id.role == ROLE_SCHEDULER) {
        status = versions_check_joiner(s, from, id.name.text, &msg);
    }
    if (status_is_ok(status) && id.role == ROLE_SCHEDULER) {
        status = ca_key_check_joiner(from, id.name.text, &msg);
    }
    char family[SERIAL_FAMILY_DIGITS + 1];
    if (status_is_ok(status)) {
        family_choose(s, &id, family);
    }
    struct join_job *job = status_is_ok(status) ? mem_zalloc(1, sizeof *job) : NULL;
    char *csr = job == NULL ? NULL : mem_strdup(m->join.csr);
    if (csr == NULL) {
        mem_free(job);
        join_fail(s, from->handle, m->request, status_is_ok(status) ? STATUS_NOMEM : status.code,
                  msg.text);
        return;
    }
    *job = (struct join_job){
        .server = s, .client = from->handle, .request = m->request, .id = id, .csr = csr};
    const struct command cmd = {.type = COMMAND_TOKEN_USE,
                                .by = m->join.name,
                                .command_token_use = {.id = link_peer(from->link)->serial,
                                                      .role = m->join.role,
                                                      .name = m->join.name,
                                                      .family = family}};
    core_submit(s->core, server_now(s), &cmd, on_token_used, job);
}

/* ---- Renewal: the connection's own identity, whatever the request says. ---- */

/* A connection outlives the certificate that opened it. Its peer may have a newer one, signed here
 * or by another scheduler: then it connects again with that, and asks again. */
static struct status renewable(const struct session *from, int64_t now_s, struct errmsg *msg)
{
    int64_t end_s = link_peer(from->link)->not_after_s;
    end_s = from->renewed_until_s > end_s ? from->renewed_until_s : end_s;
    return now_s <= end_s ? status_ok()
                          : status_fail(msg, STATUS_DENIED,
                                        "the certificate has expired and can no longer be renewed; "
                                        "join again with a token from 'skep ca token'");
}

void renew_receive(struct server *s, struct session *from, const struct message *m)
{
    struct errmsg msg = {.text = ""};
    struct status signs = ca_key_check(s, &msg);
    if (!status_is_ok(signs)) {
        join_fail(s, from->handle, m->request, signs.code, msg.text);
        return;
    }
    const struct access *access = &core_catalog(s->core)->access;
    const struct access_user *u =
        from->who.role == ROLE_USER ? access_user_find(access, from->who.name.text) : NULL;
    if (u != NULL && u->suspended) {
        signs = access_refusal(access, u->name, RIGHTS_ALL, NULL,
                               core_wall_ms(s->core, server_now(s)), &msg);
        join_fail(s, from->handle, m->request, signs.code, msg.text);
        return;
    }
    int64_t now_s = (int64_t)time(NULL);
    signs = renewable(from, now_s, &msg);
    if (!status_is_ok(signs)) {
        join_fail(s, from->handle, m->request, signs.code, msg.text);
        link_close(from->link, true, "the certificate has expired");
        return;
    }
    char *cert = NULL;
    struct identity fresh;
    struct status status = pki_renew(s->ca_pem, s->ca_key_pem, m->renew.csr, link_peer(from->link),
                                     now_s, CERTIFICATE_VALID_S, &cert, &msg);
    if (status_is_ok(status) && status_is_ok(pki_identity_of(cert, &fresh, NULL))) {
        from->renewed_until_s = fresh.not_after_s;
    }
    const struct join_reply reply = {
        .code = status.code, .message = msg.text, .cert = cert, .ca = s->ca_pem};
    join_answer(s, from->handle, m->request, &reply);
    LOG_INFO("certificate renewed", LOG_STR("role", role_name(link_peer(from->link)->role)),
             LOG_STR("name", link_peer(from->link)->name.text),
             LOG_STR("outcome", status_name(status.code)));
    mem_free(cert);
}

/* ---- Tokens ---- */

struct token_job {
    struct server *server;
    uint64_t client, request;
    char *text;
    struct name user; /* the only user who can join; may be empty */
};

/* Tells the creator of a join token what it means that the name already has a holder. */
static void holder_notice(const struct token_job *job)
{
    struct server *s = job->server;
    struct session *to = session_find(s, job->client);
    const struct catalog *c = core_catalog(s->core);
    const struct access_user *u = access_user_find(&c->access, job->user.text);
    if (to == NULL || to->speaks.max < ACCESS_VERSION || u == NULL || u->holder_ms == 0 ||
        strcmp(u->name, to->who.name.text) == 0) {
        return;
    }
    char text[ERRMSG_BYTES_MAX];
    if (access_name_vacant(c, u->name, core_wall_ms(s->core, server_now(s)))) {
        (void)snprintf(text, sizeof text,
                       "user %s is known but has no binding: joining with this token revokes that "
                       "name's older certificates and restricted API tokens",
                       u->name);
    } else {
        (void)snprintf(text, sizeof text,
                       "user %s exists: whoever joins with this token is that user; for another "
                       "person, choose another name or first skep user remove %s",
                       u->name, u->name);
    }
    session_send(s, to, &(struct message){.type = MESSAGE_NOTICE, .notice = {.text = text}});
}

static void on_token_created(void *data, struct status status, const char *message, uint64_t index)
{
    struct token_job *job = data;
    struct bytes detail = bytes_of(job->text, status_is_ok(status) ? strlen(job->text) : 0);
    if (status_is_ok(status)) {
        holder_notice(job);
    }
    session_reply_detail(job->server, job->client, job->request, status, message, index, detail);
    pki_key_free(job->text);
    mem_free(job);
}

static struct status token_make(struct server *s, int64_t valid_s, char **text,
                                char id[SERIAL_STRING_BYTES], struct errmsg *msg)
{
    struct pair schedulers[CATALOG_SCHEDULERS_MAX];
    const char *addresses[CATALOG_SCHEDULERS_MAX];
    size_t count = scheduler_pairs(s, schedulers);
    if (count == 0) { /* They come with the first commands of a leader: the client asks again. */
        return status_fail(msg, STATUS_NOT_LEADER,
                           "this scheduler has only just become the leader");
    }
    for (size_t i = 0; i < count; i++) {
        addresses[i] = schedulers[i].value;
    }
    return pki_token_create(s->ca_pem, s->ca_key_pem, &s->own.cluster, addresses, count,
                            (int64_t)time(NULL), valid_s, text, id, msg);
}

static struct status token_check(struct server *s, const struct message *m, int64_t *valid_s,
                                 struct errmsg *msg)
{
    TRY(ca_key_check(s, msg));
    const struct join as = {.role = arg_find(&m->admin, "role"),
                            .name = m->admin.name[0] == '\0' ? "any" : m->admin.name};
    struct identity id;
    TRY(join_identity(s, &as, &id, msg));
    if (m->admin.name[0] != '\0') {
        TRY(join_name_check(s, &id, msg));
    } else if (id.role == ROLE_WEB) { /* Else its holder chooses the host that he passes for. */
        return status_fail(msg, STATUS_INVALID,
                           "--role web needs --name: the host name that clients use");
    }
    char *end = NULL;
    const char *text = arg_find(&m->admin, "valid_s");
    *valid_s = text[0] == '\0' ? TOKEN_VALID_S_DEFAULT : strtoll(text, &end, 10);
    if ((end != NULL && *end != '\0') || *valid_s < 1 || *valid_s > TOKEN_VALID_S_MAX) {
        return status_fail(msg, STATUS_INVALID, "valid_s: not between 1 and %d", TOKEN_VALID_S_MAX);
    }
    return status_ok();
}

void token_create(struct server *s, struct session *from, const struct message *m)
{
    struct errmsg msg = {.text = ""};
    int64_t valid_s = 0;
    char *text = NULL;
    char id[SERIAL_STRING_BYTES];
    struct status status = token_check(s, m, &valid_s, &msg);
    if (status_is_ok(status)) {
        status = token_make(s, valid_s, &text, id, &msg);
    }
    struct token_job *job = status_is_ok(status) ? mem_zalloc(1, sizeof *job) : NULL;
    if (job == NULL) {
        session_reply(s, from, m->request, status_is_ok(status) ? STATUS_NOMEM : status.code,
                      msg.text);
        pki_key_free(text);
        return;
    }
    *job = (struct token_job){
        .server = s, .client = from->handle, .request = m->request, .text = text};
    if (strcmp(arg_find(&m->admin, "role"), role_name(ROLE_USER)) == 0) {
        (void)snprintf(job->user.text, sizeof job->user.text, "%s", m->admin.name);
    }
    char family[SERIAL_FAMILY_DIGITS + 1] = "";
    if (core_cluster_version(s->core) >= ACCESS_VERSION_HOLDERS &&
        serial_has_family(from->who.serial)) {
        memcpy(family, from->who.serial, SERIAL_FAMILY_DIGITS);
    }
    char by[2 * NAME_BYTES_MAX];
    session_who(from, by);
    struct core_time now = server_now(s);
    uint64_t expires_ms = core_wall_ms(s->core, now) + (uint64_t)valid_s * 1000;
    const struct command cmd = {.type = COMMAND_TOKEN_CREATE,
                                .by = by,
                                .command_token_create = {.id = id,
                                                         .role = arg_find(&m->admin, "role"),
                                                         .name = m->admin.name,
                                                         .expires_ms = expires_ms,
                                                         .grant = arg_find(&m->admin, "grant"),
                                                         .family = family}};
    core_submit(s->core, now, &cmd, on_token_created, job);
}
