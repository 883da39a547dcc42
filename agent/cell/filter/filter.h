/* The finished seccomp programs of a cell and its sentry, made at build time from filter_table.c,
 * filter_sentry.c and filter_set_id.c.
 *
 * Thread: any; constant. */
#ifndef AGENT_CELL_FILTER_FILTER_H
#define AGENT_CELL_FILTER_FILTER_H

#include <linux/filter.h>

struct filter {
    const struct sock_filter *code;
    unsigned short size; /* instructions */
    bool restored;       /* it has the sentry do mremap and some of madvise */
};

/* Chooses a cell's filter: gpu for a cell with GPUs (cell_spec.gpu), restored for a cell whose
 * process 1 restores a snapshot (cell_spec.restore), the others as in cell_spec. */
const struct filter *filter_choose(bool gpu, bool restored, bool interfaces, bool terminal);
/* Returns the filter of a cell's sentry. */
const struct filter *filter_of_sentry(bool restored);
/* Returns the additional filter of a sandbox that can write to an operator's directory. */
const struct filter *filter_of_set_id(void);
/* Returns the name of any system call that libseccomp knew at build time, or "". */
const char *filter_call_name(int number);

#endif
