#include "cli/api_token.h"

#include "cli/cli.h"
#include "common/hex.h"
#include "common/json_buffer.h"
#include "common/mem.h"
#include "common/pki/pki.h"

#include <errno.h>
#include <inttypes.h>
#include <openssl/evp.h>
#include <openssl/rand.h>
#include <unistd.h>

#define WEB_FILE "web.json"
enum { RANDOM_BYTES = 32, WEB_FILE_BYTES_MAX = 64 << 10 };

static struct status token_make(char token[API_TOKEN_STRING_BYTES], char hash[DIGEST_STRING_BYTES],
                                struct errmsg *msg)
{
    uint8_t random[RANDOM_BYTES];
    struct digest digest;
    if (RAND_priv_bytes(random, sizeof random) != 1) {
        return status_fail(msg, STATUS_INTERNAL, "no random bytes for a token");
    }
    memcpy(token, API_TOKEN_PREFIX, sizeof API_TOKEN_PREFIX);
    hex_format(bytes_of(random, sizeof random), token + strlen(API_TOKEN_PREFIX));
    mem_wipe(random, sizeof random);
    if (EVP_Digest(token, strlen(token), digest.v, NULL, EVP_sha256(), NULL) != 1) {
        return status_fail(msg, STATUS_INTERNAL, "no SHA-256 of a token");
    }
    digest_format(&digest, hash);
    return status_ok();
}

static struct status token_commit(struct client *c, const struct api_token_wish *wish,
                                  const char *hash, struct errmsg *msg)
{
    char for_ms[24];
    (void)snprintf(for_ms, sizeof for_ms, "%" PRIu64, wish->for_ms);
    struct pair args[] = {{.key = "role", .value = wish->role},
                          {.key = "in", .value = wish->scope},
                          {.key = "for_ms", .value = for_ms},
                          {.key = "hash", .value = hash}};
    const struct message m = {.type = MESSAGE_ADMIN,
                              .admin = {.action = "api_token.create",
                                        .name = wish->name,
                                        .args = args,
                                        .args_count = sizeof args / sizeof args[0]}};
    struct arena a = {0};
    struct message answer;
    struct status s = client_ask(c, &m, CLIENT_REQUEST_MS, &a, &answer, msg);
    if (status_is_ok(s)) {
        const char *text, *leader;
        s = client_answer_status(&answer, &text, &leader);
        s = status_is_ok(s) ? s : status_fail(msg, s.code, "%s", text);
    }
    arena_close(&a);
    return s;
}

struct status api_token_create(struct client *c, const struct api_token_wish *wish,
                               char out[API_TOKEN_STRING_BYTES], struct errmsg *msg)
{
    char token[API_TOKEN_STRING_BYTES], hash[DIGEST_STRING_BYTES];
    struct status s = token_make(token, hash, msg);
    if (status_is_ok(s)) {
        s = token_commit(c, wish, hash, msg);
    }
    if (status_is_ok(s)) {
        memcpy(out, token, sizeof token);
    }
    mem_wipe(token, sizeof token);
    return s;
}

/* ---- web.json ---- */

struct status web_url_check(const char *text, struct errmsg *msg)
{
    const char *host = strncmp(text, "https://", 8) == 0  ? text + 8
                       : strncmp(text, "http://", 7) == 0 ? text + 7
                                                          : "";
    bool good = host[0] != '\0' && host[0] != '/' && strlen(text) <= WEB_URL_BYTES_MAX;
    for (const char *at = host; good && *at != '\0'; at++) {
        good = *at > ' ' && *at <= '~';
    }
    return good ? status_ok()
                : status_fail(msg, STATUS_INVALID, "not an address such as https://HOST:PORT");
}

struct status web_file_path(char out[CONFIG_PATH_BYTES_MAX + 1], struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    TRY(contexts_path(path, sizeof path, msg));
    const char *slash = strrchr(path, '/');
    size_t folder = slash == NULL ? 0 : (size_t)(slash - path) + 1;
    if (folder + sizeof WEB_FILE > sizeof path) {
        return status_fail(msg, STATUS_LIMIT, "the path of " WEB_FILE " is too long");
    }
    memcpy(out, path, folder);
    memcpy(out + folder, WEB_FILE, sizeof WEB_FILE);
    return status_ok();
}

/* A key that is missing, or null, is an empty text. */
static struct status field_take(const json_t *from, const char *key, char *out, size_t out_size,
                                struct errmsg *msg)
{
    const json_t *value = json_object_get(from, key);
    const char *text = value == NULL || json_is_null(value) ? "" : json_string_value(value);
    if (text == NULL || strlen(text) >= out_size) {
        return status_fail(msg, STATUS_INVALID, "%s: not a text of at most %zu bytes", key,
                           out_size - 1);
    }
    memcpy(out, text, strlen(text) + 1);
    return status_ok();
}

static struct status fields_take(const json_t *from, struct web_file *out, struct errmsg *msg)
{
    if (!json_is_object(from)) {
        return status_fail(msg, STATUS_INVALID, "not a JSON object");
    }
    TRY(field_take(from, "url", out->url, sizeof out->url, msg));
    TRY(status_prefix(msg, web_url_check(out->url, msg), "url"));
    TRY(field_take(from, "ca", out->ca, sizeof out->ca, msg));
    return field_take(from, "token", out->token, sizeof out->token, msg);
}

struct status web_file_load(struct web_file *out, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    TRY(web_file_path(path, msg));
    if (access(path, F_OK) != 0 && errno == ENOENT) {
        return status_fail(msg, STATUS_NOT_FOUND, "there is no %s", path);
    }
    struct buffer text = {0};
    struct web_file f;
    struct status s = input_read(path, WEB_FILE_BYTES_MAX, &text, msg);
    if (status_is_ok(s)) {
        json_t *all = json_loadb((const char *)text.data, text.size, 0, NULL);
        s = status_prefix(msg, fields_take(all, &f, msg), "%s", path);
        json_decref(all);
    }
    if (status_is_ok(s)) {
        *out = f;
    }
    buffer_close(&text);
    return s;
}

struct status web_file_save(const struct web_file *f, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    TRY(web_file_path(path, msg));
    json_t *all = json_pack("{s:s, s:s, s:s*}", "url", f->url, "token", f->token, "ca",
                            f->ca[0] == '\0' ? NULL : f->ca);
    if (all == NULL || (f->ca[0] != '\0' && json_object_get(all, "ca") == NULL)) {
        json_decref(all);
        return status_fail(msg, STATUS_INVALID, "%s: url or ca is not UTF-8", path);
    }
    struct buffer text = {0};
    struct status s = buffer_append_json(&text, all, JSON_INDENT(2) | JSON_PRESERVE_ORDER);
    json_decref(all);
    if (status_is_ok(s)) {
        s = buffer_append(&text, "\n", 1);
    }
    if (status_is_ok(s)) {
        parents_make(path);
        s = pki_write_bytes(path, true, bytes_of(text.data, text.size), msg);
    }
    buffer_close(&text);
    return s;
}
