#include "scheduler/placement/load_levels.h"

#include "common/mem.h"
#include "scheduler/placement/min_max.h"

/* A shorter absence would hold a level for less than any floor. */
enum { ABSENCE_US_MIN = 500000 };

void load_levels_close(struct load_levels *l)
{
    mem_free(l->levels);
    *l = (struct load_levels){};
}

static bool level_add(struct load_levels *l)
{
    if (l->reached == LOAD_LEVELS_MAX ||
        (l->instances_max != 0 && l->reached >= l->instances_max)) {
        return false;
    }
    if (l->reached == l->capacity) {
        const uint32_t capacity = l->capacity == 0 ? 4 : 2 * l->capacity;
        struct load_level *levels = mem_realloc(l->levels, capacity * sizeof *levels);
        if (levels == nullptr) {
            return false;
        }
        l->levels = levels;
        l->capacity = capacity;
    }
    l->levels[l->reached++] = (struct load_level){};
    return true;
}

static void level_return(const struct load_levels *l, struct load_level *k, int64_t absent_ms)
{
    const int64_t most_ms = smaller(l->worth_ms, LOAD_LEVELS_KEEP_MS_MAX);
    if (k->keep_ms > l->floor_ms && absent_ms > l->floor_ms) {
        const int64_t saved_ms = absent_ms <= k->keep_ms ? l->worth_ms : 0;
        const int64_t cost_ms = smaller(absent_ms, k->keep_ms) - l->floor_ms;
        const int64_t credit_ms = k->credit_ms + saved_ms - cost_ms;
        k->credit_ms = (int32_t)larger(-2 * most_ms, smaller(credit_ms, 2 * most_ms));
    }
    if (absent_ms <= most_ms) {
        k->keep_ms = (uint32_t)larger(k->keep_ms, smaller(absent_ms * 3 / 2, most_ms));
    }
}

__attribute__((noinline)) static void levels_raise(struct load_levels *l, uint32_t in_use,
                                                   uint64_t now_us)
{
    for (; l->in_use < in_use; l->in_use++) {
        if (l->in_use < l->reached) {
            struct load_level *k = &l->levels[l->in_use];
            level_return(l, k, (int64_t)((now_us - k->left_us) / 1000));
        } else if (!level_add(l)) {
            return;
        }
    }
}

/* Each warm call passes here twice, and rarely needs levels_raise. */
void load_levels_set(struct load_levels *l, uint32_t in_use, uint64_t now_us)
{
    while (l->in_use > in_use) {
        l->levels[--l->in_use].left_us = now_us;
    }
    if (in_use == l->in_use + 1 && in_use <= l->reached &&
        now_us - l->levels[l->in_use].left_us < ABSENCE_US_MIN) {
        l->in_use = in_use;
    } else if (in_use > l->in_use) {
        levels_raise(l, in_use, now_us);
    }
}

struct load_levels_held load_levels_held(const struct load_levels *l, uint64_t now_us)
{
    struct load_levels_held held = {.count = l->in_use > 1 ? l->in_use : 1, .until_us = UINT64_MAX};
    for (uint32_t k = held.count; k < l->reached; k++) {
        const uint64_t end_us = l->levels[k].left_us + l->levels[k].keep_ms * UINT64_C(1000);
        if (l->levels[k].credit_ms >= 0 && end_us > now_us) {
            held.count++;
            held.until_us = end_us < held.until_us ? end_us : held.until_us;
        }
    }
    return held;
}
