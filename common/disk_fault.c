#include "common/disk_fault.h"

#include <stdatomic.h>

static _Atomic uint64_t free_max, full_total, delayed_total;
static _Atomic uint32_t delay;

void disk_fault_set_free(uint64_t free_bytes_max)
{
    atomic_store(&free_max, free_bytes_max);
}

uint64_t disk_fault_free(uint64_t free_bytes)
{
    uint64_t max = atomic_load(&free_max);
    return max != 0 && max < free_bytes ? max : free_bytes;
}

void disk_fault_count_full(void)
{
    if (atomic_load(&free_max) != 0) {
        atomic_fetch_add(&full_total, 1);
    }
}

uint64_t disk_fault_full_total(void)
{
    return atomic_load(&full_total);
}

void disk_fault_set_delay(uint32_t delay_ms)
{
    atomic_store(&delay, delay_ms);
}

uint32_t disk_fault_delay_ms(void)
{
    return atomic_load(&delay);
}

void disk_fault_count_delayed(void)
{
    atomic_fetch_add(&delayed_total, 1);
}

uint64_t disk_fault_delayed_total(void)
{
    return atomic_load(&delayed_total);
}
