/* The ioctl requests that programs make of NVIDIA's device nodes, for the filter of cells that have
 * such devices (cell_spec.gpu). The numbers are the kernel driver's:
 * NVIDIA/open-gpu-kernel-modules, kernel-open/common/inc/nv-ioctl-numbers.h and nv-ioctl-numa.h,
 * src/nvidia/arch/nvalloc/unix/include/nv_escape.h, kernel-open/nvidia-uvm/uvm_ioctl.h and
 * uvm_linux_ioctl.h. The lists have all requests of driver 620 that concern the caller's own work
 * and memory. Left out are those that administer the device, reach its I2C bus or the driver's
 * registry, clear other processes' counters, or wrap another request (NV_ESC_IOCTL_XFER_CMD).
 *
 * /dev/nvidiactl and /dev/nvidiaN: requests _IOC(read and write, 'F', number, size of the
 * arguments), any size. The driver itself looks at the number only, whatever the type byte says, so
 * a filter must compare type and number, and refuse other types; sizes belong to the versions.
 *
 * /dev/nvidia-uvm: the request is the bare number, without direction, type and size. A filter sees
 * no descriptor, so these pass on all of them: ordinary files and sockets know none of these
 * numbers.
 *
 * Thread: any; constants only. */
#ifndef AGENT_CELL_FILTER_GPU_IOCTLS_H
#define AGENT_CELL_FILTER_GPU_IOCTLS_H

#define GPU_IOCTL_TYPE 0x46 /* 'F' */

/* X(name, number) */
#define GPU_IOCTLS(X)                                                                              \
    X(RM_ALLOC_MEMORY, 0x27)                                                                       \
    X(RM_ALLOC_OBJECT, 0x28)                                                                       \
    X(RM_FREE, 0x29)                                                                               \
    X(RM_CONTROL, 0x2A)                                                                            \
    X(RM_ALLOC, 0x2B)                                                                              \
    X(RM_DUP_OBJECT, 0x34)                                                                         \
    X(RM_SHARE, 0x35)                                                                              \
    X(RM_IDLE_CHANNELS, 0x41)                                                                      \
    X(RM_VID_HEAP_CONTROL, 0x4A)                                                                   \
    X(RM_MAP_MEMORY, 0x4E)                                                                         \
    X(RM_UNMAP_MEMORY, 0x4F)                                                                       \
    X(RM_GET_EVENT_DATA, 0x52)                                                                     \
    X(RM_ALLOC_CONTEXT_DMA2, 0x54)                                                                 \
    X(RM_MAP_MEMORY_DMA, 0x57)                                                                     \
    X(RM_UNMAP_MEMORY_DMA, 0x58)                                                                   \
    X(RM_BIND_CONTEXT_DMA, 0x59)                                                                   \
    X(RM_UPDATE_DEVICE_MAPPING_INFO, 0x5E)                                                         \
    X(CARD_INFO, 200)                                                                              \
    X(REGISTER_FD, 201)                                                                            \
    X(ALLOC_OS_EVENT, 206)                                                                         \
    X(FREE_OS_EVENT, 207)                                                                          \
    X(STATUS_CODE, 209)                                                                            \
    X(CHECK_VERSION_STR, 210)                                                                      \
    X(ATTACH_GPUS_TO_FD, 212)                                                                      \
    X(SYS_PARAMS, 214)                                                                             \
    X(NUMA_INFO, 215)                                                                              \
    X(EXPORT_TO_DMABUF_FD, 217)                                                                    \
    X(WAIT_OPEN_COMPLETE, 218)

/* X(name, request) */
#define GPU_UVM_IOCTLS(X)                                                                          \
    X(UVM_INITIALIZE, 0x30000001)                                                                  \
    X(UVM_DEINITIALIZE, 0x30000002)                                                                \
    X(UVM_CREATE_RANGE_GROUP, 23)                                                                  \
    X(UVM_DESTROY_RANGE_GROUP, 24)                                                                 \
    X(UVM_REGISTER_GPU_VASPACE, 25)                                                                \
    X(UVM_UNREGISTER_GPU_VASPACE, 26)                                                              \
    X(UVM_REGISTER_CHANNEL, 27)                                                                    \
    X(UVM_UNREGISTER_CHANNEL, 28)                                                                  \
    X(UVM_ENABLE_PEER_ACCESS, 29)                                                                  \
    X(UVM_DISABLE_PEER_ACCESS, 30)                                                                 \
    X(UVM_SET_RANGE_GROUP, 31)                                                                     \
    X(UVM_MAP_EXTERNAL_ALLOCATION, 33)                                                             \
    X(UVM_FREE, 34)                                                                                \
    X(UVM_REGISTER_GPU, 37)                                                                        \
    X(UVM_UNREGISTER_GPU, 38)                                                                      \
    X(UVM_PAGEABLE_MEM_ACCESS, 39)                                                                 \
    X(UVM_SET_PREFERRED_LOCATION, 42)                                                              \
    X(UVM_UNSET_PREFERRED_LOCATION, 43)                                                            \
    X(UVM_ENABLE_READ_DUPLICATION, 44)                                                             \
    X(UVM_DISABLE_READ_DUPLICATION, 45)                                                            \
    X(UVM_SET_ACCESSED_BY, 46)                                                                     \
    X(UVM_UNSET_ACCESSED_BY, 47)                                                                   \
    X(UVM_MIGRATE, 51)                                                                             \
    X(UVM_MIGRATE_RANGE_GROUP, 53)                                                                 \
    X(UVM_TOOLS_INIT_EVENT_TRACKER, 56)                                                            \
    X(UVM_TOOLS_SET_NOTIFICATION_THRESHOLD, 57)                                                    \
    X(UVM_TOOLS_EVENT_QUEUE_ENABLE_EVENTS, 58)                                                     \
    X(UVM_TOOLS_EVENT_QUEUE_DISABLE_EVENTS, 59)                                                    \
    X(UVM_TOOLS_ENABLE_COUNTERS, 60)                                                               \
    X(UVM_TOOLS_DISABLE_COUNTERS, 61)                                                              \
    X(UVM_TOOLS_READ_PROCESS_MEMORY, 62)                                                           \
    X(UVM_TOOLS_WRITE_PROCESS_MEMORY, 63)                                                          \
    X(UVM_TOOLS_GET_PROCESSOR_UUID_TABLE, 64)                                                      \
    X(UVM_MAP_DYNAMIC_PARALLELISM_REGION, 65)                                                      \
    X(UVM_UNMAP_EXTERNAL, 66)                                                                      \
    X(UVM_TOOLS_FLUSH_EVENTS, 67)                                                                  \
    X(UVM_ALLOC_SEMAPHORE_POOL, 68)                                                                \
    X(UVM_CLEAN_UP_ZOMBIE_RESOURCES, 69)                                                           \
    X(UVM_PAGEABLE_MEM_ACCESS_ON_GPU, 70)                                                          \
    X(UVM_POPULATE_PAGEABLE, 71)                                                                   \
    X(UVM_VALIDATE_VA_RANGE, 72)                                                                   \
    X(UVM_CREATE_EXTERNAL_RANGE, 73)                                                               \
    X(UVM_MAP_EXTERNAL_SPARSE, 74)                                                                 \
    X(UVM_MM_INITIALIZE, 75)                                                                       \
    X(UVM_TOOLS_INIT_EVENT_TRACKER_V2, 76)                                                         \
    X(UVM_TOOLS_GET_PROCESSOR_UUID_TABLE_V2, 77)                                                   \
    X(UVM_ALLOC_DEVICE_P2P, 78)                                                                    \
    X(UVM_DISCARD, 80)                                                                             \
    X(UVM_QUERY_RESIDENCY, 81)                                                                     \
    X(UVM_IS_DMA_BUF_IMPORT_SUPPORTED, 82)                                                         \
    X(UVM_IMPORT_DMA_BUF, 83)                                                                      \
    X(UVM_MAP_DMA_BUF, 84)                                                                         \
    X(UVM_UNMAP_DMA_BUF, 85)

#endif
