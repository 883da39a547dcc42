#include "cli/commands/login_gateway.h"

#include "cli/client/gateway_failure.h"
#include "cli/client/known_gateways.h"
#include "cli/common/gateway_settings.h"
#include "cli/common/invitation.h"
#include "cli/common/login_wait.h"
#include "common/dates.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/pki/login_request.h"
#include "common/pki/token_form.h"
#include "proto/invitation_token.h"
#include "proto/token_refusal.h"
#include "scheduler/state/values/sso_options.h"

#include <errno.h>
#include <inttypes.h>
#include <jansson.h>
#include <openssl/rand.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { ANSWER_BYTES_MAX = 64 << 10, ANSWER_MS = 60 * 1000 };

/* ---- Requests ---- */

static void on_moved(void *)
{
}

static void on_deadline(uv_timer_t *timer)
{
    *(bool *)timer->data = true;
}

static struct status answer_take(struct https_post *p, json_t **out, struct errmsg *msg)
{
    char type[HTTPS_ERROR_BYTES];
    json_auto_t *answer = p->received.size == 0 ? nullptr
                                                : json_loadb((const char *)p->received.data,
                                                             p->received.size, 0, nullptr);
    if (p->ended && p->status == 200 && json_is_object(answer)) {
        *out = json_incref(answer);
        return status_ok();
    }
    if (!p->ended) {
        return status_fail(msg, STATUS_UNAVAILABLE, "skep-web gave no usable answer; log in again");
    }
    if (p->status == 404) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "that address offers no login; check it, or upgrade skep-web");
    }
    (void)snprintf(type, sizeof type, "%s", https_post_header(p, "content-type"));
    const struct gateway_failure f = gateway_failure_of(p, type, https_post_header(p, "location"));
    return status_fail(msg, f.code, "%s", f.why.text);
}

static void post_run(uv_loop_t *loop, struct https *h, const char *path, struct https_post *p)
{
    bool late = false;
    uv_timer_t timer = {.data = &late};
    CHECK(uv_timer_init(loop, &timer) == 0 &&
          uv_timer_start(&timer, on_deadline, ANSWER_MS, 0) == 0);
    https_on_moved(h, on_moved, nullptr);
    https_post_start(h, p, path);
    while (!p->ended && !late && p->received.size <= ANSWER_BYTES_MAX) {
        (void)uv_run(loop, UV_RUN_ONCE);
    }
    uv_close((uv_handle_t *)&timer, nullptr);
    (void)uv_run(loop, UV_RUN_NOWAIT);
}

struct posting {
    struct https_target target;
    const char *path;
    struct bytes body;
};

/* Tries the known gateways until one takes the request. If none does, the error is the URL's. */
static struct status post_anywhere(uv_loop_t *loop, struct https *h, const struct posting *what,
                                   json_t **out, struct errmsg *msg)
{
    struct known_gateways known;
    known_gateways_load(&known, &what->target);
    struct status s = status_of(STATUS_UNAVAILABLE);
    struct gateway_search search = {.tried = 0};
    for (bool goes_on = true; goes_on;) {
        struct https_post p = {.once = true, .route = known_gateways_route(&known, &search)};
        TRY(buffer_append(&p.body, what->body.data, what->body.size));
        post_run(loop, h, what->path, &p);
        if (p.sent || p.route.address[0] == '\0') {
            s = answer_take(&p, out, msg);
        }
        if (p.sent) {
            known_gateways_prefer(&known, &p.route);
        }
        goes_on = !p.sent && known_gateways_advance(&known, &search, &p.route, p.timed_out);
        https_post_close(h, &p);
    }
    return s;
}

/* Each request has its own connection: the user may take minutes to sign in. */
static struct status post(const struct web_file *to, const char *path, const json_t *body,
                          json_t **out, struct errmsg *msg)
{
    uv_loop_t loop;
    struct https *h = nullptr;
    char *text = mem_must(json_dumps(body, JSON_COMPACT));
    CHECK(uv_loop_init(&loop) == 0);
    const struct posting what = {gateway_target_of(to, ""), path, bytes_of(text, strlen(text))};
    struct status s = https_open(&h, &loop, &what.target, "application/json", msg);
    if (status_is_ok(s)) {
        s = post_anywhere(&loop, h, &what, out, msg);
        https_close(h);
    }
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    (void)uv_loop_close(&loop);
    free(text);
    return s;
}

static const char *text_of(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text == nullptr ? "" : text;
}

static struct status user_ask(const struct web_file *f, json_t *made, struct errmsg *msg)
{
    struct client *c = nullptr;
    struct arena a = {};
    struct records r = {.rows_count = 0};
    const struct https_target target = gateway_target_of(f, f->token);
    TRY(client_open_gateway(&c, &target, msg));
    const struct status s = cli_records_ask(c, "whoami", "", &a, &r, msg);
    if (status_is_ok(s) && r.rows_count == 1) {
        (void)json_object_set_new(made, "user", json_string(record_value(&r.rows[0], "user")));
        (void)json_object_set_new(made, "cluster", json_string(client_cluster(c)));
    }
    arena_close(&a);
    client_close(c);
    return s;
}

/* ---- The login ---- */

/* The file may hold the only copy of an API token. */
static struct status api_token_keep(struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1], copy[CONFIG_PATH_BYTES_MAX + 32];
    struct web_file saved = {.url = ""};
    if (!status_is_ok(web_file_load(&saved, nullptr)) || saved.personal || saved.token[0] == '\0') {
        return status_ok();
    }
    mem_wipe(saved.token, sizeof saved.token);
    TRY(web_file_path(path, msg));
    (void)snprintf(copy, sizeof copy, "%s.%lld", path, (long long)time(nullptr));
    if (rename(path, copy) != 0) {
        return status_fail(msg, STATUS_IO, "cannot keep the API token of %s: %s", path,
                           strerror(errno));
    }
    (void)fprintf(stderr,
                  "skep: programs on this machine now use your login; the API token that was saved "
                  "is in %s\n",
                  copy);
    return status_ok();
}

static struct status token_fetch(struct web_file *f, const json_t *begun, const char *code,
                                 json_t **out, struct errmsg *msg)
{
    json_auto_t *body = json_pack("{ssss}", "code", code, "verifier", text_of(begun, "verifier"));
    if (body == nullptr) {
        return status_fail(msg, STATUS_INVALID, "the provider's code is not text");
    }
    TRY(post(f, "/api/v1/logins/token", body, out, msg));
    if (!token_form_matches(text_of(*out, "token"))) {
        return status_fail(msg, STATUS_INTERNAL, "skep-web sent no token");
    }
    memcpy(f->token, text_of(*out, "token"), sizeof f->token);
    TRY(api_token_keep(msg));
    return web_file_save(f, msg);
}

static struct status login_run(const struct cli *cli, struct web_file *f, json_t **out,
                               struct errmsg *msg)
{
    char code[LOGIN_CODE_BYTES];
    uint64_t wait_ms;
    struct login_wait w;
    json_auto_t *empty = mem_must(json_object());
    json_auto_t *begun = nullptr;
    TRY(duration_of("--timeout", cli->options.timeout, LOGIN_WAIT_MS, &wait_ms, msg));
    TRY(post(f, "/api/v1/logins", empty, &begun, msg));
    const json_int_t port = json_integer_value(json_object_get(begun, "port"));
    const char *url = text_of(begun, "url"), *state = text_of(begun, "state");
    if (!sso_url_is_safe(url) || !login_is_hex(state) || port < 1 || port > UINT16_MAX) {
        return status_fail(msg, STATUS_INTERNAL, "skep-web sent an unusable login address");
    }
    login_wait_begin(&w, (uint16_t)port, url, cli->options.no_browser == 0);
    struct status s = login_wait_run(&w, state, wait_ms, code, msg);
    s = status_is_ok(s) ? token_fetch(f, begun, code, out, msg) : s;
    login_wait_close(&w, status_is_ok(s) ? LOGIN_DONE_TEXT : msg->text);
    return s;
}

static int login_print(const struct cli *cli, const struct web_file *f, const json_t *made)
{
    char until_ms[24], until[DATE_STRING_BYTES];
    const uint64_t ms = (uint64_t)json_integer_value(json_object_get(made, "until_ms"));
    (void)snprintf(until_ms, sizeof until_ms, "%" PRIu64, ms);
    date_format(ms, until);
    struct pair fields[] = {{"user", text_of(made, "user"), 0},
                            {"cluster", text_of(made, "cluster"), 0},
                            {"url", f->url, 0},
                            {"ca", f->ca, 0},
                            {"until_ms", until_ms, 1}};
    const char *advice = gateway_advice(f->url);
    if (advice != nullptr) {
        (void)fprintf(stderr, "skep: %s export SKEP_URL=%s\n", advice, f->url);
    }
    const int code = output_done(cli, fields, countof(fields), "logged in as %s until %s, at %s",
                                 text_of(made, "user"), until, f->url);
    if (f->invited && f->ca[0] != '\0' && !cli->json) {
        (void)printf("for curl: --cacert %s\n", f->ca);
    }
    return code;
}

int login_gateway(struct cli *cli, const char *url)
{
    struct errmsg msg = {.text = ""};
    struct web_file f;
    json_auto_t *made = nullptr;
    struct status s = gateway_target_read(url, cli->options.ca, &f, &msg);
    s = status_is_ok(s) ? login_run(cli, &f, &made, &msg) : s;
    if (status_is_ok(s)) { /* The response names the gateways. */
        status_ignore(user_ask(&f, made, &msg));
    }
    mem_wipe(f.token, sizeof f.token);
    return status_is_ok(s) ? login_print(cli, &f, made) : cli_fail(s, msg.text);
}

/* ---- Invitations ---- */

bool login_is_invitation(const char *word)
{
    return strcmp(word, "-") == 0 ||
           strncmp(word, INVITATION_PREFIX, strlen(INVITATION_PREFIX)) == 0;
}

static struct status invitation_read(const char *word, struct invitation *out, struct errmsg *msg)
{
    char text[INVITATION_BYTES_MAX + 2] = "";
    size_t size = 0;
    if (strcmp(word, "-") != 0) {
        return invitation_parse(bytes_of(word, strlen(word)), out, msg);
    }
    if (isatty(STDIN_FILENO) != 0) {
        (void)fputs("Invitation: ", stderr);
        size = fgets(text, sizeof text, stdin) == nullptr ? 0 : strlen(text);
    } else {
        size = fread(text, 1, sizeof text, stdin);
    }
    return invitation_parse(bytes_of(text, size), out, msg);
}

/* The file's name comes from its content, so the CA of another login stays. */
static struct status ca_save(const struct invitation *v, struct bytes ca, struct web_file *f,
                             struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 32], name[DIGEST_STRING_BYTES];
    struct digest digest;
    TRY(digest_of(&ca, 1, &digest));
    if (digest_compare(&digest, &v->ca) != 0) {
        return status_fail(msg, STATUS_DENIED,
                           "%s does not have the CA that the invitation names, so nothing was "
                           "sent; another server may answer there, or the CA was replaced",
                           v->url);
    }
    TRY(web_file_path(path, msg));
    digest_format(&digest, name);
    const size_t directory = strlen(path) - strlen(WEB_FILE);
    (void)snprintf(path + directory, sizeof path - directory, "ca-%.16s.crt", name);
    TRY(file_replace(path, 0644, ca, msg));
    return gateway_target_read(v->url, path, f, msg);
}

/* An invitation works once, so this also checks that the login can be saved. */
static struct status target_settle(const struct cli *cli, const struct invitation *v,
                                   struct web_file *f, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    TRY(web_file_path(path, msg));
    parents_make(path);
    path[strlen(path) - strlen(WEB_FILE)] = '\0';
    if (access(path[0] == '\0' ? "." : path, W_OK) != 0) {
        return status_fail(msg, STATUS_IO, "%.300s: %s", path, strerror(errno));
    }
    if (digest_is_zero(&v->ca)) { /* The CA of an earlier login no longer applies. */
        const char *given = cli->options.ca != nullptr ? cli->options.ca : getenv("SKEP_CA");
        return gateway_target_read(v->url, given != nullptr ? given : "", f, msg);
    }
    struct buffer ca = {};
    struct status s = https_get(v->url, "/ca.crt", nullptr, &ca, msg);
    s = status_is_ok(s) ? ca_save(v, bytes_of(ca.data, ca.size), f, msg) : s;
    buffer_close(&ca);
    return s;
}

static struct status invitation_send(const struct invitation *v, const struct web_file *f,
                                     const char *seed, struct errmsg *msg)
{
    char token[TOKEN_STRING_BYTES], secret[DIGEST_STRING_BYTES], for_ms[24];
    struct digest hash;
    struct client *c = nullptr;
    TRY(invitation_token(&v->secret, v->for_ms, token, &hash));
    const struct https_target target = gateway_target_of(f, token);
    TRY(client_open_gateway(&c, &target, msg));
    digest_format(&v->secret, secret);
    (void)snprintf(for_ms, sizeof for_ms, "%" PRIu64, v->for_ms);
    struct pair args[] = {{"secret", secret, 0}, {"for_ms", for_ms, 0}, {"seed", seed, 0}};
    const struct message m = {
        .type = MESSAGE_ADMIN,
        .admin = {
            .action = "invitation.accept", .name = "", .args = args, .args_count = countof(args)}};
    const struct status s = client_tell(c, &m, CLIENT_REQUEST_MS, msg);
    client_close(c);
    return s.code == STATUS_DENIED && strstr(msg->text, TOKEN_REFUSAL_TEXT) != nullptr
               ? status_fail(msg, s.code,
                             "the invitation was used, has expired or was revoked; ask for a new "
                             "invitation")
               : s;
}

/* If the answer is lost, the new token shows whether the leader has accepted the invitation. */
static struct status invitation_accept(const struct invitation *v, struct web_file *f, json_t *made,
                                       struct errmsg *msg)
{
    char text[DIGEST_STRING_BYTES];
    struct digest seed, hash;
    if (RAND_priv_bytes(seed.v, DIGEST_BYTES) != 1) {
        return status_fail(msg, STATUS_INTERNAL, "no random bytes for a token");
    }
    TRY(invitation_token(&seed, 0, f->token, &hash));
    digest_format(&seed, text);
    const struct status s = invitation_send(v, f, text, msg);
    if (!status_is_ok(s) &&
        (s.code != STATUS_UNKNOWN || !status_is_ok(user_ask(f, made, &(struct errmsg){""})))) {
        return s;
    }
    f->personal = false;
    f->invited = true;
    TRY(api_token_keep(msg));
    TRY(web_file_save(f, msg));
    return status_prefix(msg, user_ask(f, made, msg), "your login is saved, but");
}

int login_invited(struct cli *cli, const char *word)
{
    struct errmsg msg = {.text = ""};
    struct invitation v = {.for_ms = 0};
    struct web_file f = {.url = ""};
    struct status s = invitation_read(word, &v, &msg);
    json_auto_t *made = mem_must(
        json_pack("{sI}", "until_ms", (json_int_t)time(nullptr) * 1000 + (json_int_t)v.for_ms));
    s = status_is_ok(s) ? target_settle(cli, &v, &f, &msg) : s;
    s = status_is_ok(s) ? invitation_accept(&v, &f, made, &msg) : s;
    mem_wipe(f.token, sizeof f.token);
    return status_is_ok(s) ? login_print(cli, &f, made) : cli_fail(s, msg.text);
}

/* ---- The logout ---- */

/* A login cannot revoke itself, but the file has its only copy. */
static int logout_invited(const struct cli *cli, struct web_file *saved)
{
    struct errmsg msg = {.text = ""};
    mem_wipe(saved->token, sizeof saved->token);
    const struct status s = web_file_save(saved, &msg);
    return status_is_ok(s) ? output_done(cli, &(struct pair){"url", saved->url, 0}, 1,
                                         "logged out of %s", saved->url)
                           : cli_fail(s, msg.text);
}

/* A token that the cluster refuses has ended already. */
int logout_gateway(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    struct web_file used, saved;
    struct arena a = {};
    struct message answer;
    int code = CLI_DONE;
    if (status_is_ok(web_file_load(&saved, nullptr)) && saved.invited) {
        return cli->options.all == 0
                   ? logout_invited(cli, &saved)
                   : cli_usage("--all is for single sign-on; your inviter can end this login "
                               "with skep token revoke");
    }
    if (status_is_ok(web_file_load(&saved, nullptr)) && saved.personal && saved.token[0] != '\0') {
        (void)unsetenv(GATEWAY_TOKEN_VARIABLE); /* The saved login must end, not that token. */
        (void)unsetenv("SKEP_TOKEN_FILE");
    }
    struct client *c = cli_connect(cli, &code);
    if (c == nullptr) {
        return code;
    }
    const char *text = msg.text, *leader;
    const struct message m = {
        .type = MESSAGE_ADMIN,
        .admin = {.action = cli->options.all != 0 ? "sso.logout" : "personal_token.end",
                  .name = ""}};
    struct status s = client_ask(c, &m, CLIENT_REQUEST_MS, &a, &answer, &msg);
    s = status_is_ok(s) ? client_answer_status(&answer, &text, &leader) : s;
    s = s.code == STATUS_DENIED && cli->options.all == 0 ? status_ok() : s;
    if (status_is_ok(s)) {
        text = msg.text;
        s = gateway_settings_read(&used, &msg);
    }
    if (status_is_ok(s) && status_is_ok(web_file_load(&saved, nullptr)) &&
        strcmp(saved.token, used.token) == 0) {
        saved.token[0] = '\0';
        s = web_file_save(&saved, &msg);
    }
    code = status_is_ok(s) ? output_done(cli, &(struct pair){"url", used.url, 0}, 1,
                                         "logged out of %s", used.url)
                           : cli_fail(s, text);
    arena_close(&a);
    client_close(c);
    return code;
}
