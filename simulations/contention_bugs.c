#include "simulations/contention_bugs.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"

#include <string.h>

enum { FLAP_US = 8000000, LARGE_CPU_MILLIS = 2000 };

enum invariant contention_bug_invariant(enum simulation_bug bug)
{
    static const enum invariant finders[SIMULATION_BUG_COUNT_] = {
        [SIMULATION_BUG_LARGE_REQUEST] = INVARIANT_FITS,
        [SIMULATION_BUG_SMALL_REQUEST] = INVARIANT_FITS,
        [SIMULATION_BUG_OTHER_WEIGHT] = INVARIANT_ORDER,
        [SIMULATION_BUG_KILL_CALLS] = INVARIANT_WORK,
        [SIMULATION_BUG_RECLAIM_EARLY] = INVARIANT_WORK,
        [SIMULATION_BUG_LOW_PRIORITY] = INVARIANT_PROGRESS,
        [SIMULATION_BUG_FORGET_STARTS] = INVARIANT_CHURN,
        [SIMULATION_BUG_WEIGHTS_FLAP] = INVARIANT_CHURN,
        [SIMULATION_BUG_FALSE_MIN] = INVARIANT_CLAIMS,
        [SIMULATION_BUG_NO_QUOTA] = INVARIANT_QUOTAS,
        [SIMULATION_BUG_LOST_HOLDING] = INVARIANT_QUOTAS,
        [SIMULATION_BUG_LOW_MAX] = INVARIANT_REST,
    };
    return finders[bug];
}

static void setting_change(enum simulation_bug bug, struct command_setting *s)
{
    const char *word = strrchr(s->key, '.') + 1;
    if (bug == SIMULATION_BUG_OTHER_WEIGHT && strcmp(word, "weight") == 0) {
        s->value = strcmp(s->value, "1") == 0 ? "2" : "1";
    } else if (bug == SIMULATION_BUG_RECLAIM_EARLY && strcmp(word, "reclaim_after") == 0) {
        s->value = "1s";
    } else if (bug == SIMULATION_BUG_NO_QUOTA && strcmp(word, "cpu") == 0) {
        s->value = "1000";
    }
}

static void spec_change(enum simulation_bug bug, struct function_spec *spec)
{
    if (bug == SIMULATION_BUG_LARGE_REQUEST) {
        spec->cpu_millis *= 2;
    } else if (bug == SIMULATION_BUG_SMALL_REQUEST) {
        spec->cpu_millis /= 2;
    } else if (bug == SIMULATION_BUG_LOW_PRIORITY && spec->cpu_millis >= LARGE_CPU_MILLIS) {
        spec->priority = 1;
    } else if (bug == SIMULATION_BUG_FALSE_MIN) {
        spec->scale_min += 3;
        spec->scale_max += 3;
    } else if (bug == SIMULATION_BUG_LOW_MAX && spec->name[1] == '0' && spec->scale_min <= 1) {
        spec->scale_max = 1;
    }
}

void contention_bug_command(enum simulation_bug bug, struct command *cmd,
                            struct function_spec *spec)
{
    if (cmd->type == COMMAND_SETTING) {
        setting_change(bug, &cmd->command_setting);
    } else if (cmd->type == COMMAND_DEPLOY) {
        *spec = *cmd->command_deploy.spec;
        spec_change(bug, spec);
        cmd->command_deploy.spec = spec;
    }
}

void contention_bug_order(enum simulation_bug bug, const struct ledger *l, size_t node,
                          struct message *m)
{
    if (bug != SIMULATION_BUG_KILL_CALLS || m->type != MESSAGE_STOP) {
        return;
    }
    for (const struct ledger_instance *i = l->instances; i != NULL; i = i->next) {
        if (i->node == node && i->calls > 0 && !i->stopped) {
            m->stop.instance = i->id;
            m->stop.kill = true;
        }
    }
}

void contention_bug_report(enum simulation_bug bug, struct message *m)
{
    if (bug == SIMULATION_BUG_LOST_HOLDING && m->type == MESSAGE_NODE_REGISTER) {
        m->node_register.instances_count -= m->node_register.instances_count > 0;
    }
}

void contention_bug_tick(enum simulation_bug bug, const struct ledger *l)
{
    for (struct function_state *f = l->core->functions; f != NULL; f = f->hh.next) {
        if (bug == SIMULATION_BUG_FORGET_STARTS) {
            f->times.start_us = 0;
        } else if (bug == SIMULATION_BUG_WEIGHTS_FLAP) {
            f->space->quota.weight = (l->now_us / FLAP_US + f->name[1]) % 2 == 0 ? 1 : 4;
        }
    }
}
