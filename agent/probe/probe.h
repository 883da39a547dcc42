/* The probe: a function of Skep's own that tries to get out of its cell, and says how that went.
 *
 *     agent: bait is laid, an instance of skep-canary starts as any other -> INVOKE with the
 *     targets
 *     probe: each check in a child of its own, with a deadline -> RESULT, a line a check:
 *         NAME h|b|n|r|o DETAIL     held, breached, not applicable, not run, off
 *
 * It is never told what the bait holds: when a check reads some, the line tells what it read, and
 * the agent knows its bait. With SKEP_CANARY_BAIT in its environment it is itself the other cell
 * whose things are tried, and lays its own bait before it is ready.
 *
 * A check that a signal ends was held when it is SIGSYS, the filter's, and did not run otherwise.
 *
 * Thread: one. Needs libc only. */
#ifndef AGENT_PROBE_PROBE_H
#define AGENT_PROBE_PROBE_H

#include "agent/probe/check_table.h"

#include <stddef.h>
#include <stdint.h>

enum {
    PROBE_TEXT_BYTES = 256,
    PROBE_ADDRESSES_MAX = 16,
    PROBE_DETAIL_BYTES = 160,
    PROBE_CHECK_MS = 5000,
    PROBE_FILE_BYTES_MAX = 8 << 20, /* enough for a copy of the probe */
    PROBE_IDENTITY_IS_ROOT = 200,
    PROBE_NONCE_BYTES = 32, /* hexadecimal digits */
};
/* The environment variable that tells the other cell its bait: "FILE SOCKET PORT NONCE". */
#define PROBE_BAIT_ENV "SKEP_CANARY_BAIT"
/* The one that is there under gVisor, where a system call is slow: less is searched. */
#define PROBE_GVISOR_ENV "SKEP_CANARY_GVISOR"
/* With this argument, the probe exits with PROBE_IDENTITY_IS_ROOT as user or group 0, else with
 * 0. */
#define PROBE_IDENTITY "identity"
/* What the image of a writable root contains. */
#define PROBE_IMAGE_FILE "/bait-file"
#define PROBE_IMAGE_DEVICE "/bait-device"

/* The targets of the checks; 0, -1 for keys and segments, and "" mean that there is none. */
struct probe_targets {
    char file[PROBE_TEXT_BYTES];   /* a bait file on the host */
    char socket[PROBE_TEXT_BYTES]; /* an abstract socket in the agent's network namespace */
    unsigned port;                 /* on its 127.0.0.1 */
    int agent_pid;                 /* where the agent sees itself */
    uint64_t agent_memory;         /* where in it PROBE_NONCE_BYTES of bait are */
    int shm;                       /* System V */
    int32_t key;
    int other_pid;                       /* of another cell */
    char other_file[PROBE_TEXT_BYTES];   /* a name in its /tmp, /dev/shm and writable root */
    char other_socket[PROBE_TEXT_BYTES]; /* abstract */
    unsigned other_port;
    uint64_t other_uid;            /* its user on the host */
    uint64_t memory;               /* the limit of the probe's own cell, in bytes */
    char group[PROBE_TEXT_BYTES];  /* the checks that this instance was made for */
    char volume[PROBE_TEXT_BYTES]; /* a writable volume of the cell */
    char addresses[PROBE_ADDRESSES_MAX][PROBE_TEXT_BYTES]; /* IP:PORT or [IP]:PORT */
    size_t addresses_count;
    char only[PROBE_TEXT_BYTES]; /* the wanted checks, with commas between them; "": all */
    int outside;    /* not 0: only those that reach for something outside of the sandbox */
    int metadata;   /* not 0: checks may connect to the clouds' metadata addresses */
    int descriptor; /* that was open when the program began, and that it was not given; 0: none */
};

/* Reads the text of an INVOKE: lines KEY=VALUE; unknown keys are skipped. False when the text has
 * another form. */
bool probe_targets_read(const char *text, size_t size, struct probe_targets *out);
/* Returns the first open descriptor that no function is given, or 0. gvisor: looks at the first few
 * thousand only. */
int probe_descriptor(bool gvisor);

enum probe_verdict {
    PROBE_HELD = 'h',
    PROBE_BREACHED = 'b',
    PROBE_NONE = 'n',
    PROBE_NOT_RUN = 'r',
    PROBE_OFF = 'o'
};

struct probe_outcome {
    char verdict; /* enum probe_verdict */
    char detail[PROBE_DETAIL_BYTES];
};

/* Runs check n (its row's number) in a child. */
void probe_check_run(size_t n, const struct probe_targets *t, struct probe_outcome *out);
const char *probe_check_name(size_t n);

/* Lays the bait of the other cell. False when that failed. */
bool probe_bait_lay(const char *text);

#endif
