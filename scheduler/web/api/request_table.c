#include "scheduler/web/api/request_table.h"

#include "common/nearest.h"
#include "common/units.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/state/access.h"

#include <stdcountof.h>
#include <string.h>

#define QUERY_ROW(name, permission, object, audit, handler) {name, #permission, MESSAGE_QUERY},
#define ACTION_ROW(name, permission, object, audit, handler) {name, #permission, MESSAGE_ADMIN},
#define MESSAGE_ROW(upper, name, permission, object, audit) {name, #permission, MESSAGE_##upper},

static const struct request_row queries[] = {QUERIES(QUERY_ROW){.name = nullptr}};
static const struct request_row actions[] = {ACTIONS(ACTION_ROW){.name = nullptr}};
static const struct request_row messages[] = {{"query", "", MESSAGE_QUERY},
                                              {"admin", "", MESSAGE_ADMIN},
                                              USER_MESSAGES(MESSAGE_ROW){.name = nullptr}};

static const char *const only_on_links[MESSAGE_TYPE_COUNT_] = {
    [MESSAGE_CALL_CANCEL] = "close the request instead",
    [MESSAGE_CREDIT] = "skep-web gives credit as you read the response",
    [MESSAGE_ITEMS] = "open a WebSocket to the web function instead",
    [MESSAGE_RENEW] = "a token has no certificate; see skep token rotate",
};

/* The leader ignores an argument that it does not know, so skep-web refuses a mistyped one. Actions
 * that no token can send are not listed. */
static const struct pair arguments[] = {
    {.key = "application.delete", .value = ""},
    {.key = "function.delete", .value = "if_index"},
    {.key = "function.rollback", .value = "revision if_index application=true"},
    {.key = "function.scale", .value = "min max buffer for reset=true"},
    {.key = "function.restart", .value = ""},
    {.key = "lease.renew", .value = ""},
    {.key = "lease.end", .value = ""},
    {.key = "schedule.run", .value = "schedule"},
    {.key = "builder.prepare", .value = ""},
    {.key = "release.promote", .value = "revision step=true"},
    {.key = "release.abort", .value = "revision"},
    {.key = "snapshot.delete", .value = "node"},
    {.key = "snapshot.verify", .value = "node"},
    {.key = "snapshot.renew", .value = "node"},
    {.key = "cache.delete", .value = "node"},
    {.key = "invocation.cancel", .value = "function all=yes reason exit_code"},
    {.key = "invocation.release", .value = "function all=yes lazy=yes forget=yes"},
    {.key = "sandbox.url", .value = "port for"},
    {.key = "sandbox.tunnels", .value = ""},
    {.key = "sandbox.tag", .value = "tags"},
    {.key = "sandbox.renew", .value = "timeout"},
    {.key = "dead.redrive", .value = "function all=yes"},
    {.key = "dead.purge", .value = "function all=yes"},
    {.key = "secret.find", .value = "sha256"},
    {.key = "secret.delete", .value = ""},
    {.key = "domain.add", .value = "namespace certificate key"},
    {.key = "domain.remove", .value = ""},
    {.key = "image.delete", .value = ""},
    {.key = "image.drop", .value = "image"},
    {.key = "image.gc", .value = ""},
    {.key = "saved.delete", .value = "owner"},
    {.key = "node.cordon", .value = "reason"},
    {.key = "node.uncordon", .value = "reason"},
    {.key = "node.drain", .value = "reason deadline_ms now=true"},
    {.key = "node.label", .value = "*"},
    {.key = "node.remove", .value = ""},
    {.key = "gateway.remove", .value = "temporary=yes"},
    {.key = "pool.set", .value = "*"},
    {.key = "pool.delete", .value = "force=true"},
    {.key = "pool.pause", .value = ""},
    {.key = "pool.resume", .value = ""},
    {.key = "pool.report", .value = "*"},
    {.key = "exercise.check", .value = "*"},
    {.key = "exercise.begin", .value = "*"},
    {.key = "exercise.renew", .value = "*"},
    {.key = "exercise.step", .value = "*"},
    {.key = "exercise.status", .value = "*"},
    {.key = "exercise.release", .value = "step"},
    {.key = "exercise.refuse", .value = "*"},
    {.key = "exercise.schedule", .value = "function off=true"},
    {.key = "exercise.end", .value = "*"},
    {.key = "exercise.stop", .value = "*"},
    {.key = "exercise.forget", .value = "function"},
    {.key = "isolation.run", .value = ""},
    {.key = "vuln.scan", .value = ""},
    {.key = "vuln.rate", .value = "value package in reason"},
    {.key = "vuln.except", .value = "for package in reason"},
    {.key = "alert.take", .value = ""},
    {.key = "webhook.set", .value = "url ca"},
    {.key = "webhook.remove", .value = ""},
    {.key = "webhook.test", .value = ""},
    {.key = "evidence.begin", .value = ""},
    {.key = "evidence.export", .value = ""},
    {.key = "setting.set", .value = "value force=yes"},
    {.key = "cluster.promote", .value = ""},
    {.key = "cluster.remove", .value = "force=yes"},
    {.key = "cluster.transfer", .value = ""},
    {.key = "cluster.finalize", .value = ""},
    {.key = "personal_token.end", .value = ""},
    {.key = "invitation.accept", .value = "secret for_ms seed"},
};

/* Their rows ask for no permission, but they are about a person's own account. */
static const char *const of_users[] = {"access.emergency", "sso.logout", "personal_token.create"};

const struct request_row *request_rows(enum request_kind kind)
{
    return kind == REQUEST_QUERY ? queries : kind == REQUEST_ACTION ? actions : messages;
}

const char *request_kind_name(enum request_kind kind)
{
    return kind == REQUEST_QUERY ? "query" : kind == REQUEST_ACTION ? "action" : "message";
}

struct status request_find(enum request_kind kind, const char *name, const struct request_row **out,
                           struct errmsg *msg)
{
    for (const struct request_row *row = request_rows(kind); row->name != nullptr; row++) {
        if (strcmp(row->name, name) == 0) {
            *out = row;
            return status_ok();
        }
    }
    struct nearest n = nearest_to(name);
    char quoted[QUOTE_STRING_BYTES];
    for (const struct request_row *row = request_rows(kind); row->name != nullptr; row++) {
        nearest_offer(&n, row->name);
    }
    text_quote(name, strlen(name), quoted);
    return status_fail(msg, STATUS_NOT_FOUND, "no such %s: %s; %s%s%s", request_kind_name(kind),
                       quoted, n.name[0] != '\0' ? "did you mean " : "openapi.json lists all",
                       n.name, n.name[0] != '\0' ? "?" : "");
}

struct status request_check_token(const struct request_row *row, struct errmsg *msg)
{
#define PERMISSION_ROW(upper, name) {.key = #upper, .value = name},
    static const struct pair permissions[] = {PERMISSIONS(PERMISSION_ROW)};
#undef PERMISSION_ROW
    if (only_on_links[row->type] != nullptr) {
        return status_fail(msg, STATUS_DENIED, "%s cannot be sent over HTTPS: %s", row->name,
                           only_on_links[row->type]);
    }
    for (unsigned i = 0; i < PERMISSION_COUNT_; i++) {
        if ((RIGHTS_OF_TOKENS >> i & 1) == 0 && strcmp(permissions[i].key, row->permission) == 0) {
            return status_fail(msg, STATUS_DENIED,
                               "tokens cannot have %s; it requires a user with a certificate",
                               permissions[i].value);
        }
    }
    for (size_t i = 0; i < countof(of_users); i++) {
        if (strcmp(of_users[i], row->name) == 0) {
            return status_fail(msg, STATUS_DENIED, "%s requires a user with a certificate",
                               row->name);
        }
    }
    return status_ok();
}

const char *request_arguments(const char *action)
{
    for (size_t i = 0; i < countof(arguments); i++) {
        if (strcmp(arguments[i].key, action) == 0) {
            return arguments[i].value;
        }
    }
    return nullptr;
}
