#include "cli/host/recovery_file.h"

#include "cli/common/cli.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/seal/wrap.h"

#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define FORMAT "skep-recovery-v1"

void recovery_file_close(struct recovery_file *f)
{
    mem_free(f->ca_cert);
    pki_key_free(f->ca_key);
    pki_key_free(f->cluster_key);
    *f = (struct recovery_file){.users_count = 0};
}

static struct status users_take(const json_t *users, struct recovery_file *f, struct errmsg *msg)
{
    if (!json_is_array(users) || json_array_size(users) > RECOVERY_USERS_MAX) {
        return status_fail(msg, STATUS_INVALID, "emergency_users: not a list of at most %d names",
                           RECOVERY_USERS_MAX);
    }
    for (; f->users_count < json_array_size(users); f->users_count++) {
        const json_t *user = json_array_get(users, f->users_count);
        TRY(name_parse("emergency_users", json_is_string(user) ? json_string_value(user) : "",
                       json_string_length(user), &f->users[f->users_count], msg));
    }
    return status_ok();
}

static struct status fields_take(json_t *object, int64_t now_s, struct recovery_file *f,
                                 struct errmsg *msg)
{
    const char *format = json_string_value(json_object_get(object, "format"));
    if (format == nullptr || strcmp(format, FORMAT) != 0) {
        return status_fail(msg, STATUS_INVALID, "not a recovery file of format " FORMAT);
    }
    const char *ca_cert, *ca_key, *cluster_key, *scheduler;
    json_t *users;
    json_error_t error;
    if (json_unpack_ex(object, &error, 0, "{s:s, s:s, s:s, s:s, s:o}", "ca_cert", &ca_cert,
                       "ca_key", &ca_key, "cluster_key", &cluster_key, "scheduler", &scheduler,
                       "emergency_users", &users) != 0) {
        return status_fail(msg, STATUS_INVALID, "%s", error.text);
    }
    TRY(status_prefix(msg, pki_ca_check(ca_cert, ca_key, now_s, msg), "ca_cert and ca_key"));
    TRY(status_prefix(msg, cluster_key_text_check(cluster_key, msg), "cluster_key"));
    TRY(status_prefix(msg, address_check(scheduler, 1, msg), "scheduler"));
    const char *cluster = json_string_value(json_object_get(object, "cluster"));
    cluster = cluster == nullptr ? "" : cluster;
    TRY(name_parse("cluster", cluster, strlen(cluster), &f->cluster, msg));
    (void)snprintf(f->scheduler, sizeof f->scheduler, "%s", scheduler);
    f->ca_cert = mem_must(mem_strdup(ca_cert));
    f->ca_key = mem_must(mem_strdup(ca_key));
    f->cluster_key = mem_must(mem_strdup(cluster_key));
    return users_take(users, f, msg);
}

struct status recovery_file_parse(struct bytes text, int64_t now_s, struct recovery_file *out,
                                  struct errmsg *msg)
{
    if (text.size > RECOVERY_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "not a recovery file: over %d bytes",
                           RECOVERY_BYTES_MAX);
    }
    json_error_t error;
    json_t *object = json_loadb(text.size == 0 ? "" : (const char *)text.data, text.size,
                                JSON_REJECT_DUPLICATES, &error);
    if (object == nullptr) { /* The parser's own message would quote a part of a key. */
        return status_fail(msg, STATUS_INVALID, "not a recovery file: invalid JSON in line %d",
                           error.line);
    }
    struct recovery_file f = {.users_count = 0};
    struct status s = fields_take(object, now_s, &f, msg);
    json_decref(object);
    if (status_is_ok(s)) {
        *out = f;
    } else {
        recovery_file_close(&f);
    }
    return s;
}

struct status recovery_file_read(const char *path, struct recovery_file *out, struct errmsg *msg)
{
    struct buffer text = {};
    struct status s = input_read(path, RECOVERY_BYTES_MAX, &text, msg);
    if (status_is_ok(s)) {
        s = recovery_file_parse(bytes_of(text.data, text.size), (int64_t)time(nullptr), out, msg);
        s = status_prefix(msg, s, "%s", path);
    }
    if (text.data != nullptr) {
        mem_wipe(text.data, text.size);
    }
    buffer_close(&text);
    return s;
}

struct status recovery_file_write(const struct recovery_file *f, const char *path,
                                  struct errmsg *msg)
{
    json_t *users = mem_must(json_array());
    for (size_t i = 0; i < f->users_count; i++) {
        (void)json_array_append_new(users, json_string(f->users[i].text));
    }
    json_t *object = mem_must(json_pack("{s:s, s:s, s:s, s:o, s:s, s:s, s:s}", "format", FORMAT,
                                        "cluster", f->cluster.text, "scheduler", f->scheduler,
                                        "emergency_users", users, "ca_cert", f->ca_cert, "ca_key",
                                        f->ca_key, "cluster_key", f->cluster_key));
    char *text = mem_must(mem_alloc(RECOVERY_BYTES_MAX));
    size_t size = json_dumpb(object, text, RECOVERY_BYTES_MAX - 1, JSON_INDENT(2));
    json_decref(object);
    struct status s = status_fail(msg, STATUS_LIMIT, "%s: the keys are too large", path);
    if (size > 0 && size < RECOVERY_BYTES_MAX) {
        text[size++] = '\n';
        s = file_replace(path, 0600, bytes_of(text, size), msg);
    }
    mem_wipe(text, RECOVERY_BYTES_MAX);
    mem_free(text);
    return s;
}

struct status recovery_file_issue(const struct recovery_file *f, enum role role,
                                  const struct name *name, int64_t valid_s, struct pki_token *out,
                                  struct errmsg *msg)
{
    const struct identity id = {.cluster = f->cluster, .role = role, .name = *name};
    char *csr = nullptr;
    out->ca_pem = mem_must(mem_strdup(f->ca_cert));
    TRY(pki_request_create(&csr, &out->key_pem, msg));
    struct status s = pki_sign(f->ca_cert, f->ca_key, csr, &id, (int64_t)time(nullptr), valid_s,
                               &out->cert_pem, msg);
    mem_free(csr);
    return s;
}
