#include "agent/link/renewal.h"

#include "common/log.h"
#include "common/mem.h"
#include "common/pki/pki.h"

#include <time.h>

enum { LEADER_WAIT_S = 5 };

static int64_t now_s(void)
{
    return (int64_t)time(nullptr);
}

/* Takes the answer's certificate into use everywhere. */
static struct status take(struct renewal *r, const struct message *answer, char *key,
                          struct errmsg *msg)
{
    TRY(certificate_answer(r->certificate, answer, key, now_s(), msg));
    const struct tls_identity own = certificate_tls(r->certificate);
    TRY(uplink_renew(r->uplink, &own, msg));
    return r->env.renewed(r->env.data, &own, msg);
}

static void on_answer(void *data, struct status s, const struct message *m)
{
    struct renewal *r = data;
    char *key = r->key;
    r->key = nullptr;
    struct errmsg msg = {.text = "no answer"};
    if (!status_is_ok(s)) {
        pki_key_free(key);
    } else {
        s = take(r, m, key, &msg);
    }
    if (s.code == STATUS_CANCELED) { /* The uplink closes. */
        return;
    }
    if (m != nullptr && m->type == MESSAGE_JOIN_REPLY && m->join_reply.code == STATUS_NOT_LEADER &&
        r->turn >= uplink_peers_count(r->uplink)) { /* The schedulers have only just started. */
        r->turn = 0;
        r->next_s = now_s() + LEADER_WAIT_S;
        return;
    }
    if (!status_is_ok(s) && ++r->turn <= uplink_peers_count(r->uplink)) {
        LOG_WARN("certificate not renewed; trying another scheduler", LOG_STR("why", msg.text));
        r->next_s = 0;
        return;
    }
    r->turn = 0;
    int64_t expires_s = r->certificate->identity.not_after_s - now_s();
    if (!status_is_ok(s)) {
        LOG_ERROR("certificate not renewed", LOG_STR("why", msg.text),
                  LOG_INT("expires_s", expires_s));
        return;
    }
    /* One of a minute is due from its first moment, since certificates are dated back. */
    r->next_s = now_s() + (expires_s / 3 < RENEWAL_RETRY_S ? expires_s / 3 : RENEWAL_RETRY_S);
    LOG_INFO("certificate renewed", LOG_INT("expires_s", expires_s));
}

/* The leader is asked first, then one scheduler after the other: not every scheduler can sign. The
 * daily renewal waits for a leader. */
void renewal_tick(struct renewal *r, uint64_t leader)
{
    uint64_t signer = uplink_server(r->uplink, leader, 0, r->turn + 1);
    const struct identity *id = &r->certificate->identity;
    const bool due = leader != 0 ? certificate_due(r->certificate, now_s())
                                 : pki_due(id->not_before_s, id->not_after_s, now_s());
    if (r->key != nullptr || signer == 0 || now_s() < r->next_s || !due) {
        return;
    }
    r->next_s = now_s() + RENEWAL_RETRY_S;
    char *csr = nullptr;
    struct errmsg msg = {};
    struct status s = pki_request_create(&csr, &r->key, &msg);
    if (status_is_ok(s)) {
        struct message m = {.type = MESSAGE_RENEW, .renew = {.csr = csr}};
        s = uplink_ask(r->uplink, signer, &m, on_answer, r);
    }
    mem_free(csr);
    if (!status_is_ok(s)) {
        pki_key_free(r->key);
        r->key = nullptr;
        LOG_ERROR("cannot request a certificate renewal", LOG_STR("status", status_name(s.code)),
                  LOG_STR("why", msg.text));
    }
}
