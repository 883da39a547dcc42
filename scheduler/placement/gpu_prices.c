#include "scheduler/placement/gpu_prices.h"

#include <string.h>

enum { CELLS = GPU_PRICES_CELLS, SIZES_MAX = GPU_MIX_COLUMNS_MAX, PIVOTS_MAX = 1000 };

static const double TINY = 1e-9;

/* The revised simplex method. Each row is one pattern of the basis: a way to fill a device, or a
 * surplus of one size, which uses no device. */
struct simplex_problem {
    size_t count;
    uint32_t cells[SIZES_MAX];
    double prices[SIZES_MAX];
    struct simplex_row {
        double inverse[SIZES_MAX];
        double amount;
        double devices;
    } rows[SIZES_MAX];
};

struct gpu_pattern {
    double pieces[SIZES_MAX];
    double devices;
};

/* For each number of cells the most that they can hold, and a size that is part of that. */
struct fillings {
    double worth[CELLS + 1];
    size_t piece[CELLS + 1]; /* SIZES_MAX: a cell stays empty */
};

/* Begins with one pattern for each size: as many of it as fit. */
static void problem_init(struct simplex_problem *p, const struct gpu_mix *mix)
{
    double demand[CELLS + 1] = {};
    for (size_t i = 0; i < mix->columns_count; i++) {
        if (mix->columns[i].gpus == 1) {
            demand[gpu_prices_cells(mix->columns[i].gpu_millis)] += (double)mix->shares[i];
        }
    }
    p->count = 0;
    for (uint32_t cells = CELLS; cells > 0; cells--) {
        if (demand[cells] > 0) {
            const uint32_t pieces = CELLS / cells;
            struct simplex_row *row = &p->rows[p->count];
            *row = (struct simplex_row){.amount = demand[cells] / pieces, .devices = 1};
            row->inverse[p->count] = 1.0 / pieces;
            p->cells[p->count++] = cells;
        }
    }
}

static void prices_derive(struct simplex_problem *p)
{
    memset(p->prices, 0, sizeof p->prices);
    for (size_t r = 0; r < p->count; r++) {
        for (size_t i = 0; i < p->count; i++) {
            p->prices[i] += p->rows[r].devices * p->rows[r].inverse[i];
        }
    }
}

static void fillings_init(struct fillings *f, const struct simplex_problem *p)
{
    f->worth[0] = 0;
    for (uint32_t room = 1; room <= CELLS; room++) {
        f->worth[room] = f->worth[room - 1];
        f->piece[room] = SIZES_MAX;
        for (size_t i = 0; i < p->count; i++) {
            if (p->cells[i] <= room &&
                f->worth[room - p->cells[i]] + p->prices[i] > f->worth[room] + TINY) {
                f->worth[room] = f->worth[room - p->cells[i]] + p->prices[i];
                f->piece[room] = i;
            }
        }
    }
}

/* False: no pattern would save devices. */
static bool pattern_find(const struct simplex_problem *p, struct gpu_pattern *out)
{
    *out = (struct gpu_pattern){};
    for (size_t i = 0; i < p->count; i++) {
        if (p->prices[i] < -TINY) {
            out->pieces[i] = -1;
            return true;
        }
    }
    struct fillings f;
    fillings_init(&f, p);
    out->devices = 1;
    for (uint32_t room = CELLS; room > 0;) {
        const size_t i = f.piece[room];
        if (i < SIZES_MAX) {
            out->pieces[i]++;
        }
        room -= i < SIZES_MAX ? p->cells[i] : 1;
    }
    return f.worth[CELLS] > 1 + 100 * TINY;
}

/* The pattern takes the row that it uses up first. False: there is none. */
static bool pivot(struct simplex_problem *p, const struct gpu_pattern *pattern)
{
    double uses[SIZES_MAX] = {};
    size_t leaves = SIZES_MAX;
    for (size_t r = 0; r < p->count; r++) {
        for (size_t i = 0; i < p->count; i++) {
            uses[r] += p->rows[r].inverse[i] * pattern->pieces[i];
        }
        if (uses[r] > TINY && (leaves == SIZES_MAX || p->rows[r].amount * uses[leaves] <
                                                          p->rows[leaves].amount * uses[r])) {
            leaves = r;
        }
    }
    if (leaves == SIZES_MAX) {
        return false;
    }
    struct simplex_row *taken = &p->rows[leaves];
    taken->devices = pattern->devices;
    taken->amount /= uses[leaves];
    for (size_t i = 0; i < p->count; i++) {
        taken->inverse[i] /= uses[leaves];
    }
    for (size_t r = 0; r < p->count; r++) {
        if (r == leaves) {
            continue;
        }
        p->rows[r].amount -= uses[r] * taken->amount;
        for (size_t i = 0; i < p->count; i++) {
            p->rows[r].inverse[i] -= uses[r] * taken->inverse[i];
        }
    }
    return true;
}

void gpu_prices_init(struct gpu_prices *prices, const struct gpu_mix *mix)
{
    struct simplex_problem *p = mem_must(mem_alloc(sizeof *p));
    struct gpu_pattern pattern;
    struct fillings f;
    problem_init(p, mix);
    prices_derive(p);
    for (int i = 0; i < PIVOTS_MAX && pattern_find(p, &pattern) && pivot(p, &pattern); i++) {
        prices_derive(p);
    }
    fillings_init(&f, p);
    *prices = (struct gpu_prices){};
    for (size_t i = 0; i < p->count; i++) {
        prices->of_share[p->cells[i]] = (float)p->prices[i];
    }
    for (size_t cells = 0; cells < CELLS; cells++) {
        prices->of_rest[cells] = (float)f.worth[cells];
    }
    prices->of_rest[CELLS] = 1;
    mem_free(p);
}
