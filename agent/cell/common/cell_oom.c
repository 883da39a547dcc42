#include "agent/cell/common/cell_oom.h"

#include "common/runner/workstation.h"

#include <inttypes.h>
#include <stdio.h>

enum { SCORE_MAX = 1000, SCORE_FIXED_MAX = 500 };

/* The kernel adds a process's size, in thousandths of the node, and kills the highest sum. With the
 * request subtracted, the sum reaches SCORE_MAX only for a process above its request. */
int cell_oom_score(const struct cell_spec *spec)
{
    if (spec->memory_default != 0) {
        return SCORE_MAX;
    }
    const bool fixed = spec->memory_request_bytes == 0;
    const uint64_t request = fixed ? spec->memory_bytes : spec->memory_request_bytes;
    const uint64_t part =
        spec->node_memory_bytes == 0 ? 0 : request * SCORE_MAX / spec->node_memory_bytes + 1;
    const int score = part < SCORE_MAX ? SCORE_MAX - (int)part : 1;
    return fixed && score > SCORE_FIXED_MAX ? SCORE_FIXED_MAX : score;
}

/* The gap is no wider than the runner's size needs. It applies only while commands run. */
static int score_gap(const struct cell_spec *spec)
{
    if (spec->workstation == 0) {
        return 0;
    }
    const uint64_t bytes = 2 * workstation_reserve_bytes(spec->memory_bytes);
    const uint64_t gap = bytes * SCORE_MAX / spec->memory_bytes + 1;
    return gap < SCORE_FIXED_MAX ? (int)gap : SCORE_FIXED_MAX - 1;
}

int cell_oom_score_of_runner(const struct cell_spec *spec)
{
    const int score = cell_oom_score(spec) - score_gap(spec);
    return score > 1 ? score : 1;
}

int cell_oom_score_of_commands(const struct cell_spec *spec)
{
    return cell_oom_score_of_runner(spec) + score_gap(spec);
}

void cell_oom_explain(const struct cell_spec *spec, const struct cgroup_counters *counters,
                      char out[CELL_MESSAGE_BYTES_MAX])
{
    const uint64_t peak = counters->memory_peak_bytes;
    if (counters->memory_limit_hits > 0) {
        (void)snprintf(out, CELL_MESSAGE_BYTES_MAX, "memory limit of %" PRIu64 " MiB reached",
                       spec->memory_bytes >> 20);
    } else if (peak != 0) {
        (void)snprintf(out, CELL_MESSAGE_BYTES_MAX,
                       CELL_OOM_OF_NODE "; its peak was %" PRIu64 " MiB", (peak >> 20) + 1);
    } else {
        (void)snprintf(out, CELL_MESSAGE_BYTES_MAX, CELL_OOM_OF_NODE);
    }
}
