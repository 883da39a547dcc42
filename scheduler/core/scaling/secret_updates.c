/* An instance gets its secrets with its start. After a new version, and under a new leader:
 *
 *     wanted -> the instance is ready: secrets_update, with all its values -> secrets_held
 *
 * then the failures: no answer, and the update is sent again; the instance is outdated (a variable
 * has changed, or a file could not be written), and others take over from it as on a draining node
 * (rollout.c); no node has room for those, and the outdated ones give way, one at a time.
 *
 * The instance's supervisor compares the values, so nobody else has to remember what it was
 * given.
 *
 * Work whose right has ended must not get a value that was set afterwards. So a held instance gets
 * updates only while its hold has the right, and other instances wait for the streams that this
 * leader cannot check. */
#include "scheduler/core/scaling/secret_updates.h"

#include "common/function/manifest_limits.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/access/hold_rights.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/health/start_failures.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/submit.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/core/scaling/instance_watch.h"
#include "scheduler/core/scaling/rollout.h"

#include <stdio.h>

enum {
    AGAIN_US = 2000000,        /* from an update without an answer to the next */
    STREAMS_END_US = 10000000, /* within which any stream ends after its right */
};

/* ---- Users ---- */

void secret_updates_put(struct core *c, struct core_time now, uint64_t peer,
                        const struct message *m)
{
    const struct secret_put *put = &m->secret_put;
    const struct peer *from = peer_find(c, peer);
    if (!c->leader || from == nullptr) {
        send_not_leader(c, peer, m);
        return;
    }
    struct errmsg msg = {.text = ""};
    struct status s = secret_check(put->name, put->value, &msg);
    if (status_is_ok(s)) {
        s = secrets_check_next_references(&c->catalog, put->name, put->value, &msg);
    }
    if (!status_is_ok(s)) {
        send_reply(c, peer, m->request, s.code, msg.text);
        return;
    }
    const struct command cmd = {
        .type = COMMAND_SECRET_PUT,
        .by = from->by,
        .command_secret_put = {.name = put->name, .value = put->value, .lease = put->lease}};
    admin_submit(c, now, peer, m->request, &cmd);
}

/* ---- Who is to have what ---- */

const struct function_spec *secret_updates_spec(const struct core *c, const struct instance *i)
{
    if (instance_is_live(i)) {
        return &i->side->revision->spec;
    }
    const struct catalog_function *f = catalog_function_find(&c->catalog, i->function->name);
    const struct catalog_revision *r =
        f == nullptr ? nullptr : catalog_revision_find(f, &i->side->id);
    return r == nullptr ? nullptr : &r->spec;
}

static bool follows(const struct function_spec *spec, const struct secret *s)
{
    for (size_t k = 0; spec != nullptr && k < spec->secrets_count; k++) {
        if (spec->secrets[k].version == 0 && secret_is_used_by(s, spec->name, &spec->secrets[k])) {
            return true;
        }
    }
    return false;
}

void secret_updates_begin(struct core *c, const char *secret)
{
    const struct secret *s = secrets_find(&c->catalog.secrets, secret);
    c->gate.secret_is_new = true;
    for (struct function_state *f = c->functions; f != nullptr; f = function_state_next(f)) {
        bool current = f->current != nullptr && follows(&f->current->spec, s);
        bool others = f->instances_count > f->side->instances;
        if (current) {
            start_allowed(f->side); /* The new value may be the repair. */
        }
        for (struct instance *i = current || others ? f->instances : nullptr; i != nullptr;
             i = i->next) {
            if (follows(secret_updates_spec(c, i), s)) {
                i->rotation.wanted_index = c->catalog.index;
                i->rotation.again_us = 0;
                instance_watch_set(c, i);
            }
        }
    }
}

void secret_updates_since(const struct core *c, const struct function_spec *spec, uint64_t since_ms,
                          char *out, size_t out_size)
{
    size_t used = 0;
    out[0] = '\0';
    for (size_t k = 0; k < spec->secrets_count && used < out_size; k++) {
        const struct secret_use *use = &spec->secrets[k];
        const struct secret *s = secrets_find_for(&c->catalog.secrets, spec->name, use->name);
        const struct secret_version *v = s == nullptr ? nullptr : secret_version_find(s, 0);
        if (use->version == 0 && v != nullptr && v->number > 1 && v->time_ms > since_ms) {
            used +=
                (size_t)snprintf(out + used, out_size - used, " %s secret %s changed to version %u",
                                 used == 0 ? "since" : "and", use->name, v->number);
        }
    }
}

static bool has_room(const struct core *c, const struct node *n, const struct secret_value *values,
                     size_t count)
{
    uint64_t bytes = 0;
    for (size_t k = 0; k < count; k++) {
        bytes += values[k].value.size;
    }
    return bytes == 0 || c->env.room == nullptr || c->env.room(c->env.data, n->peer, bytes, true);
}

bool secret_updates_start_fits(const struct core *c, const struct function_spec *spec,
                               const struct node *n)
{
    struct secret_value values[MANIFEST_SECRETS_MAX];
    return !status_is_ok(secrets_resolve(&c->catalog.secrets, spec, values, nullptr)) ||
           has_room(c, n, values, spec->secrets_count);
}

size_t secret_updates_start(const struct core *c, struct instance *i, struct secret_value *out)
{
    const struct function_spec *spec = &i->side->revision->spec;
    i->rotation.held_index = c->catalog.index;
    return status_is_ok(secrets_resolve(&c->catalog.secrets, spec, out, nullptr))
               ? spec->secrets_count
               : 0;
}

void secret_updates_adopt(const struct core *c, struct instance *i)
{
    const struct function_spec *spec = secret_updates_spec(c, i);
    if (spec != nullptr && spec->secrets_count > 0) {
        i->rotation.wanted_index = c->catalog.index;
    }
}

/* ---- Updates ---- */

/* An outdated instance that still serves gets its files, too. */
uint64_t secret_updates_due_us(const struct instance *i)
{
    const struct secret_updates *r = &i->rotation;
    bool behind = r->wanted_index > r->answered_index;
    return behind && i->state == INSTANCE_READY ? r->again_us : UINT64_MAX;
}

static bool hold_has_right(const struct core *c, const struct instance *i)
{
    const struct attempt *a = i->attempts;
    while (a != nullptr && a->job == nullptr) {
        a = a->next;
    }
    return a != nullptr && status_is_ok(hold_rights_check(c, a->job, nullptr));
}

/* Whether a gateway or a former leader may carry a stream that began up to that time. Only they
 * know its credential. */
static bool has_unchecked_stream(const struct instance *i, uint64_t begun_us)
{
    for (const struct attempt *a = i->attempts; a != nullptr; a = a->next) {
        if (a->routed != ROUTED_NOT && stream_counts(&a->stream) && a->sent_us <= begun_us) {
            return true;
        }
    }
    const struct foreign *f = i->foreigners;
    while (f != nullptr && f->canceled) {
        f = f->next;
    }
    return f != nullptr;
}

/* The log index up to which the instance may have values now; 0: it must wait. Newer values get a
 * wait of their own, so that frequent rotations cannot delay all updates. */
static uint64_t index_allowed(const struct core *c, struct core_time now, struct instance *i)
{
    struct secret_updates *r = &i->rotation;
    if (i->spent) {
        return hold_has_right(c, i) ? c->catalog.index : 0;
    }
    if (!has_unchecked_stream(i, now.mono_us)) {
        return c->catalog.index;
    }
    if (r->sent_index > r->answered_index) {
        return r->sent_index;
    }
    if (r->waiting_index <= r->sent_index) {
        r->waiting_index = c->catalog.index;
        r->waiting_us = now.mono_us;
    }
    const bool waits =
        now.mono_us < r->waiting_us + STREAMS_END_US && has_unchecked_stream(i, r->waiting_us);
    return waits ? 0 : r->waiting_index;
}

/* The newest version at that log index; UINT32_MAX: it is not kept. */
static uint32_t version_at(const struct secret *s, uint64_t index)
{
    size_t count = s != nullptr ? s->count : 0;
    while (count > 0 && s->versions[count - 1].index > index) {
        count--;
    }
    return count > 0 ? s->versions[count - 1].number : UINT32_MAX;
}

/* What an older revision names may have been deleted: its instances keep that, and get the rest.
 * False: a value is none that the revision's variable can hold. */
static bool values_kept(const struct core *c, const struct function_spec *spec, uint64_t index,
                        struct secret_value *out, size_t *count)
{
    struct function_spec one = *spec;
    struct secret_use use;
    one.secrets = &use;
    one.secrets_count = 1;
    *count = 0;
    for (size_t k = 0; k < spec->secrets_count && k < MANIFEST_SECRETS_MAX; k++) {
        use = spec->secrets[k];
        if (use.version == 0) {
            use.version =
                version_at(secrets_find_for(&c->catalog.secrets, spec->name, use.name), index);
        }
        struct status s = secrets_resolve(&c->catalog.secrets, &one, &out[*count], nullptr);
        if (!status_is_ok(s) && s.code != STATUS_NOT_FOUND) {
            return false;
        }
        *count += status_is_ok(s);
    }
    return true;
}

static void update_send(struct core *c, struct core_time now, struct instance *i)
{
    struct secret_updates *r = &i->rotation;
    struct secret_value values[MANIFEST_SECRETS_MAX];
    const struct function_spec *spec = secret_updates_spec(c, i);
    const uint64_t index = index_allowed(c, now, i);
    size_t count;
    if (index == 0) {
        return;
    }
    if (spec == nullptr || !values_kept(c, spec, index, values, &count)) {
        r->wanted_index = index < r->wanted_index ? r->wanted_index : 0;
        r->waiting_index = 0;
        return;
    }
    if (!node_ready(i->node) || !has_room(c, i->node, values, count)) {
        return;
    }
    /* The same index again while nothing has changed, so that a slow answer counts. */
    r->sent_index = r->sent_index >= r->wanted_index ? r->sent_index : index;
    r->again_us = now.mono_us + AGAIN_US;
    const struct message m = {
        .type = MESSAGE_SECRETS_UPDATE,
        .term = c->term,
        .secrets_update = {
            .instance = i->id, .index = r->sent_index, .secrets = values, .secrets_count = count}};
    c->env.send(c->env.data, i->node->peer, &m);
}

void secret_updates_held(struct core *c, struct core_time now, uint64_t peer,
                         const struct secrets_held *m)
{
    struct instance *i = instance_find(c, m->instance);
    if (i == nullptr || i->node->peer != peer || m->index == 0 ||
        m->index != i->rotation.sent_index) {
        c->stats.reports_stale++;
        return;
    }
    struct secret_updates *r = &i->rotation;
    r->answered_index = m->index;
    if (!m->outdated && !r->outdated) {
        r->held_index = m->index;
    } else if (!r->outdated) {
        r->outdated = true;
        i->function->outdated++;
        decisions_of(c, now, ABOUT(.function = i->function->name),
                     "an instance on %s has an old secret: it is replaced", i->node->name);
        instance_changed(c, i);
        rollout_update(c, now, i->function);
    }
}

void secret_updates_look(struct core *c, struct core_time now, struct instance *i)
{
    if (now.mono_us >= secret_updates_due_us(i)) {
        update_send(c, now, i);
    }
}
