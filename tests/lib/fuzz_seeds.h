/* Seeds that a program makes from the code at each build, so that they are never older than what
 * they show: a new message has one from its first day on, with all its fields. A fuzz target with
 * SEEDS (ProjectOptions.cmake) reads them beside its corpus, which holds what fuzzing found.
 *
 * The program defines seeds_make; tests/lib/fuzz_seeds.c has its main. It is compiled with
 * FUZZ_SEEDS, so the target's own file can hold the seeds. */
#ifndef TESTS_LIB_FUZZ_SEEDS_H
#define TESTS_LIB_FUZZ_SEEDS_H

#include "common/buffer.h"

/* Called once: puts all seeds of the target. */
void seeds_make(void);
/* Writes a seed; name is its file's. */
void seed_put(const char *name, struct bytes seed);

#endif
