#include "scheduler/web/proxy/certificate_files.h"

#include "common/hash.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/pki/pki.h"

#include <sys/stat.h>

static uint64_t stamp_add(uint64_t h, const char *path)
{
    struct stat st = {};
    (void)stat(path, &st);
    const uint64_t parts[] = {st.st_ino, (uint64_t)st.st_size, (uint64_t)st.st_ctim.tv_sec,
                              (uint64_t)st.st_ctim.tv_nsec};
    return hash_fnv1a(h, parts, sizeof parts);
}

uint64_t certificate_files_stamp(const char *certificate, const char *key)
{
    return stamp_add(stamp_add(HASH_FNV1A, certificate), key) | 1;
}

static struct status pair_read(const struct config_certificate *files,
                               struct http_certificate **out, struct errmsg *msg)
{
    char *chain = nullptr, *key = nullptr;
    struct status s = pki_read(files->certificate, false, &chain, msg);
    s = status_is_ok(s) ? pki_read(files->key, true, &key, msg) : s;
    s = status_is_ok(s) ? http_certificate_new(chain, key, out, msg) : s;
    mem_free(chain);
    pki_key_free(key);
    return s;
}

void certificate_files_look(struct certificate_files *f)
{
    for (size_t i = 0; i < f->config->http_certificates_count; i++) {
        const struct config_certificate *files = &f->config->http_certificates[i];
        const uint64_t stamp = certificate_files_stamp(files->certificate, files->key);
        if (stamp == f->pairs[i].stamp) {
            continue;
        }
        struct http_certificate *read = nullptr;
        struct errmsg msg = {.text = ""};
        f->pairs[i].stamp = stamp;
        if (status_is_ok(pair_read(files, &read, &msg))) {
            http_certificate_free(f->pairs[i].certificate);
            f->pairs[i].certificate = read;
            LOG_INFO("certificate read", LOG_STR("path", files->certificate));
        } else {
            LOG_WARN("certificate not read; it is retried when its files change",
                     LOG_STR("path", files->certificate), LOG_STR("why", msg.text));
        }
    }
}

const struct http_certificate *certificate_files_find(const struct certificate_files *f,
                                                      const char *host)
{
    for (size_t i = 0; i < f->config->http_certificates_count; i++) {
        const struct http_certificate *c = f->pairs[i].certificate;
        if (c != nullptr && http_certificate_covers(c, host)) {
            return c;
        }
    }
    return nullptr;
}

void certificate_files_earliest(const struct certificate_files *f, int64_t *expiry_s,
                                const char **path)
{
    for (size_t i = 0; i < f->config->http_certificates_count; i++) {
        const struct http_certificate *c = f->pairs[i].certificate;
        if (c != nullptr && (*expiry_s == 0 || http_certificate_expiry_s(c) < *expiry_s)) {
            *expiry_s = http_certificate_expiry_s(c);
            *path = f->config->http_certificates[i].certificate;
        }
    }
}

void certificate_files_close(struct certificate_files *f)
{
    for (size_t i = 0; i < CONFIG_WEB_CERTIFICATES_MAX; i++) {
        http_certificate_free(f->pairs[i].certificate);
        f->pairs[i].certificate = nullptr;
    }
}
