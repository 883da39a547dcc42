/* A certificate and its key in files that are replaced together.
 *
 * Thread: any; blocks on the disk. */
#include "common/file.h"
#include "common/mem.h"
#include "common/pki/pki.h"
#include "common/pki/x509.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static void new_key_path(const struct pki_pair *p, char out[PATH_MAX])
{
    (void)snprintf(out, PATH_MAX, "%s.new", p->key_path);
}

static struct status new_key_rename(const struct pki_pair *p, struct errmsg *msg)
{
    char path[PATH_MAX];
    new_key_path(p, path);
    if (rename(path, p->key_path) != 0) {
        return file_error(msg, "rename", path);
    }
    return file_sync_name(AT_FDCWD, path) ? status_ok() : file_error(msg, "write", path);
}

/* The certificate was replaced, its key not yet. */
static bool new_key_take(struct pki_pair *p, const char *ca_pem, int64_t now_s)
{
    char path[PATH_MAX];
    char *key;
    new_key_path(p, path);
    if (!status_is_ok(pki_read(path, true, &key, nullptr))) {
        return false;
    }
    if (!status_is_ok(pki_check(ca_pem, p->cert_pem, key, now_s, nullptr)) ||
        !status_is_ok(new_key_rename(p, nullptr))) {
        pki_key_free(key);
        return false;
    }
    pki_key_free(p->key_pem);
    p->key_pem = key;
    return true;
}

bool pki_pair_is_cut_short(const struct pki_pair *p)
{
    char path[PATH_MAX];
    new_key_path(p, path);
    return access(path, F_OK) == 0;
}

struct status pki_pair_read(struct pki_pair *p, const char *ca_pem, int64_t now_s,
                            struct errmsg *msg)
{
    struct pki_pair got = {.cert_path = p->cert_path, .key_path = p->key_path};
    struct status s = pki_read(p->cert_path, false, &got.cert_pem, msg);
    if (status_is_ok(s)) {
        s = pki_read(p->key_path, true, &got.key_pem, msg);
    }
    if (status_is_ok(s)) {
        s = pki_check(ca_pem, got.cert_pem, got.key_pem, now_s, msg);
        if (s.code == STATUS_INVALID && new_key_take(&got, ca_pem, now_s)) {
            s = status_ok();
        }
    }
    if (!status_is_ok(s)) {
        pki_pair_close(&got);
        return s;
    }
    *p = got;
    return s;
}

/* INVALID: the file can be read, but does not hold that. */
static struct status file_holds(const char *path, bool key, struct errmsg *msg)
{
    AUTO_CERTS STACK_OF(X509) *certs = nullptr;
    AUTO_KEY EVP_PKEY *found = nullptr;
    char *pem = nullptr;
    TRY(pki_read(path, false, &pem, msg));
    struct status s =
        key ? x509_key_read(path, pem, &found, msg) : x509_read_all(path, pem, &certs, msg);
    pki_key_free(pem);
    return s;
}

struct status pki_files_blame(struct status s, const char *ca_path, const struct pki_pair *p,
                              struct errmsg *msg)
{
    if (status_is_ok(s)) {
        return s;
    }
    struct errmsg why = {.text = ""};
    bool bad_cert = file_holds(p->cert_path, false, &why).code == STATUS_INVALID;
    if (bad_cert && status_is_ok(file_holds(p->cert_path, true, nullptr)) &&
        status_is_ok(file_holds(p->key_path, false, nullptr))) {
        return status_fail(msg, STATUS_INVALID,
                           "cert and key are swapped: %s holds the private key", p->cert_path);
    }
    return bad_cert || file_holds(p->key_path, true, &why).code == STATUS_INVALID ||
                   file_holds(ca_path, false, &why).code == STATUS_INVALID
               ? status_fail(msg, STATUS_INVALID, "%s", why.text)
               : s;
}

struct status pki_pair_write(const struct pki_pair *p, struct errmsg *msg)
{
    char path[PATH_MAX];
    new_key_path(p, path);
    TRY(pki_write(path, true, p->key_pem, msg));
    TRY(pki_write(p->cert_path, false, p->cert_pem, msg));
    return new_key_rename(p, msg);
}

/* The old CAs and then the new ones, for as long as either pair may be on the disk. */
static struct status both_write(const char *path, const char *old_pem, const char *new_pem,
                                struct errmsg *msg)
{
    struct buffer both = {};
    struct status s = buffer_printf(&both, "%s\n%s", old_pem, new_pem);
    s = status_is_ok(s) ? file_replace(path, 0644, bytes_of(both.data, both.size), msg)
                        : status_fail(msg, s.code, "write %s: out of memory", path);
    buffer_close(&both);
    return s;
}

struct status pki_identity_write(const struct pki_pair *p, const char *ca_path, const char *ca_pem,
                                 struct errmsg *msg)
{
    char *old = nullptr;
    if (!status_is_ok(pki_read(ca_path, false, &old, nullptr))) {
        TRY(pki_write(ca_path, false, ca_pem, msg));
        return pki_pair_write(p, msg);
    }
    bool other = strcmp(old, ca_pem) != 0;
    struct status s = other ? both_write(ca_path, old, ca_pem, msg) : status_ok();
    mem_free(old);
    TRY(s);
    TRY(pki_pair_write(p, msg));
    return other ? pki_write(ca_path, false, ca_pem, msg) : status_ok();
}

void pki_pair_close(struct pki_pair *p)
{
    mem_free(p->cert_pem);
    pki_key_free(p->key_pem);
    p->cert_pem = nullptr;
    p->key_pem = nullptr;
}
