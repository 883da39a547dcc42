/* The names by which programs ask for GPUs, and the setting that maps them to a cluster's models:
 *
 *     resources.gpu.model    H100,A100-80GB
 *     gpu.names              A10G=L4,T4=any,any=none,*=H100
 *
 * Thread: any; no shared state. */
#ifndef COMMON_FUNCTION_GPU_NAMES_H
#define COMMON_FUNCTION_GPU_NAMES_H

#include "common/function/manifest_limits.h"
#include "common/status.h"

#define GPU_NAMES_SETTING "gpu.names"
#define GPU_ANY "any"
#define GPU_NONE "none"

struct gpu_name {
    char text[MANIFEST_GPU_MODEL_BYTES_MAX + 1];
};

/* Reads the next of the alternatives, and moves *at behind it. Drops the blanks around it, and the
 * "!" or "+" with which some providers' names end. False: none is left. */
bool gpu_name_next(const char **at, struct gpu_name *out);

/* Checks a value of the setting. INVALID. */
struct status gpu_names_check(const char *setting, struct errmsg *msg);

struct gpu_names {
    const char *setting;
    bool (*cluster_has)(const void *data, const char *name);
    const void *data;
};

/* Maps a function's model, where empty means GPU_ANY. An entry for a name always applies, and the
 * entry "*" only if no alternative has an entry or is in the cluster. *out gets alternatives, or
 * GPU_ANY or GPU_NONE alone; it is empty if the setting changes nothing. LIMIT. */
struct status gpu_names_map(const struct gpu_names *names, const char *model, struct gpu_name *out,
                            struct errmsg *msg);

#endif
