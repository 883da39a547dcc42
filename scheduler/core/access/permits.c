#include "scheduler/core/access/permits.h"

#include "proto/builders.h"
#include "proto/public_caller.h"
#include "proto/routed.h"
#include "scheduler/core/access/builder_rights.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/access/nested_rights.h"
#include "scheduler/core/access/public_calls.h"
#include "scheduler/core/base/clock.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/state/personal_tokens.h"
#include "scheduler/state/settings.h"

#include <stdio.h>

enum { RENEWAL_MS = 10 * 60 * 1000, PRECISION_MS = 250 };

uint64_t permits_offline_ms(const struct core *c)
{
    const char *text = catalog_setting_find(&c->catalog, OFFLINE_SETTING, nullptr);
    return text == nullptr ? ROUTED_OFFLINE_MS_DEFAULT : setting_duration_ms(text);
}

void peer_token_set(const struct core *c, struct peer *p, const struct digest *hash)
{
    const struct personal_token *own = personal_token_shown(&c->catalog.access, hash, 0);
    /* A user chooses the hash, which may be that of a public function's credential. */
    own = own != nullptr && strcmp(own->user, p->who.name.text) == 0 ? own : nullptr;
    const struct access_token *k = access_token_shown(&c->catalog.access, hash, 0);
    p->invited = k != nullptr && k->kind == TOKEN_LOGIN && strcmp(k->name, p->who.name.text) == 0;
    p->personal = own != nullptr || p->invited;
    p->by_token = !p->personal;
    p->of_page = own != nullptr && own->host[0] != '\0';
    p->token = *hash;
}

/* p: NULL if a function calls. */
static bool may_call_after(struct core *c, struct core_time now, const struct peer *p,
                           const struct permit_key *key, uint64_t ms)
{
    struct identity who;
    const struct core_time before = c->gate.now;
    c->gate.now =
        (struct core_time){.mono_us = now.mono_us + ms * 1000, .unix_ms = now.unix_ms + ms};
    const bool may =
        p == nullptr
            ? status_is_ok(nested_rights_call(c, key->caller, &key->token, key->function, nullptr))
            : status_is_ok(gate_check_stream(c, p, key->function, nullptr)) &&
                  (peer_is_public(p) || token_holder_find(&c->catalog.access, &p->token,
                                                          core_rights_ms(c, c->gate.now), &who));
    c->gate.now = before;
    return may;
}

/* Rights only end as time passes, so a bisection finds the end. */
static uint64_t valid_ms_of(struct core *c, struct core_time now, const struct peer *p,
                            const struct permit_key *key)
{
    uint64_t valid_ms = 1, ended_ms = permits_offline_ms(c) + RENEWAL_MS;
    if (may_call_after(c, now, p, key, ended_ms)) {
        return ended_ms;
    }
    if (!may_call_after(c, now, p, key, 0)) {
        return 0;
    }
    while (ended_ms - valid_ms > PRECISION_MS) {
        const uint64_t middle_ms = valid_ms + (ended_ms - valid_ms) / 2;
        *(may_call_after(c, now, p, key, middle_ms) ? &valid_ms : &ended_ms) = middle_ms;
    }
    return valid_ms;
}

struct permit permits_judge(struct core *c, struct core_time now, const struct peer *p,
                            const char *function)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, function);
    struct permit out = {.index = c->catalog.index, .user = p->by};
    if (builder_of_function(c, function) != BUILDER_NONE) {
        return out;
    }
    if (f == nullptr || !peer_is_public(p) || !public_calls_withheld(c, f)) {
        out.valid_ms = valid_ms_of(c, now, p, &(struct permit_key){.function = function});
    }
    return out;
}

struct permit permits_judge_caller(struct core *c, struct core_time now,
                                   const struct permit_key *key, char user[PERMIT_USER_BYTES])
{
    const struct function_state *f = function_state_find(c, key->caller);
    (void)snprintf(user, PERMIT_USER_BYTES, "function/%s", key->caller);
    return (struct permit){.index = c->catalog.index,
                           .valid_ms = valid_ms_of(c, now, nullptr, key),
                           .user = user,
                           .asks = f != nullptr &&
                                   (f->release_group != nullptr || f->canary != nullptr)};
}

struct permit permits_judge_token(struct core *c, struct core_time now,
                                  const struct permit_key *key, struct peer *scratch)
{
    static_assert(sizeof scratch->by >= PERMIT_USER_BYTES, "it may hold a function's name");
    if (key->caller != nullptr && key->caller[0] != '\0') {
        return permits_judge_caller(c, now, key, scratch->by);
    }
    *scratch = (struct peer){.who = {.role = ROLE_USER, .name = {PUBLIC_USER}}};
    if (!digest_is_zero(&key->token) && !token_holder_find(&c->catalog.access, &key->token,
                                                           core_rights_ms(c, now), &scratch->who)) {
        return (struct permit){.index = c->catalog.index, .user = ""};
    }
    (void)snprintf(scratch->by, sizeof scratch->by, "user/%s", scratch->who.name.text);
    peer_token_set(c, scratch, &key->token);
    return permits_judge(c, now, scratch, key->function);
}
