/* The contract of skep-check, the program with which an agent or `skep host check` tests a cell and
 * its GPUs. It is installed with the runners, and needs only libc.
 *
 *     skep-check                        in a cell: a function whose input is a list of steps
 *     skep-check LIBRARY UID STEPS      on the host, as that user; exits with 1 if a step fails
 *
 * STEPS are separated by commas, and $SKEP_GPUS names the devices. The outcome is one line: what
 * has passed, or "CAUSE" with an optional "; fix: WHAT TO DO". On the host it is the last line of
 * the output. Each call of the driver is announced first, so the log shows where a driver hangs. */
#ifndef AGENT_CHECK_PROGRAM_CHECK_PROGRAM_H
#define AGENT_CHECK_PROGRAM_CHECK_PROGRAM_H

#define CHECK_PROGRAM "skep-check"
#define CHECK_CALLING "skep-check: calling "
#define CHECK_FIX "; fix: "

/* Only answers. */
#define CHECK_STEPS_NONE ""
/* The agent's own check. On a broken GPU, cuInit often still succeeds. */
#define CHECK_STEPS_KERNEL "init,uuid,kernel"
/* For one device, and for several. */
#define CHECK_STEPS_COMPUTE "init,uuid,kernel,pinned,managed"
#define CHECK_STEPS_PEERS "init,uuid,peer,ipc"
/* Compares the memory, also a GPU's, with what the program wrote before its snapshot. */
#define CHECK_STEPS_RESTORED "restored"
/* With this variable, a snapshot with a GPU also holds a child with CUDA and one with only NVML. */
#define CHECK_CHILDREN_VARIABLE "CHECK_CHILDREN"

#endif
