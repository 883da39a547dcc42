#include "cli/common/api_token.h"

#include "cli/common/cli.h"
#include "common/file.h"
#include "common/hex.h"
#include "common/json_buffer.h"
#include "common/mem.h"

#include <errno.h>
#include <inttypes.h>
#include <openssl/evp.h>
#include <openssl/rand.h>
#include <stdcountof.h>
#include <unistd.h>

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
    if (EVP_Digest(token, strlen(token), digest.v, nullptr, EVP_sha256(), nullptr) != 1) {
        return status_fail(msg, STATUS_INTERNAL, "no SHA-256 of a token");
    }
    digest_format(&digest, hash);
    return status_ok();
}

struct status api_token_commit(struct client *c, const struct api_token_wish *wish,
                               const char *hash, struct errmsg *msg)
{
    char for_ms[24], overlap_ms[24], login_ms[24];
    (void)snprintf(login_ms, sizeof login_ms, "%" PRIu64, wish->login_ms);
    (void)snprintf(overlap_ms, sizeof overlap_ms, "%" PRIu64, wish->overlap_ms);
    (void)snprintf(for_ms, sizeof for_ms, "%" PRIu64, wish->for_ms);
    struct pair args[] = {{.key = wish->rotate ? "overlap_ms" : "role",
                           .value = wish->rotate ? overlap_ms : wish->role},
                          {.key = "in", .value = wish->scope},
                          {.key = "for_ms", .value = for_ms},
                          {.key = "hash", .value = hash},
                          {.key = "login_ms", .value = login_ms},
                          {.key = "lasting", .value = wish->lasting ? "yes" : "no"}};
    const struct message m = {.type = MESSAGE_ADMIN,
                              .admin = {.action = wish->personal ? "personal_token.create"
                                                  : wish->rotate ? "api_token.rotate"
                                                                 : "api_token.create",
                                        .name = wish->name,
                                        .args = args,
                                        .args_count = countof(args)}};
    struct arena a = {};
    struct message answer;
    const struct status s = client_request(c, &m, CLIENT_REQUEST_MS, &a, &answer, msg);
    if (status_is_ok(s) && answer.type == MESSAGE_REPLY && answer.reply.message[0] != '\0') {
        (void)fprintf(stderr, "skep: %s\n", answer.reply.message);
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
        s = api_token_commit(c, wish, hash, msg);
    }
    if (status_is_ok(s)) {
        memcpy(out, token, sizeof token);
    }
    mem_wipe(token, sizeof token);
    return s;
}

/* ---- web.json ---- */

struct status web_file_path(char out[CONFIG_PATH_BYTES_MAX + 1], struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    TRY(contexts_path(path, sizeof path, msg));
    const char *slash = strrchr(path, '/');
    size_t folder = slash == nullptr ? 0 : (size_t)(slash - path) + 1;
    if (folder + sizeof WEB_FILE > sizeof path) {
        return status_fail(msg, STATUS_LIMIT, "the path of " WEB_FILE " is too long");
    }
    memcpy(out, path, folder);
    memcpy(out + folder, WEB_FILE, sizeof WEB_FILE);
    return status_ok();
}

struct status web_file_read(const char *path, struct web_file *out, struct errmsg *msg)
{
    if (access(path, F_OK) != 0 && errno == ENOENT) {
        return status_fail(msg, STATUS_NOT_FOUND, "there is no %s", path);
    }
    struct buffer text = {};
    struct status s = input_read(path, WEB_FILE_BYTES_MAX, &text, msg);
    if (status_is_ok(s)) {
        s = status_prefix(msg, web_file_parse(bytes_of(text.data, text.size), out, msg), "%s",
                          path);
    }
    buffer_close(&text);
    return s;
}

struct status web_file_write(const char *path, const struct web_file *f, struct errmsg *msg)
{
    json_t *all = json_pack("{s:s, s:s, s:s*}", "url", f->url, "token", f->token, "ca",
                            f->ca[0] == '\0' ? nullptr : f->ca);
    if (all == nullptr || (f->ca[0] != '\0' && json_object_get(all, "ca") == nullptr)) {
        json_decref(all);
        return status_fail(msg, STATUS_INVALID, "%s: url or ca is not UTF-8", path);
    }
    if (f->personal) {
        (void)json_object_set_new(all, "personal", json_true());
    }
    if (f->invited) {
        (void)json_object_set_new(all, "invited", json_true());
    }
    struct buffer text = {};
    struct status s = buffer_append_json(&text, all, JSON_INDENT(2) | JSON_PRESERVE_ORDER);
    json_decref(all);
    if (status_is_ok(s)) {
        s = buffer_append(&text, "\n", 1);
    }
    if (status_is_ok(s)) {
        parents_make(path);
        s = file_replace(path, 0600, bytes_of(text.data, text.size), msg);
    }
    buffer_close(&text);
    return s;
}

struct status web_file_load(struct web_file *out, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    TRY(web_file_path(path, msg));
    return web_file_read(path, out, msg);
}

struct status web_file_save(const struct web_file *f, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    TRY(web_file_path(path, msg));
    return web_file_write(path, f, msg);
}
