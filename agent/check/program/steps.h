/* The steps of skep-check (check_program.h). Nothing is freed, because the process exits next.
 *
 * Thread: one. */
#ifndef AGENT_CHECK_PROGRAM_STEPS_H
#define AGENT_CHECK_PROGRAM_STEPS_H

#include "agent/check/program/child.h"
#include "agent/check/program/driver.h"

enum { STEPS_DEVICES_MAX = 64, STEPS_WORDS = 4096 };

/* Begins as zeros. */
struct steps {
    struct driver driver;
    int count;
    int devices[STEPS_DEVICES_MAX];
    void *contexts[STEPS_DEVICES_MAX];
    void *kernel;
    bool exclusive; /* a device admits only one process */
    int second_fd;  /* the socket to the second process of the step ipc */
    uint64_t saved; /* device memory that was written before the snapshot; 0: none */
    bool has_children;
    struct check_child cuda_child, nvml_child;
    uint32_t words[STEPS_WORDS];
    char passed[256]; /* what has passed, for people */
};

/* Runs the listed steps until the first fails. FAILED; INVALID for an unknown step. */
struct status steps_run(struct steps *s, const char *list, struct errmsg *msg);
/* Writes the memory that the step `restored` compares. FAILED. */
struct status steps_before_snapshot(struct steps *s, struct errmsg *msg);

#endif
