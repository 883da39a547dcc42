/* This scheduler's own certificate. The configuration names the first one, in a folder that may be
 * read-only for us; renewed ones are in DATA/pki. A start takes the one that was signed last, so
 * that people can replace it, too. */
#include "common/log.h"
#include "common/mem.h"
#include "common/pki/pki.h"
#include "scheduler/server/base/server_internal.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

enum { PATH_BYTES = CONFIG_PATH_BYTES_MAX + 16, EXPIRY_TOLD_EVERY_S = 3600, SETTLED_S = 3600 };

struct own {
    struct pki_pair pair;
    struct identity id;
};

struct renewed_paths {
    char folder[PATH_BYTES], cert[PATH_BYTES], key[PATH_BYTES];
};

static void renewed_paths(const struct server *s, struct renewed_paths *out)
{
    (void)snprintf(out->folder, PATH_BYTES, "%s/pki", s->config->data);
    (void)snprintf(out->cert, PATH_BYTES, "%s/pki/cert.pem", s->config->data);
    (void)snprintf(out->key, PATH_BYTES, "%s/pki/key.pem", s->config->data);
}

static struct status own_check(const struct server *s, struct own *o, struct errmsg *msg)
{
    TRY(pki_identity_of(o->pair.cert_pem, &o->id, msg));
    if (o->id.role != ROLE_SCHEDULER || strcmp(o->id.name.text, s->config->id.text) != 0 ||
        strcmp(o->id.cluster.text, s->config->cluster.text) != 0) {
        return status_fail(
            msg, STATUS_INVALID,
            "certificate %s is for %s %s of cluster %s, not for scheduler %s of cluster %s",
            o->pair.cert_path, role_name(o->id.role), o->id.name.text, o->id.cluster.text,
            s->config->id.text, s->config->cluster.text);
    }
    return status_ok();
}

static struct status own_read(const struct server *s, struct own *o, struct errmsg *msg)
{
    TRY(pki_pair_read(&o->pair, s->ca_pem, (int64_t)time(nullptr), msg));
    struct status status = own_check(s, o, msg);
    if (!status_is_ok(status)) {
        pki_pair_close(&o->pair);
    }
    return status;
}

static void own_take(struct server *s, struct own *o)
{
    mem_free(s->cert_pem);
    pki_key_free(s->key_pem);
    s->cert_pem = o->pair.cert_pem;
    s->key_pem = o->pair.key_pem;
    s->own = o->id;
}

static struct status own_make(const struct server *s, struct own *o, struct errmsg *msg)
{
    char *csr = nullptr;
    struct identity old = s->own;
    old.not_after_s = 0; /* Whoever has the CA's key needs no limit of its own. */
    TRY(pki_request_create(&csr, &o->pair.key_pem, msg));
    struct status status = pki_renew(s->ca_pem, s->ca_key_pem, csr, &old, (int64_t)time(nullptr),
                                     PKI_VALID_S, &o->pair.cert_pem, msg);
    mem_free(csr);
    return status_is_ok(status) ? own_check(s, o, msg) : status;
}

/* Signs one with the CA's key, and keeps it in DATA/pki. */
static struct status own_store(struct server *s, struct own *o, struct errmsg *msg)
{
    struct renewed_paths paths;
    renewed_paths(s, &paths);
    TRY(own_make(s, o, msg));
    TRY(server_make_folder(paths.folder, msg));
    o->pair.cert_path = paths.cert;
    o->pair.key_path = paths.key;
    return pki_pair_write(&o->pair, msg);
}

/* Was its time over while the scheduler was off? Then it signs itself another one, as it would have
 * done meanwhile. The other schedulers may have been off, too, with nobody there to sign. */
static struct status own_revive(struct server *s, struct errmsg *msg)
{
    int64_t now = (int64_t)time(nullptr);
    struct own old = {.pair = {.cert_path = s->config->identity.cert}}, fresh = {};
    TRY(pki_read(old.pair.cert_path, false, &old.pair.cert_pem, msg));
    struct status status = own_check(s, &old, msg);
    pki_pair_close(&old.pair);
    TRY(status);
    if (s->ca_key_pem == nullptr || (now >= old.id.not_before_s && now < old.id.not_after_s)) {
        return status_of(STATUS_DENIED);
    }
    s->own = old.id;
    status = own_store(s, &fresh, msg);
    if (!status_is_ok(status)) {
        pki_pair_close(&fresh.pair);
        return status;
    }
    own_take(s, &fresh);
    LOG_WARN("own certificate was out of date and is renewed",
             LOG_INT("expired_s", old.id.not_after_s));
    return status_ok();
}

struct status own_certificate_open(struct server *s, struct errmsg *msg)
{
    const struct config_identity *files = &s->config->identity;
    TRY(pki_read(files->ca, false, &s->ca_pem, msg));
    struct renewed_paths paths;
    renewed_paths(s, &paths);
    struct own first = {.pair = {.cert_path = files->cert, .key_path = files->key}};
    struct own renewed = {.pair = {.cert_path = paths.cert, .key_path = paths.key}};
    struct status status = own_read(s, &first, msg);
    if (status_is_ok(own_read(s, &renewed, nullptr)) &&
        (!status_is_ok(status) || renewed.id.not_before_s > first.id.not_before_s)) {
        own_take(s, &renewed);
        pki_pair_close(&first.pair);
        return status_ok();
    }
    pki_pair_close(&renewed.pair);
    if (status_is_ok(status)) {
        own_take(s, &first);
        return status;
    }
    return status_is_ok(own_revive(s, nullptr))
               ? status_ok()
               : pki_files_blame(status, files->ca, &first.pair, msg);
}

/* On the disk first: what a restart would not find must not be in use. */
static struct status renew(struct server *s, struct own *o, struct errmsg *msg)
{
    TRY(own_store(s, o, msg));
    const struct tls_identity own = {
        .ca_pem = s->ca_pem, .cert_pem = o->pair.cert_pem, .key_pem = o->pair.key_pem};
    return link_hub_renew(s->hub, &own, msg);
}

static void warn_of_expiry(struct server *s, int64_t now)
{
    if (now < s->expiry_told_s || now >= s->expiry_told_s + EXPIRY_TOLD_EVERY_S) {
        s->expiry_told_s = now;
        LOG_WARN("own certificate expires: without ca_key it is not renewed",
                 LOG_INT("expires_s", s->own.not_after_s - now));
    }
}

/* Nobody accepts a certificate that was signed under a wrong date, and a date is most often wrong
 * after a boot. The daily renewal can wait, since own_revive covers any downtime. */
static bool renews_daily(struct server *s)
{
    return s->ca_key_pem != nullptr && !server_clock_is_unconfirmed(s) &&
           server_now(s).mono_us - s->opened_us >= SETTLED_S * UINT64_C(1000000);
}

void own_certificate_renew(struct server *s)
{
    int64_t now = (int64_t)time(nullptr);
    if (!pki_due(s->own.not_before_s, s->own.not_after_s, now) &&
        !(pki_due_daily(&s->own, now) && renews_daily(s))) {
        return;
    }
    if (s->ca_key_pem == nullptr) {
        warn_of_expiry(s, now);
        return;
    }
    struct errmsg msg = {.text = ""};
    struct own fresh = {};
    if (status_is_ok(renew(s, &fresh, &msg))) {
        own_take(s, &fresh);
        LOG_INFO("own certificate renewed");
        return;
    }
    LOG_ERROR("cannot renew our own certificate", LOG_STR("why", msg.text));
    pki_pair_close(&fresh.pair);
}
