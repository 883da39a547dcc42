/* The part of NVIDIA's management library (libnvidia-ml.so.1, NVML) that is used here, loaded at
 * run time: no machine needs it to build or to run this program. Types and numbers as the NVML API
 * reference gives them (docs.nvidia.com/deploy/nvml-api); names are ours.
 *
 * Nothing that comes out of the library is believed: texts may lack their NUL, numbers may be
 * nonsense. Each call may take seconds, or never return: nvml_begin marks when the one that runs
 * now was made.
 *
 * Thread: one; only nvml_silent_us may be asked on others. */
#ifndef AGENT_GPU_NVML_H
#define AGENT_GPU_NVML_H

#include "common/status.h"

#include <limits.h>
#include <stdatomic.h>
#include <stdint.h>

#define NVML_LIBRARY "libnvidia-ml.so.1"

/* The values of nvmlReturn_t that this program tells apart. */
enum nvml_code {
    NVML_SUCCESS = 0,
    NVML_UNINITIALIZED = 1,
    NVML_NOT_SUPPORTED = 3,
    NVML_NO_PERMISSION = 4,
    NVML_NOT_FOUND = 6,
    NVML_INSUFFICIENT_SIZE = 7,
    NVML_DRIVER_NOT_LOADED = 9,
    NVML_TIMEOUT = 10,
    NVML_LIBRARY_NOT_FOUND = 12,
    NVML_FUNCTION_NOT_FOUND = 13, /* also: this library lacks the symbol */
    NVML_GPU_IS_LOST = 15,
    NVML_RESET_REQUIRED = 16,
    NVML_LIB_RM_VERSION_MISMATCH = 18,
};

struct nvml_device; /* a handle of the library's */
struct nvml_set;

struct nvml_pci {
    char bus_id_legacy[16];
    unsigned domain, bus, device, device_id, subsystem_id;
    char bus_id[32];
};
struct nvml_memory {
    unsigned long long total, free, used;
};
struct nvml_memory_v2 {
    unsigned version; /* NVML_MEMORY_V2 */
    unsigned long long total, reserved, free, used;
};
#define NVML_MEMORY_V2 ((unsigned)sizeof(struct nvml_memory_v2) | 2U << 24)
struct nvml_utilization {
    unsigned gpu, memory; /* percent */
};
struct nvml_process {
    unsigned pid;
    unsigned long long memory_bytes;
    unsigned gpu_instance, compute_instance;
};
struct nvml_attributes {
    unsigned multiprocessors, copy_engines, decoders, encoders, jpegs, ofas;
    unsigned gpu_slices, compute_slices;
    unsigned long long memory_mib;
};
struct nvml_field {
    unsigned id, scope;
    long long time_us, latency_us;
    unsigned type;
    int code; /* of this field alone */
    union {
        unsigned number;
        unsigned long long widest;
    } value;
};
struct nvml_event {
    struct nvml_device *device;
    unsigned long long type, data;
    unsigned gpu_instance, compute_instance;
};
#define NVML_NO_INSTANCE 0xFFFFFFFFU /* the event is about the whole GPU */

enum {
    NVML_DRIVER_TEXT_BYTES = 80, /* the buffer sizes that the library is told */
    NVML_TEXT_BYTES = 96,
    NVML_TEMPERATURE_GPU = 0,
    NVML_ECC_UNCORRECTED = 1,
    NVML_ECC_VOLATILE = 0, /* since the driver was loaded */
    NVML_RETIRED_SINGLE_BIT = 0,
    NVML_RETIRED_DOUBLE_BIT = 1,
    NVML_EVENT_XID = 8,
    NVML_FIELD_RECOVERY = 230, /* an enum nvml_recovery; drivers of 2025 and later */
};

/* What the driver wants done about a device. */
enum nvml_recovery {
    NVML_RECOVERY_NONE = 0,
    NVML_RECOVERY_RESET = 1,
    NVML_RECOVERY_REBOOT = 2,
    NVML_RECOVERY_DRAIN_PEERS = 3,
    NVML_RECOVERY_DRAIN_AND_RESET = 4,
};

/* F(member, symbol, older symbol or NULL, arguments): all functions that are called. */
#define NVML_FUNCTIONS(F)                                                                          \
    F(init, "nvmlInit_v2", nullptr, (void))                                                        \
    F(shutdown, "nvmlShutdown", nullptr, (void))                                                   \
    F(driver_version, "nvmlSystemGetDriverVersion", nullptr, (char *, unsigned))                   \
    F(cuda_version, "nvmlSystemGetCudaDriverVersion_v2", "nvmlSystemGetCudaDriverVersion",         \
      (int *))                                                                                     \
    F(count, "nvmlDeviceGetCount_v2", nullptr, (unsigned *))                                       \
    F(by_index, "nvmlDeviceGetHandleByIndex_v2", nullptr, (unsigned, struct nvml_device **))       \
    F(uuid, "nvmlDeviceGetUUID", nullptr, (struct nvml_device *, char *, unsigned))                \
    F(name, "nvmlDeviceGetName", nullptr, (struct nvml_device *, char *, unsigned))                \
    F(pci, "nvmlDeviceGetPciInfo_v3", nullptr, (struct nvml_device *, struct nvml_pci *))          \
    F(memory_v2, "nvmlDeviceGetMemoryInfo_v2", nullptr,                                            \
      (struct nvml_device *, struct nvml_memory_v2 *))                                             \
    F(memory, "nvmlDeviceGetMemoryInfo", nullptr, (struct nvml_device *, struct nvml_memory *))    \
    F(utilization, "nvmlDeviceGetUtilizationRates", nullptr,                                       \
      (struct nvml_device *, struct nvml_utilization *))                                           \
    F(temperature, "nvmlDeviceGetTemperature", nullptr, (struct nvml_device *, int, unsigned *))   \
    F(power, "nvmlDeviceGetPowerUsage", nullptr, (struct nvml_device *, unsigned *))               \
    F(ecc_errors, "nvmlDeviceGetTotalEccErrors", nullptr,                                          \
      (struct nvml_device *, int, int, unsigned long long *))                                      \
    F(retired_pages, "nvmlDeviceGetRetiredPages", nullptr,                                         \
      (struct nvml_device *, int, unsigned *, unsigned long long *))                               \
    F(retired_pending, "nvmlDeviceGetRetiredPagesPendingStatus", nullptr,                          \
      (struct nvml_device *, int *))                                                               \
    F(remapped_rows, "nvmlDeviceGetRemappedRows", nullptr,                                         \
      (struct nvml_device *, unsigned *, unsigned *, unsigned *, unsigned *))                      \
    F(processes, "nvmlDeviceGetComputeRunningProcesses_v3",                                        \
      "nvmlDeviceGetComputeRunningProcesses_v2",                                                   \
      (struct nvml_device *, unsigned *, struct nvml_process *))                                   \
    F(graphics, "nvmlDeviceGetGraphicsRunningProcesses_v3",                                        \
      "nvmlDeviceGetGraphicsRunningProcesses_v2",                                                  \
      (struct nvml_device *, unsigned *, struct nvml_process *))                                   \
    F(minor, "nvmlDeviceGetMinorNumber", nullptr, (struct nvml_device *, unsigned *))              \
    F(mig_mode, "nvmlDeviceGetMigMode", nullptr, (struct nvml_device *, unsigned *, unsigned *))   \
    F(mig_count_max, "nvmlDeviceGetMaxMigDeviceCount", nullptr,                                    \
      (struct nvml_device *, unsigned *))                                                          \
    F(mig_by_index, "nvmlDeviceGetMigDeviceHandleByIndex", nullptr,                                \
      (struct nvml_device *, unsigned, struct nvml_device **))                                     \
    F(gpu_instance, "nvmlDeviceGetGpuInstanceId", nullptr, (struct nvml_device *, unsigned *))     \
    F(attributes, "nvmlDeviceGetAttributes_v2", nullptr,                                           \
      (struct nvml_device *, struct nvml_attributes *))                                            \
    F(fields, "nvmlDeviceGetFieldValues", nullptr,                                                 \
      (struct nvml_device *, int, struct nvml_field *))                                            \
    F(set_create, "nvmlEventSetCreate", nullptr, (struct nvml_set **))                             \
    F(set_register, "nvmlDeviceRegisterEvents", nullptr,                                           \
      (struct nvml_device *, unsigned long long, struct nvml_set *))                               \
    F(set_wait, "nvmlEventSetWait_v2", "nvmlEventSetWait",                                         \
      (struct nvml_set *, struct nvml_event *, unsigned))                                          \
    F(set_free, "nvmlEventSetFree", nullptr, (struct nvml_set *))

struct nvml {
    void *library;
    _Atomic uint64_t call_us; /* when the running call was made; 0: no call runs */
#define NVML_MEMBER(member, symbol, before, arguments) int(*member) arguments;
    NVML_FUNCTIONS(NVML_MEMBER)
#undef NVML_MEMBER
};

/* Loads the library; path NULL: NVML_LIBRARY, as the loader finds it. The library is not
 * initialised yet. NOT_FOUND without a library, UNSUPPORTED when the library lacks a function that
 * everything needs. After an error *n is closed. */
struct status nvml_open(struct nvml *n, const char *path, struct errmsg *msg);
/* Unloads the library. A closed *n is fine. */
void nvml_close(struct nvml *n);
/* Writes the directory of the loaded library's file, without symbolic links, or "". */
void nvml_directory(const struct nvml *n, char out[static PATH_MAX]);

void nvml_begin(struct nvml *n);
int nvml_end(struct nvml *n, int code);
/* NVML(n, power, device, &mw): the code; FUNCTION_NOT_FOUND when the library has no such
 * function. */
#define NVML(n, member, ...)                                                                       \
    ((n)->member == nullptr ? (int)NVML_FUNCTION_NOT_FOUND                                         \
                            : (nvml_begin(n), nvml_end((n), (n)->member(__VA_ARGS__))))

/* Returns for how long the running call has been running at that time; 0: no call runs. Any
 * thread. */
uint64_t nvml_silent_us(struct nvml *n, uint64_t now_us);

/* "the driver is not loaded"; for others "error 7". */
const char *nvml_code_text(int code, char out[static 32]);

/* Cleans a text that the library wrote into a buffer of size bytes, of which it was told fewer:
 * ends it with a NUL, removes blanks around it, and replaces everything but printable ASCII by
 * '?'. */
void nvml_text_clean(char *text, size_t size);

#endif
