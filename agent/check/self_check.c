#include "agent/check/self_check.h"

#include "agent/check/program/check_program.h"
#include "common/log.h"
#include "common/mem.h"
#include "proto/node_checks.h"

#include <stdio.h>
#include <string.h>

#include <utlist.h>

#define FIX_DEFAULT "run sudo skep host check on the node"

struct gpu_check {
    char uuid[GPU_TEXT_BYTES];
    struct check_cell cell;
    bool recorded;
    struct gpu_check *next;
};

struct self_check {
    struct instance_table *table;
    struct agent_gpus *gpus;
    const char *runners;
    bool stopped;
    struct check_cell first;
    bool first_running; /* its result has not been taken */
    uint64_t first_due_us;
    char no_cells[CHECK_TEXT_BYTES];
    struct gpu_check *checks; /* at most one for each device of struct usable */
};

struct status self_check_new(struct self_check **out, struct instance_table *table,
                             struct agent_gpus *gpus, const char *runners)
{
    struct self_check *s = mem_alloc(sizeof *s);
    if (s == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    *s = (struct self_check){
        .table = table, .gpus = gpus, .runners = runners, .no_cells = NODE_CHECKS_CELL_PENDING};
    *out = s;
    return status_ok();
}

void self_check_stop(struct self_check *s)
{
    if (s == nullptr) {
        return;
    }
    s->stopped = true;
    check_cell_decide(&s->first, false, "");
    for (struct gpu_check *g = s->checks; g != nullptr; g = g->next) {
        check_cell_decide(&g->cell, false, "");
    }
}

void self_check_free(struct self_check *s)
{
    while (s != nullptr && s->checks != nullptr) {
        struct gpu_check *g = s->checks;
        s->checks = g->next;
        mem_free(g);
    }
    mem_free(s);
}

/* A check that has passed counts once its cell is gone, since the cell holds a user ID and devices.
 * A cell that does not exit in time has failed. */
static bool has_result(struct check_cell *c, uint64_t now_us)
{
    check_cell_tick(c, now_us);
    if (c->alive && c->result.passed && now_us >= c->deadline_us + KILL_GRACE_MS * UINT64_C(1000)) {
        check_result_set(&c->result, false, "the process does not exit");
    }
    return c->decided && (!c->alive || !c->result.passed);
}

static bool first_step(struct self_check *s, uint64_t now_us)
{
    if (s->no_cells[0] != '\0' && !s->first_running && !s->first.alive &&
        now_us >= s->first_due_us) {
        const struct check_order order = {.own.code = s->runners,
                                          .timeout_ms = CHECK_CELL_MS_DEFAULT};
        check_cell_start(&s->first, s->table, &order, now_us);
        s->first_running = true;
    }
    if (!s->first_running || !has_result(&s->first, now_us)) {
        return false;
    }
    s->first_running = false;
    s->first_due_us = now_us + SELF_CHECK_CELL_RETRY_MS * UINT64_C(1000);
    struct check_result *r = &s->first.result;
    if (r->passed) {
        s->no_cells[0] = '\0';
        LOG_INFO("a cell has started: the node is ready");
        return true;
    }
    if (strcmp(s->no_cells, NODE_CHECKS_CELL_PENDING) == 0) {
        LOG_ERROR("no cell starts: the node is not ready", LOG_STR("why", r->text));
    }
    check_result_suggest(r, FIX_DEFAULT);
    (void)snprintf(s->no_cells, sizeof s->no_cells, "no cell starts: %.240s" CHECK_FIX "%.100s",
                   r->text, r->fix);
    return true;
}

/* True: the check has a new result. */
static bool gpu_record(struct self_check *s, struct gpu_check *g, uint64_t now_us)
{
    if (g->recorded || !has_result(&g->cell, now_us)) {
        return false;
    }
    struct check_result *r = &g->cell.result;
    check_result_suggest(r, FIX_DEFAULT);
    agent_gpus_checked(s->gpus, g->uuid, r->passed ? nullptr : r->text, r->fix, now_us);
    g->recorded = true;
    return true;
}

/* The root is the host's, where skep-check finds its libc whatever cells.root is. */
static struct gpu_check *gpu_begin(struct self_check *s, uint64_t now_us)
{
    struct text gpu = {agent_gpus_check_begin(s->gpus, now_us)};
    if (gpu.text == nullptr) {
        return nullptr;
    }
    struct gpu_check *g = mem_zalloc(1, sizeof *g);
    if (g == nullptr) {
        agent_gpus_check_end(s->gpus, gpu.text, now_us);
        return nullptr;
    }
    const struct check_order order = {.steps = CHECK_STEPS_KERNEL,
                                      .own = {.code = s->runners, .root = ""},
                                      .gpus = &gpu,
                                      .gpus_count = 1,
                                      .timeout_ms = CHECK_CELL_MS_DEFAULT};
    (void)snprintf(g->uuid, sizeof g->uuid, "%s", gpu.text);
    check_cell_start(&g->cell, s->table, &order, now_us);
    LL_PREPEND(s->checks, g);
    return g;
}

static bool gpus_step(struct self_check *s, uint64_t now_us)
{
    bool changed = false;
    unsigned running = 0;
    for (struct gpu_check **link = &s->checks; *link != nullptr;) {
        struct gpu_check *g = *link;
        changed = gpu_record(s, g, now_us) || changed;
        running += !g->recorded;
        if (g->cell.alive) {
            link = &g->next;
        } else {
            agent_gpus_check_end(s->gpus, g->uuid, now_us);
            *link = g->next;
            mem_free(g);
        }
    }
    for (struct gpu_check *g;
         running < SELF_CHECK_GPUS_AT_ONCE && (g = gpu_begin(s, now_us)) != nullptr; running++) {
        changed = gpu_record(s, g, now_us) || changed;
    }
    return changed;
}

bool self_check_step(struct self_check *s, uint64_t now_us)
{
    if (s->stopped) {
        return false;
    }
    const bool changed = first_step(s, now_us);
    return (s->no_cells[0] == '\0' && gpus_step(s, now_us)) || changed;
}

struct check_cell *self_check_find(struct self_check *s, struct id128 instance)
{
    for (struct gpu_check *g = s->checks; g != nullptr; g = g->next) {
        if (check_cell_is(&g->cell, instance)) {
            return &g->cell;
        }
    }
    return check_cell_is(&s->first, instance) ? &s->first : nullptr;
}

const char *self_check_no_cells(const struct self_check *s)
{
    return s->no_cells;
}
