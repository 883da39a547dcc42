/* The disk faults of an exercise. They apply to the whole process and never touch the disk: the
 * injector sets them, and the code that checks free space or appends to the Raft log reads them.
 *
 * Thread: any. */
#ifndef COMMON_DISK_FAULT_H
#define COMMON_DISK_FAULT_H

#include <stdint.h>

/* disk.full: reports at most so many bytes as free; 0 ends the fault. */
void disk_fault_set_free(uint64_t free_bytes_max);
/* The free space to act on, given the real one. */
uint64_t disk_fault_free(uint64_t free_bytes);
/* Counts a reaction to low free space, such as a refused write, if disk.full is active. */
void disk_fault_count_full(void);
uint64_t disk_fault_full_total(void);

/* disk.slow: delays each append; 0 ends the fault. */
void disk_fault_set_delay(uint32_t delay_ms);
uint32_t disk_fault_delay_ms(void);
void disk_fault_count_delayed(void);
uint64_t disk_fault_delayed_total(void);

#endif
