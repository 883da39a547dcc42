/* Held instances (proto/holds.h). Such an instance takes one hold in its life, and then only calls
 * that name that hold. Its runner never sees the hold. Whatever ends the hold kills the instance,
 * and the attempt is answered once the instance has ended. */
#include "agent/core/core_internal.h"

#include "common/units.h"

#include <stdio.h>

bool core_attempt_is_hold(const struct core_attempt *a)
{
    return a->durable && a->instance->hold != HOLD_NONE;
}

static struct core_attempt *hold_find(const struct core_instance *i)
{
    struct core_attempt *a = i->attempts;
    while (a != nullptr && !core_attempt_is_hold(a)) {
        a = a->next;
    }
    return a;
}

const char *core_hold_refusal(const struct core_instance *i, const struct invoke *v,
                              bool from_leader)
{
    if (i->hold == HOLD_NONE) {
        return id_is_zero(v->hold) ? nullptr : "the instance is not a sandbox";
    }
    if (!from_leader || id_is_zero(v->hold)) {
        return "the instance is a sandbox";
    }
    if (v->durable) {
        return i->used || id_compare(v->hold, v->invocation) != 0 ? "the instance is not fresh"
                                                                  : nullptr;
    }
    return id_compare(v->hold, i->holder) == 0 ? nullptr : "the instance is not that sandbox";
}

bool core_hold_takes_calls(const struct core_instance *i)
{
    return !id_is_zero(i->holder) && !i->killed && !i->overrun;
}

static uint64_t idle_due_us(const struct core_instance *i)
{
    return id_is_zero(i->holder) || i->killed || i->inflight > 1
               ? NEVER_US
               : after_ms(i->active_us, i->idle_ms != 0 ? i->idle_ms : HOLD_IDLE_MS_DEFAULT);
}

void core_hold_active(struct agent_core *c, uint64_t now_us, struct core_instance *i)
{
    i->active_us = now_us;
    core_due(c, idle_due_us(i));
}

void core_hold_begin(struct agent_core *c, uint64_t now_us, const struct core_attempt *a)
{
    a->instance->used = true;
    a->instance->holder = a->key.invocation;
    core_hold_active(c, now_us, a->instance);
}

void core_hold_end(struct agent_core *c, struct core_attempt *a, enum status_code verdict,
                   enum hold_end cause, const char *text)
{
    struct core_instance *i = a->instance;
    a->due_us = NEVER_US;
    if (i->killed) {
        return;
    }
    a->verdict = verdict;
    a->hold_end = cause;
    (void)snprintf(a->verdict_text, sizeof a->verdict_text, "%s", text);
    i->stop_asked = true;
    core_instance_kill(c, i, STATUS_OK, a->verdict_text);
}

void core_hold_renew(struct agent_core *c, uint64_t now_us, struct id128 hold, uint32_t left_ms)
{
    struct core_attempt *a;
    HASH_FIND(hh_durable, c->durable, &hold, sizeof hold, a);
    if (a == nullptr || !core_attempt_is_hold(a) || a->instance->killed) {
        return;
    }
    a->due_us = after_ms(now_us, left_ms);
    core_due(c, a->due_us);
    if (c->env.renew != nullptr) {
        const struct attempt_report r = {
            .invocation = hold, .attempt = (uint32_t)a->key.attempt, .instance = a->instance->id};
        c->env.renew(c->env.data, &r, left_ms);
    }
}

void core_holds_resume(struct agent_core *c, uint64_t now_us)
{
    for (struct core_instance *i = c->instances; i != nullptr; i = i->hh.next) {
        core_hold_active(c, now_us, i);
    }
}

uint64_t core_holds_tick(struct agent_core *c, uint64_t now_us)
{
    if (!agent_core_has_lease(c, now_us)) {
        return NEVER_US; /* No call can arrive until core_holds_resume. */
    }
    uint64_t next_us = NEVER_US;
    for (struct core_instance *i = c->instances; i != nullptr; i = i->hh.next) {
        const uint64_t due_us = idle_due_us(i);
        if (due_us > now_us) {
            next_us = due_us < next_us ? due_us : next_us;
            continue;
        }
        char idle[UNIT_STRING_BYTES], text[VERDICT_BYTES];
        unit_format(UNIT_DURATION, (due_us - i->active_us) / 1000, idle);
        (void)snprintf(text, sizeof text, "it was idle for %s (sandbox.idle)", idle);
        core_hold_end(c, hold_find(i), STATUS_TIMEOUT, HOLD_END_IDLE, text);
    }
    return next_us;
}

void agent_core_instance_busy(struct agent_core *c, uint64_t now_us, struct id128 instance)
{
    struct core_instance *i = core_instance_find(c, instance);
    if (i != nullptr) {
        core_hold_active(c, now_us, i);
    }
}

void agent_core_entry_exited(struct agent_core *c, struct id128 instance, uint32_t code,
                             struct bytes output)
{
    struct core_instance *i = core_instance_find(c, instance);
    struct core_attempt *a = i != nullptr && !i->killed ? hold_find(i) : nullptr;
    if (a == nullptr || !status_is_ok(buffer_append(&a->exit_output, output.data, output.size))) {
        return; /* Without memory, the output stays in the instance for a client to read. */
    }
    /* The library in a stored revision of release 0.2.0 reads the code from this text. */
    char text[VERDICT_BYTES];
    (void)snprintf(text, sizeof text, "canceled: its entry point exited with %u", code);
    a->exit_code = code;
    core_hold_end(c, a, STATUS_CANCELED, HOLD_END_EXIT, text);
}

void agent_core_instance_idle_limit(struct agent_core *c, struct id128 instance, uint64_t idle_ms)
{
    struct core_instance *i = core_instance_find(c, instance);
    if (i != nullptr) {
        i->idle_ms = idle_ms;
    }
}
