/* Tells whether a build in the cluster needs a larger disk, and which (proto/builders.h).
 *
 * A tool that runs out of space may remove its files before it exits, or skip files and succeed.
 * So the evidence is collected while it runs: samples of the free space, and the tool's messages.
 *
 * Thread: one. builder_disk_watch starts another, which samples until the process ends. */
#ifndef CLI_COMMON_BUILDER_DISK_H
#define CLI_COMMON_BUILDER_DISK_H

#include "common/buffer.h"

#include <stdint.h>

/* The step of this process's builder. */
unsigned builder_disk_step(void);
/* The size of that step's disk; 0 if all steps have one size. */
uint64_t builder_disk_bytes(unsigned step);

void builder_disk_watch(const char *folder);
/* Takes the next piece of the tools' standard error. */
void builder_disk_read(struct bytes text);
/* Notes that the installer's disk was too small. */
void builder_disk_note_full(void);
/* Adds to the space that the next run is known to need. */
void builder_disk_expect(uint64_t bytes);

/* Whether the disk was too small, and a larger one exists. Less evidence counts after a failure. */
bool builder_disk_is_short(bool failed);
/* The first step from `least` on that has the expected space, or else the largest disk. */
unsigned builder_disk_choose(unsigned least);

#endif
