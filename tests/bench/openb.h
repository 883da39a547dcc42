/* Reads the openb traces (Alibaba's cluster-trace-gpu-v2023) from a folder:
 *
 *     csv/openb_node_list_gpu_node.csv
 *     csv/openb_pod_list_NAME.csv
 *     arrivals/openb_pod_list_NAME.txt        a line a run: seed, count, rows of pods (optional)
 *     published/summary_unallocated_pct.csv   workload,policy,arrived,mean (optional)
 *
 * A pod may name several models, a function only words of one name. So each list of models becomes
 * a word, which the name of every model in that list carries. A bad file ends the process. */
#ifndef TESTS_BENCH_OPENB_H
#define TESTS_BENCH_OPENB_H

#include <stddef.h>
#include <stdint.h>

enum { OPENB_ROWS_MAX = 20000, OPENB_ARRIVALS_MAX = 100000, OPENB_LISTS_MAX = 64 };

struct openb_row {
    uint32_t cpu_millis, memory_mib, gpus;
    uint32_t gpu_millis; /* of a pod */
    const char *model;   /* a node's name of it, a pod's word, or "" */
    size_t shape;        /* the first pod that asks for the same */
};

struct openb {
    const char *folder, *name;
    struct openb_row nodes[OPENB_ROWS_MAX], pods[OPENB_ROWS_MAX];
    size_t nodes_count, pods_count;
    uint64_t gpu_millis; /* of all nodes */
    struct {
        char text[128], word[16];
    } lists[OPENB_LISTS_MAX];
    struct {
        char text[32], name[512];
    } models[OPENB_LISTS_MAX];
    size_t lists_count, models_count;
};

void openb_load(struct openb *t, const char *folder, const char *name);
/* Writes the rows of the pods of a run, in their order, and returns how many. Without the file of
 * arrivals they are drawn at random. */
size_t openb_arrivals(const struct openb *t, size_t run, uint32_t out[static OPENB_ARRIVALS_MAX]);
/* FGD's unallocated GPU in per cent, when 100 % have arrived; below 0: not known. */
double openb_published_fgd(const struct openb *t);

#endif
