/* The system calls that the sentry does on behalf of its cell: private to the sentry.
 *
 * A handler answers 0 or a positive value, a negative errno, or what answer_fd and answer_later
 * give.
 *
 * Thread: the sentry's only one. */
#ifndef AGENT_CELL_SENTRY_CALLS_H
#define AGENT_CELL_SENTRY_CALLS_H

#include "agent/cell/common/refusal_line.h"
#include "agent/cell/sentry/guest.h"
#include "agent/cell/sentry/made.h"

#include <linux/seccomp.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>

enum { SENTRY_WAITS_MAX = 64, SENTRY_HELPERS_MAX = 16, SENTRY_INTERRUPTED_MAX = 64 };
enum { SENTRY_REFUSALS_PER_CALL_MAX = 16 }; /* so that one call leaves lines for the others */

/* The kernel's own ERESTARTSYS, which programs never see: a signal has ended the wait. The call
 * begins again or answers EINTR, as the signal's handler was installed (SA_RESTART). Only while the
 * thread has that signal. */
enum { ANSWER_INTERRUPTED = 512 };

struct call {
    uint64_t id;
    struct guest guest;
    int number;
    const uint64_t *a;
    uint64_t at; /* behind the instruction that asked */
};

struct answer {
    int64_t value;   /* 0 and more: the result; less: a negative errno */
    int fd;          /* >= 0: is put into the process, its number there is the result */
    bool fd_cloexec; /* with fd: the process gets it close-on-exec */
    bool fd_empties; /* with fd: the file is emptied once the process has its descriptor */
    bool later;      /* another process or a later event answers */
    /* the kernel does the call; only when all arguments that count are in registers */
    bool go_on;
};

/* A connection that is being made. */
struct wait {
    uint64_t id;
    struct guest guest;
    uint64_t at; /* of struct call */
    int fd;
    int64_t until_ms; /* of sentry_clock_ms; INT64_MAX: for ever */
    int late;         /* the answer when that is over */
    struct sockaddr_storage address;
    socklen_t size;
};

/* A child process that does a blocking call. */
struct helper {
    uint64_t id;
    struct guest guest;
    uint64_t at; /* of struct call */
    int pidfd;
    bool sends; /* half of it may have gone: no signal has it begin anew */
};

/* restart.c: a call that may answer EINTR, by its thread and its place in the program. */
struct interrupted {
    pid_t tid;
    uint64_t at;
};

/* A refusal that is in the log. */
struct refusal {
    int number;
    uint32_t hash; /* of its subject */
};

struct sentry {
    int listener;
    int proc_fd;
    int log_fd;
    char kind;            /* SENTRY_PLAIN or SENTRY_RESTORED */
    bool secrets_watched; /* as in cell_spec */
    bool interruptible;   /* interruptible.c */
    dev_t proc_device;    /* the cell's own /proc */
    dev_t memory_device;  /* of memory files (memfd_create(2)); restored cells only */
    struct made made;
    struct wait waits[SENTRY_WAITS_MAX];
    size_t waits_count;
    struct helper helpers[SENTRY_HELPERS_MAX];
    size_t helpers_count;
    int64_t look_at_ms; /* for signals that threads of both would take */
    struct interrupted interrupted[SENTRY_INTERRUPTED_MAX]; /* the latest last */
    size_t interrupted_count;
    struct refusal refusals[CELL_REFUSALS_MAX];
    size_t refusals_count;
};

typedef __typeof__(struct answer(struct sentry *, const struct call *)) handler;

static inline struct answer answer(int64_t value)
{
    return (struct answer){.value = value, .fd = -1};
}

/* fd is a descriptor of the sentry, owned by the answer, or a negative errno. */
static inline struct answer answer_fd(int fd, bool cloexec)
{
    return fd < 0 ? answer(fd) : (struct answer){.fd = fd, .fd_cloexec = cloexec};
}

static inline struct answer answer_later(void)
{
    return (struct answer){.fd = -1, .later = true};
}

static inline struct answer answer_go_on(void)
{
    return (struct answer){.fd = -1, .go_on = true};
}

/* The handler of a system call; NULL: none. */
handler *call_handler(int number);

/* files.c */
handler call_open, call_truncate, call_statfs;
/* stat_calls.c */
handler call_stat, call_lstat, call_newfstatat, call_statx, call_access, call_faccessat,
    call_faccessat2, call_readlink, call_readlinkat, call_inotify_add_watch;
/* tree.c */
handler call_mkdir, call_mkdirat, call_rmdir, call_unlink, call_unlinkat, call_rename,
    call_renameat, call_link, call_linkat, call_symlink, call_symlinkat, call_chmod, call_fchmodat,
    call_chown, call_lchown, call_fchownat, call_mknod, call_mknodat, call_utime, call_utimes,
    call_utimensat, call_futimesat;
/* sockets.c */
handler call_connect, call_bind, call_sendto, call_setsockopt;
/* restart.c */
handler call_rt_sigreturn;
/* made.c */
handler call_sysinfo, call_sched_getaffinity;
/* zeros.c: come here in restored cells only */
handler call_madvise, call_mremap;
/* cpu_time.c: the same */
handler call_clock_gettime, call_getrusage, call_times;

/* ---- refusals.c ---- */
/* Refuses a call that has no handler, with the error of its row. */
handler call_refuse;
/* Answers with the errno, and logs that once for each system call and subject, such as a path. */
struct answer refuse(struct sentry *s, int number, int error, const char *subject);
/* The same for /dev/ptmx in a cell without terminals. */
struct answer refuse_terminal(struct sentry *s, int number);

/* ---- sentry.c ---- */
/* Sends the answer and lets go of its descriptor. */
void sentry_answer(struct sentry *s, uint64_t id, struct answer a);
/* Does the call in a child process: the child calls `run` and sends its answer. */
struct answer sentry_help(struct sentry *s, const struct call *c, handler *run);
/* Goes on with connecting w->fd, whose ownership it takes, until the connection is made. */
struct answer sentry_wait(struct sentry *s, const struct wait *w);
int64_t sentry_clock_ms(void);
/* One step of a wait. True when it is over: *result is 0 or a negative errno. sockets.c */
bool wait_step(const struct wait *w, int *result);

/* ---- interruptible.c ---- */
/* Whether the kernel does this call whatever its paths are. */
bool interruptible_passes(const struct call *c);
/* Whether an open with these flags changes something, so that the kernel must do it. */
bool interruptible_open_changes(uint64_t flags);
/* Whether the guest's socket waits for its connection. */
bool interruptible_is_connecting(const struct guest *g, int socket);

/* ---- restart.c ---- */
/* An EINTR of the call that the thread makes there is what the kernel or a signal wants: it is not
 * made again. */
void restart_leave(struct sentry *s, pid_t tid, uint64_t at);
/* The thread makes another call there. */
void restart_forget(struct sentry *s, pid_t tid, uint64_t at);
/* The number of the system call whose instruction ends the code, or -1 where that cannot be told.
 * Pure. */
long restart_number(const uint8_t *code, size_t size);

#endif
