#include "common/join/certificate.h"

#include "common/mem.h"
#include "common/pki/pki.h"

#include <string.h>

static struct status identity_check(const struct identity *is, const struct identity *expect,
                                    struct errmsg *msg)
{
    if (is->role != expect->role || strcmp(is->cluster.text, expect->cluster.text) != 0 ||
        strcmp(is->name.text, expect->name.text) != 0) {
        char is_text[IDENTITY_URI_BYTES];
        char expect_text[IDENTITY_URI_BYTES];
        identity_format(is, is_text);
        identity_format(expect, expect_text);
        return status_fail(msg, STATUS_DENIED, "certificate is for %s, the configuration says %s",
                           is_text, expect_text);
    }
    return status_ok();
}

static struct status read_all(struct certificate *c, const struct identity *expect, int64_t now_s,
                              struct errmsg *msg)
{
    TRY(pki_read(c->files->ca, false, &c->ca, msg));
    struct pki_pair pair = {.cert_path = c->files->cert, .key_path = c->files->key};
    TRY(pki_files_blame(pki_pair_read(&pair, c->ca, now_s, msg), c->files->ca, &pair, msg));
    c->cert = pair.cert_pem;
    c->key = pair.key_pem;
    TRY(pki_identity_of(c->cert, &c->identity, msg));
    return identity_check(&c->identity, expect, msg);
}

struct status certificate_open(struct certificate *c, const struct config_identity *files,
                               const struct identity *expect, int64_t now_s, struct errmsg *msg)
{
    *c = (struct certificate){.files = files};
    struct status s = read_all(c, expect, now_s, msg);
    if (!status_is_ok(s)) {
        certificate_close(c);
    }
    return s;
}

void certificate_close(struct certificate *c)
{
    mem_free(c->ca);
    mem_free(c->cert);
    pki_key_free(c->key);
    *c = (struct certificate){};
}

struct tls_identity certificate_tls(const struct certificate *c)
{
    return (struct tls_identity){.ca_pem = c->ca, .cert_pem = c->cert, .key_pem = c->key};
}

bool certificate_due(const struct certificate *c, int64_t now_s)
{
    return pki_due(c->identity.not_before_s, c->identity.not_after_s, now_s) ||
           pki_due_daily(&c->identity, now_s);
}

/* ca may be empty: unchanged. */
static struct status renew(struct certificate *c, const char *cert, const char *ca, char *key_taken,
                           int64_t now_s, struct errmsg *msg)
{
    bool other_ca = ca[0] != '\0' && strcmp(ca, c->ca) != 0;
    struct certificate fresh = {.files = c->files,
                                .ca = mem_strdup(other_ca ? ca : c->ca),
                                .cert = mem_strdup(cert),
                                .key = key_taken};
    struct status s = status_ok();
    if (fresh.ca == nullptr || fresh.cert == nullptr) {
        s = status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    if (status_is_ok(s)) {
        s = pki_check(fresh.ca, fresh.cert, fresh.key, now_s, msg);
    }
    if (status_is_ok(s)) {
        s = pki_identity_of(fresh.cert, &fresh.identity, msg);
    }
    if (status_is_ok(s)) {
        s = identity_check(&fresh.identity, &c->identity, msg);
    }
    if (status_is_ok(s) && other_ca) {
        s = pki_write(c->files->ca, false, fresh.ca, msg);
    }
    if (status_is_ok(s)) {
        const struct pki_pair pair = {.cert_path = c->files->cert,
                                      .key_path = c->files->key,
                                      .cert_pem = fresh.cert,
                                      .key_pem = fresh.key};
        s = pki_pair_write(&pair, msg);
    }
    if (!status_is_ok(s)) {
        certificate_close(&fresh);
        return s;
    }
    certificate_close(c);
    *c = fresh;
    return s;
}

struct status certificate_answer(struct certificate *c, const struct message *answer,
                                 char *key_taken, int64_t now_s, struct errmsg *msg)
{
    const struct join_reply *reply = &answer->join_reply;
    if (answer->type == MESSAGE_JOIN_REPLY && reply->code == STATUS_OK) {
        return renew(c, reply->cert, reply->ca, key_taken, now_s, msg);
    }
    pki_key_free(key_taken);
    return status_fail(msg, STATUS_DENIED, "%s",
                       answer->type == MESSAGE_JOIN_REPLY ? reply->message
                       : answer->type == MESSAGE_REPLY    ? answer->reply.message
                                                          : "unexpected answer");
}
