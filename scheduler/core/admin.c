/* What operators change: each action is a row of a table and becomes one replicated command. */
#include "scheduler/core/access_rows.h"
#include "scheduler/core/admin_access.h"
#include "scheduler/core/core_internal.h"
#include "scheduler/core/drain.h"
#include "scheduler/core/function_names.h"
#include "scheduler/core/isolation.h"
#include "scheduler/core/snapshot_orders.h"
#include "scheduler/state/function_spec.h"
#include "scheduler/state/isolation_policy.h"
#include "scheduler/state/settings.h"

#include <stdio.h>
#include <string.h>

/* Longer than an upload takes, whose chunks are named by nothing yet, and than clocks differ. */
enum { IMAGE_GRACE_MS = 3600 * 1000 };

struct pending {
    struct core *core;
    uint64_t peer, request;
};

/* out->by is set. */
typedef struct status (*admin_make)(const struct core *c, const struct admin *a,
                                    struct command *out, struct errmsg *msg);

/* The argument if_index; 0 without it. */
static struct status if_index_take(const struct admin *a, uint64_t *out, struct errmsg *msg)
{
    const char *text = arg_find(a, "if_index");
    *out = 0;
    return text[0] == '\0' ||
                   (status_is_ok(unit_parse(UNIT_COUNT, text, strlen(text), out, NULL)) &&
                    *out != 0)
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "if_index: not an index of the log");
}

static struct status make_function_delete(const struct core *c, const struct admin *a,
                                          struct command *out, struct errmsg *msg)
{
    (void)c;
    out->type = COMMAND_FUNCTION_DELETE;
    out->command_function_delete.name = a->name;
    return if_index_take(a, &out->command_function_delete.check_index, msg);
}

/* An earlier revision is no way back to a priority that was taken away. */
static struct status priority_check(const struct core *c, const struct catalog_function *f,
                                    const struct function_spec *to, struct errmsg *msg)
{
    const struct access_scope scope = access_scope_of(f->name);
    if (spec_priority(to) <= MANIFEST_PRIORITY_DEFAULT ||
        spec_priority(to) <= spec_priority(&catalog_current(f)->spec) ||
        gate_may(c, MAY(PLACEMENT_PRIORITY), &scope)) {
        return status_ok();
    }
    return access_refusal(&c->catalog.access, c->gate.asker->who.name.text, MAY(PLACEMENT_PRIORITY),
                          &scope, core_wall_ms(c, c->gate.now), msg);
}

/* revision: a digest or a unique prefix of one; empty: the one before the current one. */
static struct status make_function_rollback(const struct core *c, const struct admin *a,
                                            struct command *out, struct errmsg *msg)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, a->name);
    if (f == NULL) {
        return function_unknown(c, a->name, "", msg);
    }
    const char *wanted = arg_find(a, "revision");
    const struct catalog_revision *found = NULL;
    struct catalog_revision *r;
    DL_FOREACH(f->revisions, r) {
        if (wanted[0] == '\0') {
            if (digest_compare(&r->id, &f->current) == 0) {
                break; /* found is the one before it */
            }
            found = r;
            continue;
        }
        char text[DIGEST_STRING_BYTES];
        digest_format(&r->id, text);
        if (strncmp(text, wanted, strlen(wanted)) == 0) {
            if (found != NULL) {
                return status_fail(msg, STATUS_INVALID,
                                   "revision %.20s is ambiguous; give more digits", wanted);
            }
            found = r;
        }
    }
    if (found == NULL) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "function %s has no %s; see skep function history %s", f->name,
                           wanted[0] == '\0' ? "earlier revision" : "such revision", f->name);
    }
    const char *slash = strchr(out->by, '/'); /* ROLE/NAME */
    TRY(isolation_allow(&c->catalog, &found->spec, slash != NULL ? slash + 1 : "", msg));
    TRY(priority_check(c, f, &found->spec, msg));
    out->type = COMMAND_FUNCTION_ROLLBACK;
    out->command_function_rollback =
        (struct command_function_rollback){.name = a->name, .revision = found->id};
    return if_index_take(a, &out->command_function_rollback.check_index, msg);
}

/* name: NAME, or NAME@sha256:DIGEST. */
static struct status make_image_delete(const struct core *c, const struct admin *a,
                                       struct command *out, struct errmsg *msg)
{
    (void)c;
    (void)msg;
    out->type = COMMAND_IMAGE_DELETE;
    out->command_image_delete.name = a->name;
    return status_ok();
}

static struct status make_image_gc(const struct core *c, const struct admin *a, struct command *out,
                                   struct errmsg *msg)
{
    (void)c;
    (void)a;
    (void)msg;
    out->type = COMMAND_IMAGE_GC;
    out->command_image_gc.grace_ms = IMAGE_GRACE_MS;
    return status_ok();
}

static struct status make_secret_delete(const struct core *c, const struct admin *a,
                                        struct command *out, struct errmsg *msg)
{
    (void)c;
    (void)msg;
    out->type = COMMAND_SECRET_DELETE;
    out->command_secret_delete.name = a->name;
    return status_ok();
}

static struct status make_node_mode(const struct admin *a, uint32_t mode, struct command *out)
{
    out->type = COMMAND_NODE_SET;
    out->command_node_set =
        (struct command_node_set){.name = a->name, .mode = mode, .reason = arg_find(a, "reason")};
    return status_ok();
}

static struct status make_node_cordon(const struct core *c, const struct admin *a,
                                      struct command *out, struct errmsg *msg)
{
    (void)c;
    (void)msg;
    return make_node_mode(a, NODE_MODE_CORDONED, out);
}

static struct status make_node_uncordon(const struct core *c, const struct admin *a,
                                        struct command *out, struct errmsg *msg)
{
    (void)c;
    (void)msg;
    return make_node_mode(a, NODE_MODE_NORMAL, out);
}

static struct status make_node_drain(const struct core *c, const struct admin *a,
                                     struct command *out, struct errmsg *msg)
{
    (void)c;
    (void)msg;
    return make_node_mode(a, NODE_MODE_DRAINING, out);
}

static struct status make_node_remove(const struct core *c, const struct admin *a,
                                      struct command *out, struct errmsg *msg)
{
    (void)c;
    (void)msg;
    out->type = COMMAND_NODE_REMOVE;
    out->command_node_remove.name = a->name;
    return status_ok();
}

/* name: a certificate's serial (hex), or role/name. */
static struct status make_revoke(const struct core *c, const struct admin *a, struct command *out,
                                 struct errmsg *msg)
{
    (void)c;
    if (a->name[0] == '\0') {
        return status_fail(msg, STATUS_INVALID,
                           "name what to revoke: a certificate's serial, or role/name");
    }
    out->type = COMMAND_REVOKE;
    out->command_revoke = (struct command_revoke){.what = a->name, .reason = arg_find(a, "reason")};
    return status_ok();
}

static struct status make_setting(const struct core *c, const struct admin *a, struct command *out,
                                  struct errmsg *msg)
{
    (void)c;
    if (a->name[0] == '\0') {
        return status_fail(msg, STATUS_INVALID, "name the setting");
    }
    const char *value = arg_find(a, "value");
    TRY(setting_check(a->name, value, msg));
    out->type = COMMAND_SETTING;
    out->command_setting = (struct command_setting){.key = a->name, .value = value};
    return status_ok();
}

static struct status invocation_of(const struct admin *a, struct id128 *out, struct errmsg *msg)
{
    return id_parse(a->name, INVOCATION_PREFIX, out, msg);
}

static struct status make_cancel(const struct core *c, const struct admin *a, struct command *out,
                                 struct errmsg *msg)
{
    (void)c;
    out->type = COMMAND_INVOCATION_CANCEL;
    out->command_invocation_cancel.reason = arg_find(a, "reason");
    return invocation_of(a, &out->command_invocation_cancel.invocation, msg);
}

static struct status make_redrive(const struct core *c, const struct admin *a, struct command *out,
                                  struct errmsg *msg)
{
    (void)c;
    out->type = COMMAND_REDRIVE;
    return invocation_of(a, &out->command_redrive.invocation, msg);
}

static struct status make_purge(const struct core *c, const struct admin *a, struct command *out,
                                struct errmsg *msg)
{
    (void)c;
    out->type = COMMAND_PURGE;
    return invocation_of(a, &out->command_purge.invocation, msg);
}

/* ---- All of a function's at once ---- */

enum { MANY_MAX = 1000 };

/* Proposals for many invocations, answered as one. */
struct many {
    struct core *core;
    uint64_t peer, request;
    uint32_t open, done, failed;
    bool more;
};

static void many_answer(struct many *k)
{
    char text[REASON_BYTES_MAX];
    (void)snprintf(text, sizeof text, "%u done, %u failed%s", k->done, k->failed,
                   k->more ? "; there are more: do it again" : "");
    send_reply(k->core, k->peer, k->request, k->failed > 0 ? STATUS_FAILED : STATUS_OK, text);
    mem_free(k);
}

static void many_done(void *data, struct status s, const char *message, uint64_t index)
{
    (void)message;
    (void)index;
    struct many *k = data;
    k->done += status_is_ok(s);
    k->failed += !status_is_ok(s);
    if (--k->open == 0) {
        many_answer(k);
    }
}

static void many_start(struct core *c, struct core_time now, const struct peer *from,
                       const struct message *m, const char *by, enum command_type type)
{
    struct many *k = mem_must(mem_zalloc(1, sizeof *k));
    *k = (struct many){.core = c, .peer = from->handle, .request = m->request, .open = 1};
    enum invocation_state wanted =
        type == COMMAND_INVOCATION_CANCEL ? INVOCATION_QUEUED : INVOCATION_DEAD;
    const char *function = arg_find(&m->admin, "function");
    uint32_t started = 0;
    for (struct job *j = c->catalog.jobs.jobs; j != NULL; j = j->hh.next) {
        if (j->state != wanted || strcmp(j->function->name, function) != 0) {
            continue;
        }
        if (started == MANY_MAX || k->failed > 0) {
            k->more = true;
            break;
        }
        struct command cmd = {.type = type, .by = by};
        if (type == COMMAND_INVOCATION_CANCEL) {
            cmd.command_invocation_cancel = (struct command_invocation_cancel){
                .invocation = j->id, .reason = arg_find(&m->admin, "reason")};
        } else if (type == COMMAND_REDRIVE) {
            cmd.command_redrive.invocation = j->id;
        } else {
            cmd.command_purge.invocation = j->id;
        }
        k->open++;
        started++;
        core_submit_work(c, now, &cmd, from->who.name.text, many_done, k);
    }
    if (--k->open == 0) {
        many_answer(k);
    }
}

/* Those of access are made by admin_access.c. */
static const admin_make actions[ACTION_COUNT_] = {
    [ACTION_FUNCTION_DELETE] = make_function_delete,
    [ACTION_FUNCTION_ROLLBACK] = make_function_rollback,
    [ACTION_IMAGE_DELETE] = make_image_delete,
    [ACTION_IMAGE_GC] = make_image_gc,
    [ACTION_SECRET_DELETE] = make_secret_delete,
    [ACTION_NODE_CORDON] = make_node_cordon,
    [ACTION_NODE_UNCORDON] = make_node_uncordon,
    [ACTION_NODE_DRAIN] = make_node_drain,
    [ACTION_NODE_REMOVE] = make_node_remove,
    [ACTION_CA_REVOKE] = make_revoke,
    [ACTION_SETTING_SET] = make_setting,
    [ACTION_INVOCATION_CANCEL] = make_cancel,
    [ACTION_DEAD_REDRIVE] = make_redrive,
    [ACTION_DEAD_PURGE] = make_purge,
};

static void on_done(void *data, struct status s, const char *message, uint64_t index)
{
    struct pending *p = data;
    const struct message answer = {
        .type = MESSAGE_REPLY,
        .request = p->request,
        .reply = {.code = s.code,
                  .message = message,
                  .index = index,
                  .leader = s.code == STATUS_NOT_LEADER ? p->core->leader_address : ""}};
    p->core->env.send(p->core->env.data, p->peer, &answer);
    mem_free(p);
}

static struct pending *pending_new(struct core *c, uint64_t peer, uint64_t request)
{
    return mem_must(mem_dup(&(struct pending){c, peer, request}, sizeof(struct pending)));
}

void admin_submit(struct core *c, struct core_time now, uint64_t peer, uint64_t request,
                  const struct command *cmd)
{
    core_submit(c, now, cmd, on_done, pending_new(c, peer, request));
}

/* Soft: a round of checks changes nothing that is replicated. */
static void isolation_asked(struct core *c, uint64_t peer, const struct message *m)
{
    uint32_t count;
    struct errmsg msg = {.text = ""};
    struct status s = isolation_run(c, m->admin.name, &count, &msg);
    if (status_is_ok(s)) {
        (void)snprintf(msg.text, sizeof msg.text, "%u nodes", count);
    }
    send_reply(c, peer, m->request, s.code, msg.text);
}

static void command_asked(struct core *c, struct core_time now, const struct peer *p,
                          const struct message *m, struct arena *arena)
{
    const enum action action = action_of(&m->admin);
    struct command cmd = {.by = p->by};
    struct errmsg msg = {.text = ""};
    struct status s = actions[action] != NULL ? actions[action](c, &m->admin, &cmd, &msg)
                                              : admin_access_make(&m->admin, arena, &cmd, &msg);
    char amount[UNIT_STRING_BYTES];
    if (status_is_ok(s) && cmd.type == COMMAND_SETTING) {
        struct command_setting *set = &cmd.command_setting;
        set->value = setting_written(set->key, set->value, amount);
    }
    if (status_is_ok(s) && action == ACTION_NODE_DRAIN) {
        s = drain_ask(c, now, &m->admin, &msg);
    }
    bool durable = cmd.type == COMMAND_INVOCATION_CANCEL || cmd.type == COMMAND_REDRIVE ||
                   cmd.type == COMMAND_PURGE;
    const char *function = arg_find(&m->admin, "function");
    bool many = durable && m->admin.name[0] == '\0' && function[0] != '\0';
    s = many ? function_name_check(c, function, &msg) : s;
    if (!status_is_ok(s)) {
        send_reply(c, p->handle, m->request, s.code, msg.text);
        return;
    }
    if (many) {
        many_start(c, now, p, m, p->by, cmd.type);
        return;
    }
    if (durable) {
        core_submit_work(c, now, &cmd, p->who.name.text, on_done,
                         pending_new(c, p->handle, m->request));
    } else {
        admin_submit(c, now, p->handle, m->request, &cmd);
    }
}

void admin_receive(struct core *c, struct core_time now, uint64_t peer, const struct message *m)
{
    if (!c->leader) {
        send_not_leader(c, peer, m);
        return;
    }
    if (action_of(&m->admin) == ACTION_ISOLATION_RUN) {
        isolation_asked(c, peer, m);
        return;
    }
    if (action_of(&m->admin) == ACTION_ALERT_TAKE) {
        alerts_take(c, now, peer, m);
        return;
    }
    if (action_of(&m->admin) == ACTION_CLUSTER_FINALIZE) {
        upgrade_finalize(c, now, peer, m);
        return;
    }
    if (snapshot_orders_admin(c, now, peer, m, arg_find(&m->admin, "node"))) {
        return;
    }
    const struct peer *p = peer_find(c, peer);
    if (p != NULL) {
        struct arena arena = {0};
        command_asked(c, now, p, m, &arena);
        arena_close(&arena);
    }
}
