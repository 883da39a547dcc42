#include "agent/core/start_line.h"

#include "common/check.h"

#include <stddef.h>
#include <utlist.h>

void start_line_init(struct start_line *l, uint32_t processors)
{
    *l = (struct start_line){.room = START_COST_COLD * (processors > 0 ? processors : 1)};
}

static void go(struct start_line *l, struct start_turn *t)
{
    t->goes = true;
    l->taken += t->cost;
    l->taken_by_first += t->first ? t->cost : 0;
    DL_APPEND(l->going, t);
}

static bool fits(const struct start_line *l, const struct start_turn *t)
{
    return (t->first ? l->taken_by_first : l->taken) + t->cost <= l->room;
}

static bool has_revision(const struct start_turn *list, const struct digest *revision)
{
    while (list != nullptr && digest_compare(&list->revision, revision) != 0) {
        list = list->next;
    }
    return list != nullptr;
}

bool start_line_enter(struct start_line *l, struct start_turn *t, uint32_t cost)
{
    CHECK(t->cost == 0 && cost > 0 && cost <= START_COST_COLD);
    t->cost = cost;
    t->goes = false;
    t->first = !has_revision(l->going, &t->revision) && !has_revision(l->wait, &t->revision);
    struct start_turn *behind = t->first ? l->wait : nullptr;
    while (behind != nullptr && behind->first) {
        behind = behind->next;
    }
    if (behind == l->wait && fits(l, t)) {
        go(l, t);
        return true;
    }
    DL_PREPEND_ELEM(l->wait, behind, t); /* Appends if behind is NULL. */
    return false;
}

void start_line_leave(struct start_line *l, struct start_turn *t)
{
    if (t->cost == 0) {
        return;
    }
    if (t->goes) {
        DL_DELETE(l->going, t);
        l->taken -= t->cost;
        l->taken_by_first -= t->first ? t->cost : 0;
    } else {
        DL_DELETE(l->wait, t);
    }
    *t = (struct start_turn){.data = t->data, .revision = t->revision};
}

struct start_turn *start_line_next(struct start_line *l)
{
    struct start_turn *t = l->wait;
    if (t == nullptr || !fits(l, t)) {
        return nullptr;
    }
    DL_DELETE(l->wait, t);
    go(l, t);
    return t;
}
