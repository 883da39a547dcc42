#include "cli/remote/node_proof.h"

#include "proto/node_checks.h"

static struct node_proof proof_of(const struct records *gpus)
{
    struct node_proof p = {.known = gpus->rows_count > 0};
    for (size_t i = 0; i < gpus->rows_count; i++) {
        const bool ok = record_is(&gpus->rows[i], "health", "ok");
        p.healthy += ok && record_is(&gpus->rows[i], "parent", "");
        p.usable += ok && !record_is(&gpus->rows[i], "mig", "true");
        p.unhealthy += !ok;
    }
    return p;
}

enum step_result node_proof_begin(struct node_proof *before, struct cluster_view *v,
                                  struct rolling_item *item, const char *node)
{
    struct records gpus = {.rows_count = 0};
    const struct status s = cluster_view_ask(v, "gpus", node, &gpus, &item->why);
    *before = proof_of(&gpus);
    /* The node may not have joined. */
    return s.code == STATUS_NOT_FOUND ? STEP_DONE : step_of_request(s);
}

static enum step_result gpus_await(const struct node_proof *before, const struct records *gpus,
                                   struct rolling_item *item, const char *node)
{
    const struct node_proof now = proof_of(gpus);
    const struct record *failed = records_find(gpus, "health", "failed");
    if (records_find(gpus, "dirty", NODE_CHECKS_CUDA_PENDING) != nullptr) {
        return step_because(item, STEP_WAIT, "its GPUs are being checked");
    }
    if (now.healthy >= before->healthy && now.unhealthy <= before->unhealthy &&
        (now.usable > 0 || before->usable == 0)) {
        return STEP_DONE;
    }
    return step_because(item, STEP_WAIT, "fewer GPUs work than before%s%s; see skep node show %s",
                        failed != nullptr ? ": " : "",
                        failed != nullptr ? record_value(failed, "why") : "", node);
}

enum step_result node_proof_await(const struct node_proof *before, struct cluster_view *v,
                                  struct rolling_item *item, const char *node)
{
    const struct record *row = nullptr;
    const enum step_result result = cluster_view_node(v, item, node, &row);
    if (result != STEP_DONE) {
        return result;
    }
    if (!record_is(row, "cells_why", "")) {
        return step_because(item, STEP_WAIT, "%s", record_value(row, "cells_why"));
    }
    if (!before->known) {
        return STEP_DONE;
    }
    struct records gpus;
    const struct status s = cluster_view_ask(v, "gpus", node, &gpus, &item->why);
    return status_is_ok(s) ? gpus_await(before, &gpus, item, node) : step_of_request(s);
}
