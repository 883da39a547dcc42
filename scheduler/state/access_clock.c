#include "scheduler/state/access_clock.h"

#include "scheduler/state/personal_tokens.h"
#include "scheduler/state/sso.h"

uint64_t access_now_ms(const struct catalog *c)
{
    return c->time_ms + c->clock_ahead_ms;
}

uint64_t access_token_lifetime_ms(const struct access_token *k)
{
    return k->for_ms != 0 ? k->for_ms : k->until_ms - k->time_ms;
}

/* Takes the lead out of a time that was set at set_ms. Zero means none, before and after. */
static void move_back(const struct catalog *c, uint64_t set_ms, uint64_t *ms)
{
    if (set_ms >= c->clock_since_ms && *ms != 0) {
        *ms = *ms > c->clock_ahead_ms ? *ms - c->clock_ahead_ms : 1;
    }
}

static void users_move_back(struct catalog *c)
{
    struct access *a = &c->access;
    a->emergency_ms = 0;
    for (struct access_user *u = a->users; u != nullptr; u = u->hh.next) {
        move_back(c, u->emergency_ms, &u->emergency_ms);
        a->emergency_ms = u->emergency_ms > a->emergency_ms ? u->emergency_ms : a->emergency_ms;
        /* The login ends, because the dates in its certificate cannot move. */
        if (u->link != nullptr && u->link->login_ms >= c->clock_since_ms) {
            u->link->family[0] = '\0';
            u->link->until_ms = 0;
            move_back(c, u->link->login_ms, &u->link->lapse_ms);
        }
    }
}

static void lead_forget(struct catalog *c)
{
    for (struct catalog_token *t = c->tokens; t != nullptr; t = t->hh.next) {
        t->provisional = false;
    }
    c->clock_ahead_ms = c->clock_since_ms = 0;
}

void access_clock_withdraw(struct catalog *c)
{
    if (c->clock_ahead_ms == 0) {
        return;
    }
    users_move_back(c);
    for (struct access_binding *b = c->access.bindings; b != nullptr; b = b->hh.next) {
        move_back(c, b->time_ms, &b->until_ms);
    }
    for (struct access_token *k = c->access.tokens; k != nullptr; k = k->hh.next) {
        for (struct access_token *v = k; v != nullptr; v = v->older) {
            move_back(c, k->time_ms, &v->until_ms); /* The last rotation set the overlap. */
        }
    }
    for (struct personal_token *k = c->access.personal_tokens; k != nullptr; k = k->hh.next) {
        move_back(c, k->time_ms, &k->until_ms);
    }
    for (struct catalog_token *t = c->tokens; t != nullptr; t = t->hh.next) {
        if (t->provisional) {
            move_back(c, c->clock_since_ms, &t->expires_ms);
        }
    }
    lead_forget(c);
}

struct status access_clock_apply(struct catalog *c, const struct command *cmd, struct errmsg *)
{
    const struct command_clock *m = &cmd->command_clock;
    if (m->confirmed && access_now_ms(c) > c->time_ms) {
        c->time_ms = access_now_ms(c);
        lead_forget(c);
    } else {
        access_clock_withdraw(c);
    }
    if (m->unconfirmed_ms > c->time_ms && m->unconfirmed_ms - c->time_ms > 1) {
        c->clock_since_ms = ++c->time_ms; /* No earlier right has this timestamp. */
        c->clock_ahead_ms = m->unconfirmed_ms - c->time_ms;
    }
    return status_ok();
}
