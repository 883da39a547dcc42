/* The table of system calls that a cell may make, and its translation by libseccomp.
 *
 * Only the build uses this (filter_gen.c): it writes the finished BPF programs into a C file, so
 * that starting a cell costs no translation and skep-cell carries no libseccomp.
 *
 * Thread: any; no shared state. */
#ifndef AGENT_CELL_FILTER_FILTER_TABLE_H
#define AGENT_CELL_FILTER_FILTER_TABLE_H

#include "common/status.h"

/* The features of a cell that change its filter. */
struct filter_kind {
    bool gpu;
    bool restored;
    bool interfaces;
    bool terminal;
};

/* Writes the program (struct sock_filter[], native byte order) of the cell's filter to fd. */
struct status filter_export(struct filter_kind kind, int fd, struct errmsg *msg);
/* Writes the program of the sentry's own filter (filter_sentry.c) to fd. */
struct status filter_export_sentry(bool restored, int fd, struct errmsg *msg);
/* Writes the program of filter_set_id.c to fd. */
struct status filter_export_set_id(int fd, struct errmsg *msg);

#endif
