/* skep login and skep logout. The CLI makes a key, sends the user to the identity provider, and
 * gives the code to the leader, which redeems it (scheduler/server/members/logins.h). A login
 * through skep-web is in login_gateway.c. */
#include "cli/commands/login_gateway.h"
#include "cli/common/cli.h"
#include "cli/common/gateway_settings.h"
#include "cli/common/login_wait.h"
#include "common/mem.h"
#include "common/net/refusals.h"
#include "common/pki/login_request.h"
#include "common/pki/pki.h"
#include "common/units.h"
#include "scheduler/state/values/sso_options.h"

#include <errno.h>
#include <inttypes.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include <uv.h>

struct login {
    struct arena arena;     /* of the texts of context */
    struct context context; /* name NULL: named after the cluster; cert NULL: no files yet */
    char *schedulers[CONFIG_SCHEDULERS_MAX];
    char *ca, *csr, *key;
    struct login_request request;
    uint16_t port;
    char code[LOGIN_CODE_BYTES];
};

static char *kept(struct login *l, const char *text, size_t size)
{
    return mem_must(arena_text(&l->arena, text, size));
}

static char *joined(struct login *l, const char *head, const char *tail)
{
    const size_t size = strlen(head) + strlen(tail) + 1;
    char *text = mem_must(arena_alloc(&l->arena, size));
    (void)snprintf(text, size, "%s%s", head, tail);
    return text;
}

static void scheduler_add(struct login *l, const char *address, size_t size)
{
    char *text = kept(l, address, size);
    for (uint32_t i = 0; i < l->context.schedulers_count; i++) {
        if (strcmp(l->schedulers[i], text) == 0) {
            return;
        }
    }
    if (l->context.schedulers_count < CONFIG_SCHEDULERS_MAX) {
        l->schedulers[l->context.schedulers_count++] = text;
    }
}

/* ---- Which cluster ---- */

static struct status cluster_of_options(const struct options *o, struct login *l,
                                        struct errmsg *msg)
{
    struct name name;
    if (o->address == nullptr || o->ca == nullptr) {
        return status_fail(msg, STATUS_INVALID,
                           "the first login needs the URL of skep-web, or --address HOST:PORT and "
                           "--ca FILE; ask your administrator");
    }
    if (o->context != nullptr) {
        TRY(name_parse("--context", o->context, strlen(o->context), &name, msg));
        l->context.name = o->context;
    }
    for (const char *at = o->address;; at++) {
        scheduler_add(l, at, strcspn(at, ","));
        TRY(status_prefix(msg,
                          address_check(l->schedulers[l->context.schedulers_count - 1], 1, msg),
                          "--address"));
        at += strcspn(at, ",");
        if (*at == '\0') {
            return pki_read(o->ca, false, &l->ca, msg);
        }
    }
}

static struct status cluster_choose(struct cli *cli, struct login *l, struct errmsg *msg)
{
    const struct options *o = &cli->options;
    const struct context *k = nullptr;
    l->context.schedulers = l->schedulers;
    TRY(contexts_load(&cli->contexts, msg));
    if (o->address != nullptr || o->ca != nullptr || cli->contexts->contexts_count == 0) {
        return cluster_of_options(o, l, msg);
    }
    TRY(context_find(cli->contexts, o->context, &k, msg));
    l->context.name = joined(l, k->name, "");
    for (uint32_t i = 0; i < k->schedulers_count; i++) {
        scheduler_add(l, k->schedulers[i], strlen(k->schedulers[i]));
    }
    if (context_is_login(k)) {
        l->context.ca = joined(l, k->ca, "");
        l->context.cert = joined(l, k->cert, "");
        l->context.key = joined(l, k->key, "");
    }
    return pki_read(k->ca, false, &l->ca, msg);
}

/* ---- Requests ---- */

enum { GUEST_TRIES = 8, GUEST_AGAIN_MS = 250 };

static bool is_refused_as_guest(struct status s, const struct errmsg *msg)
{
    return !status_is_ok(s) && strstr(msg->text, REFUSED_AS_GUEST) != nullptr;
}

/* Each request has its own connection: the leader may change while the user signs in. A follower
 * refuses guests until it has applied the first skep sso set, a moment after the leader. */
static struct status ask_as_guest(const struct login *l, const struct message *m, struct arena *a,
                                  struct message *answer, struct errmsg *msg)
{
    for (int tries = 1;; tries++) {
        struct client *c = nullptr;
        TRY(client_open_guest(&c, l->ca, &l->context, msg));
        const struct status s = client_ask(c, m, CLIENT_REQUEST_MS, a, answer, msg);
        client_close(c);
        if (!is_refused_as_guest(s, msg) || tries == GUEST_TRIES) {
            return s;
        }
        uv_sleep(GUEST_AGAIN_MS);
    }
}

static struct status ask(const struct login *l, const struct message *m, struct arena *a,
                         struct message *answer, struct errmsg *msg)
{
    const char *text = "", *leader;
    struct status s = ask_as_guest(l, m, a, answer, msg);
    if (is_refused_as_guest(s, msg)) {
        return status_fail(msg, STATUS_DENIED,
                           "this cluster has no single sign-on; a root can set it up with skep sso "
                           "set, or invite you with skep ca token");
    }
    if (s.code == STATUS_UNKNOWN) {
        return status_fail(msg, STATUS_UNAVAILABLE, "the leader did not answer; log in again");
    }
    TRY(s);
    s = client_answer_status(answer, &text, &leader);
    return status_is_ok(s) ? s : status_fail(msg, s.code, "%s", text);
}

static struct status url_complete(struct login *l, const char *base, struct errmsg *msg)
{
    TRY(pki_request_create(&l->csr, &l->key, msg));
    TRY(login_request_make(base, l->csr, &l->request, msg));
    return sso_url_is_safe(l->request.url)
               ? status_ok()
               : status_fail(msg, STATUS_INTERNAL, "the leader sent an unusable login address");
}

static struct status login_begin(struct login *l, struct arena *a, struct errmsg *msg)
{
    struct message answer;
    const struct message m = {.type = MESSAGE_QUERY, .query = {.what = "login", .name = ""}};
    TRY(ask(l, &m, a, &answer, msg));
    if (answer.type != MESSAGE_RECORDS || answer.records.rows_count != 1) {
        return status_fail(msg, STATUS_INTERNAL, "unexpected response type");
    }
    const struct record *row = answer.records.rows;
    const char *port_text = record_value(row, "port");
    uint64_t port = 0;
    TRY(unit_parse(UNIT_COUNT, port_text, strlen(port_text), &port, msg));
    l->port = (uint16_t)port;
    for (size_t i = 0; i < row->fields_count; i++) {
        if (strcmp(row->fields[i].key, "scheduler") == 0) {
            scheduler_add(l, row->fields[i].value, strlen(row->fields[i].value));
        }
    }
    return url_complete(l, record_value(row, "url"), msg);
}

/* ---- The context ---- */

/* A login never replaces an ordinary certificate, which may be a break-glass user's, nor the
 * context of another cluster with the same name. */
static bool name_is_taken(const struct cli *cli, const struct login *l, const char *name)
{
    const struct context *k = nullptr;
    char *ca = nullptr;
    if (!status_is_ok(context_find(cli->contexts, name, &k, nullptr))) {
        return false;
    }
    const bool ours = context_is_login(k) && (cli->options.context != nullptr ||
                                              !status_is_ok(pki_read(k->ca, false, &ca, nullptr)) ||
                                              strcmp(ca, l->ca) == 0);
    mem_free(ca);
    return !ours;
}

static struct status files_choose(struct cli *cli, struct login *l, const char *cluster,
                                  struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1], name[NAME_BYTES_MAX + 1];
    const char *wanted = l->context.name != nullptr ? l->context.name : cluster;
    (void)snprintf(name, sizeof name, "%s", wanted);
    for (unsigned n = 1; name_is_taken(cli, l, name); n++) {
        (void)snprintf(name, sizeof name, "%.48s-sso%.0u", wanted, n == 1 ? 0 : n);
    }
    l->context.name = joined(l, name, "");
    TRY(contexts_save(cli->contexts, msg)); /* Makes the directory. */
    TRY(contexts_path(path, sizeof path, msg));
    char stem[CONTEXT_STEM_BYTES];
    context_login_stem(path, name, stem);
    l->context.ca = joined(l, stem, ".login.ca.crt");
    l->context.cert = joined(l, stem, CONTEXT_LOGIN_CERT);
    l->context.key = joined(l, stem, CONTEXT_LOGIN_KEY);
    return pki_write(l->context.ca, false, l->ca, msg);
}

static struct status login_finish(struct cli *cli, struct login *l, struct arena *a,
                                  struct identity *who, struct errmsg *msg)
{
    struct message answer;
    struct pair args[] = {
        {"code", l->code, 0}, {"verifier", l->request.verifier, 0}, {"csr", l->csr, 0}};
    const struct message m = {
        .type = MESSAGE_ADMIN,
        .admin = {.action = "login", .name = "", .args = args, .args_count = 3}};
    TRY(ask(l, &m, a, &answer, msg));
    if (answer.type != MESSAGE_REPLY || answer.reply.detail.size == 0) {
        return status_fail(msg, STATUS_INTERNAL, "unexpected response type");
    }
    char *cert = kept(l, (const char *)answer.reply.detail.data, answer.reply.detail.size);
    TRY(pki_identity_of(cert, who, msg));
    TRY(contexts_load(&cli->contexts, msg)); /* The file may have changed meanwhile. */
    const bool created = l->context.cert == nullptr;
    TRY(created ? files_choose(cli, l, who->cluster.text, msg) : status_ok());
    const struct pki_pair pair = {.cert_path = l->context.cert,
                                  .key_path = l->context.key,
                                  .cert_pem = cert,
                                  .key_pem = l->key};
    TRY(pki_pair_write(&pair, msg));
    TRY(context_put(cli->contexts, &l->context, created, msg));
    return contexts_save(cli->contexts, msg);
}

/* ---- The user ---- */

static struct status user_wait(struct cli *cli, struct login *l, struct arena *a,
                               struct identity *who, struct errmsg *msg)
{
    uint64_t wait_ms;
    struct login_wait w;
    TRY(duration_of("--timeout", cli->options.timeout, LOGIN_WAIT_MS, &wait_ms, msg));
    TRY(login_begin(l, a, msg));
    login_wait_begin(&w, l->port, l->request.url, cli->options.no_browser == 0);
    struct status s = login_wait_run(&w, l->request.state, wait_ms, l->code, msg);
    s = status_is_ok(s) ? login_finish(cli, l, a, who, msg) : s;
    login_wait_close(&w, status_is_ok(s) ? LOGIN_DONE_TEXT : msg->text);
    return s;
}

static int login_print(const struct cli *cli, const struct login *l, const struct identity *who)
{
    char until_ms[24], until[40];
    struct tm parts;
    const time_t end = (time_t)who->not_after_s;
    (void)snprintf(until_ms, sizeof until_ms, "%" PRId64, who->not_after_s * 1000);
    (void)strftime(until, sizeof until, "%Y-%m-%d %H:%M UTC", gmtime_r(&end, &parts));
    struct pair fields[] = {{"user", who->name.text, 0},
                            {"cluster", who->cluster.text, 0},
                            {"context", l->context.name, 0},
                            {"until_ms", until_ms, 1}};
    return output_done(cli, fields, countof(fields), "logged in as %s until %s, in context %s",
                       who->name.text, until, l->context.name);
}

int verb_login(struct cli *cli)
{
    if (cli->argc > 0 && cli->options.address != nullptr) {
        return cli_usage("give a URL or --address, not both");
    }
    if (cli->argc > 0 && login_is_invitation(cli->args[0])) {
        return login_invited(cli, cli->args[0]);
    }
    if (cli->argc > 0 || (cli->options.address == nullptr && gateway_takes_logins(cli))) {
        return login_gateway(cli, cli->argc > 0 ? cli->args[0] : nullptr);
    }
    struct login *l = mem_must(mem_zalloc(1, sizeof *l));
    struct errmsg msg = {.text = ""};
    struct arena a = {};
    struct identity who = {.not_after_s = 0};
    struct status s = cluster_choose(cli, l, &msg);
    s = status_is_ok(s) ? user_wait(cli, l, &a, &who, &msg) : s;
    const int code = status_is_ok(s) ? login_print(cli, l, &who) : cli_fail(s, msg.text);
    arena_close(&a);
    arena_close(&l->arena);
    mem_free(l->ca);
    mem_free(l->csr);
    pki_key_free(l->key);
    mem_free(l);
    return code;
}

int verb_logout(struct cli *cli)
{
    if (gateway_takes_logins(cli)) {
        return logout_gateway(cli);
    }
    (void)unsetenv(GATEWAY_URL_VARIABLE);
    struct errmsg msg = {.text = ""};
    const struct context *k = nullptr;
    struct status s = contexts_load(&cli->contexts, &msg);
    s = status_is_ok(s) ? context_find(cli->contexts, cli->options.context, &k, &msg) : s;
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    if (!context_is_login(k)) {
        return cli_usage("context %s does not use skep login; see skep context remove", k->name);
    }
    const int code =
        cli->options.all != 0 ? cli_admin(cli, "sso.logout", "", nullptr, 0, nullptr) : CLI_DONE;
    if (code != CLI_DONE) {
        return code;
    }
    const char *const files[] = {k->key, k->cert};
    for (size_t i = 0; i < countof(files); i++) {
        if (unlink(files[i]) != 0 && errno != ENOENT) {
            s = status_fail(&msg, status_from_errno(errno), "%.300s: %s", files[i],
                            strerror(errno));
            return cli_fail(s, msg.text);
        }
    }
    return output_done(cli, &(struct pair){"context", k->name, 0}, 1, "logged out of %s", k->name);
}
