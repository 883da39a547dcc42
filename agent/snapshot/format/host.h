/* Facts about a machine that are frozen into a process: its kernel, which shares pages with every
 * process, and the processor's features, by which libraries choose their code. A snapshot made
 * under other facts is of no use.
 *
 * Thread: any. */
#ifndef AGENT_SNAPSHOT_FORMAT_HOST_H
#define AGENT_SNAPSHOT_FORMAT_HOST_H

#include "common/status.h"

#include <stddef.h>

enum { SNAPSHOT_FACT_BYTES = 192 };

/* Texts to compare and to show; printable, never empty. */
struct snapshot_host {
    char kernel[SNAPSHOT_FACT_BYTES]; /* release and version: "6.1.0-18-amd64 #1 SMP ..." */
    /* "x86-64-v3, 832 bytes of registers (CPUID leaves 1, 7, 0xD)", or "arm64, ..." */
    char cpu[SNAPSHOT_FACT_BYTES];
    char vdso[SNAPSHOT_FACT_BYTES]; /* the start of the SHA-256 of the kernel's code page */
    char page[SNAPSHOT_FACT_BYTES]; /* page size in bytes */
};

/* UNSUPPORTED when the kernel gives processes no vdso, IO when one of the facts cannot be had. */
struct status snapshot_host_facts(struct snapshot_host *out, struct errmsg *msg);

/* Writes the fact `cpu`. Each architecture has its own file. */
void snapshot_host_cpu(char *text, size_t size);

#endif
