#include "cli/commands/verb_invite.h"

#include "cli/client/https.h"
#include "cli/common/gateway_settings.h"
#include "cli/common/invitation.h"
#include "common/cleanup.h"
#include "common/dates.h"
#include "common/mem.h"
#include "proto/invitation_token.h"
#include "scheduler/backup/curl_lib.h"
#include "scheduler/backup/url_parts.h"
#include "scheduler/state/access.h"

#include <jansson.h>
#include <openssl/rand.h>
#include <stdcountof.h>
#include <string.h>
#include <time.h>

#define HOUR_MS (UINT64_C(3600) * 1000)
#define FOR_MS_DEFAULT (2160 * HOUR_MS)
#define VALID_MS_DEFAULT (72 * HOUR_MS)
#define PACKAGE_PATH "/api/v1/python-package"
#define WHEEL_CHARACTERS "abcdefghijklmnopqrstuvwxyz0123456789._-"

enum { ASK_AGAIN_MS = 500, LOST_ASKS_MAX = 20, UNKNOWN_ASKS_MAX = 6 };

struct invite {
    struct invitation invitation;
    uint64_t valid_ms;
    char trust[CONFIG_PATH_BYTES_MAX + 1]; /* our CA file for the gateway; "": the system's CAs */
    char wheel[128];
    struct digest wheel_digest;
};

static struct status options_read(const struct options *o, struct invite *v, struct errmsg *msg)
{
    if (o->force != 0 && o->role != nullptr) {
        return status_fail(msg, STATUS_INVALID,
                           "--replace keeps the role; for another role, first skep token revoke");
    }
    TRY(lasting_of(o->lasting, FOR_MS_DEFAULT, &v->invitation.for_ms, msg));
    TRY(duration_of("--valid", o->valid, VALID_MS_DEFAULT, &v->valid_ms, msg));
    if (v->invitation.for_ms > ACCESS_FOR_MS_MAX) {
        return status_fail(msg, STATUS_INVALID, "--for: ten years at most");
    }
    /* The invitation's token has the role, so it must not outlast the login. */
    if (o->valid == nullptr && v->valid_ms > v->invitation.for_ms) {
        v->valid_ms = v->invitation.for_ms;
    }
    return v->valid_ms > 0 && v->valid_ms <= v->invitation.for_ms
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "--valid: give a time above 0, up to --for");
}

/* ---- The gateway ---- */

static struct status url_take(const char *source, const char *url, struct invite *v,
                              struct errmsg *msg)
{
    size_t size = strlen(url);
    while (size > 0 && url[size - 1] == '/') {
        size--;
    }
    TRY(status_prefix(msg, invitation_url_check(bytes_of(url, size), msg), "%s", source));
    memcpy(v->invitation.url, url, size);
    v->invitation.url[size] = '\0';
    return status_ok();
}

/* The URL in `v` stays if the leader knows none. */
static struct status url_ask(const struct cli *cli, struct client *c, struct invite *v,
                             struct errmsg *msg)
{
    const char *in = cli->options.in;
    char space[NAME_BYTES_MAX + 1] = NAMESPACE_DEFAULT;
    if (in != nullptr && strcmp(in, "cluster") != 0) {
        (void)snprintf(space, sizeof space, "%.*s", (int)strcspn(in, "/"), in);
    }
    struct arena a = {};
    struct records r = {.rows_count = 0};
    struct status s = cli_records_query(
        c, (struct query){.what = "offers", .name = "", .space = space}, &a, &r, msg);
    if (status_is_ok(s) && r.rows_count == 1 && !record_is(r.rows, "gateway", "")) {
        s = url_take("the gateway's URL", record_value(r.rows, "gateway"), v, msg);
    }
    arena_close(&a);
    return s;
}

/* The commands that are printed must be safe to paste, whatever the gateway answers. */
static struct status package_take(const struct buffer *text, struct invite *v, struct errmsg *msg)
{
    json_auto_t *answer = json_loadb((const char *)text->data, text->size, 0, nullptr);
    const char *file = "", *sha256 = "";
    if (answer == nullptr || json_unpack(answer, "{ssss}", "file", &file, "sha256", &sha256) != 0 ||
        strlen(file) >= sizeof v->wheel || file[strspn(file, WHEEL_CHARACTERS)] != '\0' ||
        !status_is_ok(digest_parse(sha256, &v->wheel_digest, nullptr))) {
        return status_fail(msg, STATUS_UNSUPPORTED, "%s: the answer is not from skep-web",
                           v->invitation.url);
    }
    (void)snprintf(v->wheel, sizeof v->wheel, "%s", file);
    return status_ok();
}

/* The invitation names the cluster's CA only if that CA alone verifies the gateway. */
static struct status package_fetch(struct invite *v, struct bytes ca, struct buffer *package,
                                   struct errmsg *msg)
{
    char path[CURL_LIB_CA_PATH_BYTES];
    AUTO_CLOSE int fd = -1;
    TRY(curl_lib_ca_file((const char *)ca.data, &fd, path, msg));
    const struct status s = https_get(v->invitation.url, PACKAGE_PATH, path, package, msg);
    return status_is_ok(s) ? digest_of(&ca, 1, &v->invitation.ca)
           : s.code == STATUS_DENIED
               ? https_get(v->invitation.url, PACKAGE_PATH, v->trust, package, msg)
               : s;
}

static struct status gateway_inspect(const struct options *o, struct invite *v, struct errmsg *msg)
{
    struct buffer ca = {}, package = {};
    struct status s = https_get(v->invitation.url, "/ca.crt", v->trust, &ca, msg);
    if (s.code == STATUS_DENIED && o->ca == nullptr) {
        struct errmsg public = {.text = ""};
        v->trust[0] = '\0';
        s = https_get(v->invitation.url, "/ca.crt", "", &ca, &public);
        *msg = s.code == STATUS_DENIED ? *msg : public;
    }
    s = status_is_ok(s) ? buffer_append(&ca, "", 1) : s;
    s = status_is_ok(s) ? package_fetch(v, bytes_of(ca.data, ca.size - 1), &package, msg) : s;
    s = status_is_ok(s) ? package_take(&package, v, msg) : s;
    buffer_close(&ca);
    buffer_close(&package);
    return status_prefix(msg, s, "nobody could log in (see --url and --ca)");
}

/* The leader takes some seconds to miss a gateway whose machine has vanished, and a new leader
 * takes a moment to meet the gateways. So the leader is asked again while its URL does not answer.
 * `failed` and `msg` say why the URL in `v`, which may be empty, is of no use. */
static struct status leaders_gateway_find(const struct cli *cli, struct client *c, struct invite *v,
                                          struct status failed, struct errmsg *msg)
{
    for (unsigned asks = 0;; asks++) {
        struct invite next = *v;
        struct errmsg why = {.text = ""};
        const struct status asked = url_ask(cli, c, &next, &why);
        if (!status_is_ok(asked)) {
            *msg = why;
            return asked;
        }
        if (strcmp(next.invitation.url, v->invitation.url) != 0) {
            *v = next;
            failed = gateway_inspect(&cli->options, v, msg);
        }
        const unsigned asks_max = v->invitation.url[0] != '\0' ? LOST_ASKS_MAX : UNKNOWN_ASKS_MAX;
        if (failed.code != STATUS_UNAVAILABLE || asks >= asks_max) {
            return failed;
        }
        client_pause(c, ASK_AGAIN_MS);
    }
}

/* Finds a URL that serves: that of --url, of the user's own login, or of the leader. */
static struct status gateway_find(const struct cli *cli, struct client *c, struct invite *v,
                                  struct errmsg *msg)
{
    const struct options *o = &cli->options;
    struct web_file own = {.url = ""};
    const struct context *k = nullptr;
    TRY(client_has_gateway(c) ? gateway_target_read(nullptr, nullptr, &own, msg)
                              : context_find(cli->contexts, o->context, &k, msg));
    (void)snprintf(v->trust, sizeof v->trust, "%s",
                   o->ca != nullptr ? o->ca
                   : k != nullptr   ? k->ca
                                    : own.ca);
    if (o->url != nullptr) {
        TRY(url_take("--url", o->url, v, msg));
        return gateway_inspect(o, v, msg);
    }
    if (k != nullptr) {
        const struct status none = status_fail(msg, STATUS_UNAVAILABLE,
                                               "the leader knows no URL of skep-web; start "
                                               "skep-web, or give --url https://HOST:PORT");
        return leaders_gateway_find(cli, c, v, none, msg);
    }
    TRY(url_take("your login's URL", own.url, v, msg));
    const struct status s = gateway_inspect(o, v, msg);
    return s.code == STATUS_UNAVAILABLE ? leaders_gateway_find(cli, c, v, s, msg) : s;
}

/* ---- The invitation ---- */

static struct status token_put(const struct cli *cli, struct client *c, struct invite *v,
                               struct errmsg *msg)
{
    const struct options *o = &cli->options;
    const bool replaces = o->force != 0;
    const struct api_token_wish wish = {.name = cli->args[0],
                                        .role = o->role != nullptr ? o->role : "developer",
                                        .scope = o->in != nullptr ? o->in
                                                 : replaces       ? ""
                                                                  : NAMESPACE_DEFAULT,
                                        .for_ms = v->valid_ms,
                                        .login_ms = v->invitation.for_ms,
                                        .lasting = o->lasting == nullptr,
                                        .rotate = replaces};
    char token[TOKEN_STRING_BYTES], text[DIGEST_STRING_BYTES];
    struct digest hash;
    if (RAND_priv_bytes(v->invitation.secret.v, DIGEST_BYTES) != 1) {
        return status_fail(msg, STATUS_INTERNAL, "no random bytes for an invitation");
    }
    TRY(invitation_token(&v->invitation.secret, v->invitation.for_ms, token, &hash));
    mem_wipe(token, sizeof token);
    digest_format(&hash, text);
    const struct status s = api_token_commit(c, &wish, text, msg);
    return s.code != STATUS_EXISTS ? s
                                   : status_fail(msg, s.code,
                                                 "%s already has an invitation, a login or an API "
                                                 "token; --replace ends it, and "
                                                 "makes a new invitation",
                                                 wish.name);
}

/* pip checks the digest in the URL, so it need not trust the gateway's certificate. The variable
 * lifts PEP 668's refusal; unlike the option, a pip before version 23 ignores it. */
static struct status install_format(const struct invite *v, struct buffer *out, struct errmsg *msg)
{
    const char *url = v->invitation.url;
    struct url_parts parts;
    TRY(url_parts_read(url, &parts, msg));
    const char *quote = parts.host[0] == '[' ? "\"" : "";
    char digest[DIGEST_STRING_BYTES];
    digest_format(&v->wheel_digest, digest);
    return buffer_printf(out,
                         "PIP_BREAK_SYSTEM_PACKAGES=1 python3 -m pip install --no-index "
                         "--trusted-host %s%s%s \"%s/%s#sha256=%s\"%c",
                         quote, parts.authority, quote, url, v->wheel, digest, 0);
}

static int invite_print(const struct cli *cli, const struct invite *v, const char *invitation,
                        const char *install)
{
    char login[INVITATION_BYTES_MAX + 64], until_ms[24], until[DATE_STRING_BYTES];
    const bool needs_file = digest_is_zero(&v->invitation.ca) && v->trust[0] != '\0';
    const uint64_t end_ms = (uint64_t)time(nullptr) * 1000 + v->valid_ms;
    (void)snprintf(login, sizeof login, "python3 -m skep login %s%s",
                   needs_file ? "--ca ca.crt " : "", invitation);
    (void)snprintf(until_ms, sizeof until_ms, "%" PRIu64, end_ms);
    date_format(end_ms, until);
    struct pair fields[] = {{"name", cli->args[0], 0},     {"url", v->invitation.url, 0},
                            {"invitation", invitation, 0}, {"install", install, 0},
                            {"login", login, 0},           {"until_ms", until_ms, 1}};
    if (needs_file) {
        (void)fprintf(stderr,
                      "skep: skep-web has a certificate of another private CA; also send %s, as "
                      "ca.crt\n",
                      v->trust);
    }
    if (strncmp(v->invitation.url, "https://127.", strlen("https://127.")) == 0) {
        (void)fputs("skep: this URL works only on this machine; --url sets another\n", stderr);
    }
    output_keep_private();
    if (cli->json) {
        return output_done(cli, fields, countof(fields), "invited");
    }
    (void)printf("Send these commands to %s in private. The invitation works once, until %s.\n\n"
                 "%s\n%s\n\nOn Windows, write py in place of everything before -m.\n",
                 cli->args[0], until, install, login);
    return CLI_DONE;
}

int verb_invite(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    struct invite v = {.valid_ms = 0};
    struct status s = options_read(&cli->options, &v, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    int code = CLI_DONE;
    struct client *c = cli_connect(cli, &code);
    if (c == nullptr) {
        return code;
    }
    struct buffer text = {}, install = {};
    s = gateway_find(cli, c, &v, &msg);
    s = status_is_ok(s) ? install_format(&v, &install, &msg) : s;
    s = status_is_ok(s) ? token_put(cli, c, &v, &msg) : s;
    s = status_is_ok(s) ? invitation_format(&v.invitation, &text) : s;
    code = status_is_ok(s)
               ? invite_print(cli, &v, (const char *)text.data, (const char *)install.data)
               : cli_fail(s, msg.text);
    secret_close(&text);
    buffer_close(&install);
    mem_wipe(&v, sizeof v);
    client_close(c);
    return code;
}

int verb_token_print(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    struct web_file f = {.url = ""};
    const struct status s = web_file_load(&f, &msg);
    if (!status_is_ok(s) && s.code != STATUS_NOT_FOUND) {
        return cli_fail(s, msg.text);
    }
    if (f.token[0] == '\0') {
        return cli_fail(status_of(STATUS_DENIED),
                        "no token is saved; run skep login, or with a certificate, skep token "
                        "personal");
    }
    struct pair fields[] = {{"url", f.url, 0}, {"token", f.token, 0}, {"ca", f.ca, 0}};
    output_keep_private();
    const int code = output_done(cli, fields, countof(fields), "%s", f.token);
    mem_wipe(f.token, sizeof f.token);
    return code;
}
