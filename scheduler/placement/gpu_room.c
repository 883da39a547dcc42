/* The loops over columns have no branches and a fixed length, so that compilers make vector code of
 * them. Sums run in a fixed order: every build gives the same bits. */
#include "scheduler/placement/gpu_room.h"

#include <math.h>
#include <string.h>

enum {
    COLUMNS = GPU_MIX_COLUMNS_MAX,
    BLOCK = GPU_MIX_BLOCK,
    LATELY_MAX = 8000, /* instances or devices; then what is noted of them is halved */
};

static const float NEARLY_ONE = 0.99999F; /* what fits exactly, after rounding */
static const float PRICE_MIN = 0.01F;
/* Refusals below this share of the demand are noise. */
static const double REFUSED_NOISE = 0.01;

static float least(float a, float b)
{
    return a < b ? a : b;
}

static float most(float a, float b)
{
    return a > b ? a : b;
}

void gpu_room_adopt(struct gpu_room *r, const struct gpu_mix *mix)
{
    r->mix = mix;
    gpu_prices_init(&r->prices, mix);
    for (size_t m = 0; m < mix->columns_count; m++) {
        const struct shape *s = &mix->columns[m];
        const float price = most(r->prices.of_share[gpu_prices_cells(s->gpu_millis)], PRICE_MIN);
        r->per_cpu[m] = 1 / most((float)s->cpu_millis, 1);
        r->per_memory[m] = 1 / most((float)s->memory_bytes, 1);
        r->per_idle[m] = shape_shares(s) ? 0 : 1 / (float)s->gpus;
        r->per_worth[m] = shape_shares(s) ? 1 / price : 0;
        r->gap_millis[m] = (float)s->gpu_millis;
        r->by_gpus_min[m] = shape_shares(s) ? 0 : NEARLY_ONE;
    }
    memset(r->supply, 0, sizeof r->supply);
    memset(r->weights, 0, sizeof r->weights);
    r->worth = 0;
}

/* The node as it is once s has the devices that are taken. */
static void node_after(struct gpu_room_node *out, const struct gpu_room *r, const struct vacancy *v,
                       const struct shape *s, uint64_t taken)
{
    const struct placement_devices *d = v->devices;
    const struct device_kind *kind = nullptr;
    struct gpu_room_bank *bank = nullptr;
    out->cpu_millis = most(v->cpu_millis - (float)s->cpu_millis, 0);
    out->memory_bytes = most(v->memory_bytes - (float)s->memory_bytes, 0);
    out->worth = 0;
    out->banks_count = 0;
    for (uint32_t i = 0; i < d->count; i++) {
        const uint32_t rest = device_rest(&d->all[i]) - (taken >> i & 1 ? s->gpu_millis : 0);
        if (rest == 0) {
            continue;
        }
        if (bank == nullptr || (d->all[i].kind != kind && out->banks_count < GPU_ROOM_BANKS_MAX)) {
            kind = d->all[i].kind;
            bank = &out->banks[out->banks_count++];
            *bank = (struct gpu_room_bank){.columns = gpu_mix_columns_of(r->mix, d->all[i].kind)};
        }
        const float worth = gpu_prices_worth(&r->prices, rest);
        out->worth += worth;
        bank->share_worth += d->shared ? worth : 0;
        bank->idle += rest == DEVICE_MILLIS ? 1 : 0;
        bank->gap_millis = most(bank->gap_millis, (float)rest);
    }
}

void gpu_room_node_init(struct gpu_room_node *out, const struct gpu_room *r,
                        const struct vacancy *v)
{
    node_after(out, r, v, &(struct shape){}, 0);
}

/* The copies of the columns from first on. hopeful: 1, or 0 to count only what fits. */
static inline void block_copies(const struct gpu_room *r, const struct gpu_room_node *n,
                                size_t first, float hopeful, float *restrict out)
{
    float by_gpus[BLOCK] = {}, gap[BLOCK] = {};
    for (uint32_t b = 0; b < n->banks_count; b++) {
        const struct gpu_room_bank bank = n->banks[b];
        for (size_t i = 0; i < BLOCK; i++) {
            const size_t m = first + i;
            by_gpus[i] +=
                bank.columns[m] * (bank.idle * r->per_idle[m] + bank.share_worth * r->per_worth[m]);
            gap[i] = most(gap[i], bank.columns[m] * bank.gap_millis);
        }
    }
    for (size_t i = 0; i < BLOCK; i++) {
        const size_t m = first + i;
        const float by_host =
            least(n->cpu_millis * r->per_cpu[m], n->memory_bytes * r->per_memory[m]);
        const float copies = least(by_host, by_gpus[i]);
        const float nearly = hopeful * r->hope[m] * copies * copies;
        const int fits = (by_host >= NEARLY_ONE) & (gap[i] >= r->gap_millis[m]) &
                         (by_gpus[i] >= r->by_gpus_min[m]);
        out[i] = fits ? copies : nearly;
    }
}

void gpu_room_copies(const struct gpu_room *r, const struct gpu_room_node *n,
                     float out[static GPU_MIX_COLUMNS_MAX])
{
    for (size_t first = 0; first < r->mix->columns_count; first += BLOCK) {
        block_copies(r, n, first, 1, out + first);
    }
}

void gpu_room_count(struct gpu_room *r, const struct gpu_room_node *n, bool comes)
{
    const double sign = comes ? 1 : -1;
    r->worth += sign * (double)n->worth;
    for (size_t first = 0; n->banks_count > 0 && first < r->mix->columns_count; first += BLOCK) {
        float copies[BLOCK];
        block_copies(r, n, first, 0, copies);
        for (size_t i = 0; i < BLOCK; i++) {
            r->supply[first + i] += sign * (double)copies[i];
        }
    }
}

static uint64_t device_for_share(const struct gpu_room *r, const struct placement_devices *d,
                                 const struct shape *s, uint64_t options)
{
    uint64_t best = 0;
    float best_loss = INFINITY;
    for (; options != 0; options &= options - 1) {
        const uint32_t rest = device_rest(&d->all[__builtin_ctzll(options)]);
        const float loss = gpu_prices_worth(&r->prices, rest) -
                           gpu_prices_worth(&r->prices, rest - s->gpu_millis) + (float)rest * 1e-6F;
        if (loss < best_loss) {
            best_loss = loss;
            best = options & -options;
        }
    }
    return best;
}

struct device_move gpu_room_move(const struct gpu_room *r, const struct vacancy *v,
                                 const float *copies, const struct shape *s, uint64_t options)
{
    struct device_move move = {
        .devices = shape_shares(s) ? device_for_share(r, v->devices, s, options) : options};
    struct gpu_room_node after;
    float lost[BLOCK] = {};
    node_after(&after, r, v, s, move.devices);
    for (size_t first = 0; first < r->mix->columns_count; first += BLOCK) {
        float left[BLOCK];
        block_copies(r, &after, first, 1, left);
        for (size_t i = 0; i < BLOCK; i++) {
            lost[i] += r->weights[first + i] * (copies[first + i] - left[i]);
        }
    }
    move.cost = most(gpu_mix_block_sum(lost), 0);
    return move;
}

static void demand_halve(struct gpu_room_demand *d)
{
    d->asked /= 2;
    d->refused /= 2;
}

void gpu_room_note_arrival(struct gpu_room *r, const struct shape *s, bool placed)
{
    r->came += placed;
    if (s->gpus <= GPUS_MAX) {
        const double devices = (double)s->gpus * s->gpu_millis / DEVICE_MILLIS;
        r->demand.asked += devices;
        r->demand.refused += placed ? 0 : devices;
        r->demand_by_gpus[s->gpus].asked += devices;
        r->demand_by_gpus[s->gpus].refused += placed ? 0 : devices;
    }
    if (r->came > LATELY_MAX) {
        r->came /= 2;
        r->went /= 2;
    }
    if (r->demand.asked > LATELY_MAX) {
        demand_halve(&r->demand);
        for (size_t gpus = 0; gpus <= GPUS_MAX; gpus++) {
            demand_halve(&r->demand_by_gpus[gpus]);
        }
    }
}

void gpu_room_note_departure(struct gpu_room *r)
{
    r->went++;
}

/* At least 1. A number of devices that is seldom asked for leans on the rate of all. */
static double starvation(const struct gpu_room *r, uint32_t gpus)
{
    const struct gpu_room_demand *all = &r->demand;
    if (gpus > GPUS_MAX || all->refused == 0) {
        return 1;
    }
    const struct gpu_room_demand *own = &r->demand_by_gpus[gpus];
    const double rate =
        (own->refused + REFUSED_NOISE * all->refused) / (own->asked + REFUSED_NOISE * all->asked);
    const double ratio = (rate + REFUSED_NOISE) / (all->refused / all->asked + REFUSED_NOISE);
    return ratio > 1 ? ratio * ratio : 1;
}

void gpu_room_reweigh(struct gpu_room *r)
{
    const float turnover = r->came == 0 ? 0 : least((float)(r->went / r->came), 1);
    const float of_one = (float)starvation(r, 1);
    for (size_t m = 0; m < r->mix->columns_count; m++) {
        const uint32_t gpus = r->mix->columns[m].gpus;
        const float dearer = gpus == 1 ? of_one : (float)starvation(r, gpus);
        r->hope[m] = gpus > 1 ? turnover : 0;
        r->weights[m] = r->mix->shares[m] * dearer / most((float)r->supply[m], 1);
    }
}
