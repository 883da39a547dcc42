#include "scheduler/core/access/public_calls.h"

#include "common/manifest/web.h"
#include "common/runner/item_kind.h"
#include "proto/public_caller.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"

#include <string.h>

bool peer_is_public(const struct peer *p)
{
    return p->by_token && strcmp(p->who.name.text, PUBLIC_USER) == 0;
}

bool public_calls_withheld(const struct core *c, const struct catalog_function *f)
{
    const struct function_state *soft =
        spec_is_public(&catalog_current(f)->spec) ? function_state_find(c, f->name) : nullptr;
    if (soft == nullptr || soft->handover.finished) {
        return false;
    }
    /* Until all nodes have reported, a new leader does not know which revision serves. */
    for (const struct catalog_revision *r = f->revisions;
         r != nullptr && c->round_us < c->settle_until_us; r = r->next) {
        if (r->order >= f->finished_order && !spec_is_public(&r->spec)) {
            return true;
        }
    }
    const struct catalog_revision *old = catalog_revision_find(f, &soft->handover.revision);
    return old != nullptr ? !spec_is_public(&old->spec) : !digest_is_zero(&soft->handover.revision);
}

bool public_calls_admit(struct core *c, const struct peer *p, const struct message *m)
{
    if (m->type == MESSAGE_CALL_CANCEL) {
        return true;
    }
    if (!c->leader) {
        send_not_leader(c, p->handle, m);
        return false;
    }
    const bool http = m->type == MESSAGE_CALL && m->call.kind == ITEM_KIND_HTTP &&
                      m->call.caller_count == 0 && id_is_zero(m->call.hold) &&
                      (m->call.revision == nullptr || m->call.revision[0] == '\0');
    const struct catalog_function *f =
        http ? catalog_function_find(&c->catalog, m->call.function) : nullptr;
    if (f == nullptr || !spec_is_public(&catalog_current(f)->spec)) {
        c->stats.access_denied[PERMISSION_FUNCTION_CALL]++;
        audit_count(c, p->by, message_type_name(m->type), f != nullptr ? f->name : "",
                    STATUS_DENIED);
        gate_refuse(c, p->handle, m, STATUS_DENIED, "this request needs a token");
        return false;
    }
    if (public_calls_withheld(c, f)) {
        gate_refuse(c, p->handle, m, STATUS_UNAVAILABLE,
                    "the function becomes public when its rollout has finished");
        return false;
    }
    if (!gate_is_claim(c, p, m)) {
        audit_count(c, p->by, "call", f->name, STATUS_OK);
    }
    return true;
}
