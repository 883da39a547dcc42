/* What the parts of the frozen program have in common. */
#ifndef TESTS_COMPONENT_SNAPSHOT_GUEST_H
#define TESTS_COMPONENT_SNAPSHOT_GUEST_H

#include <unistd.h>

#define PAGE ((size_t)getpagesize())

/* A row of a table of actions. The last row has no name. */
struct action {
    const char *name;
    void (*prepare)(void);
    void (*answer)(const char *question);
};

/* Ends the program with a line when something is not good. */
void must(int good, const char *what);
/* Adds to the answer. */
__attribute__((format(printf, 1, 2))) void say(const char *format, ...);

/* Repeats the question. */
void ping_answer(const char *question);

/* processor_ARCHITECTURE.c. Each has an action "processor", which reports its special registers. */
extern const struct action processor_actions[];
/* Bits that a pointer may have beside its address. */
extern const unsigned long processor_tag;
/* Spins in a restartable sequence until it is aborted, and counts that. */
struct rseq;
void sequence_run(struct rseq *r, volatile unsigned long *aborts);

/* What family.c does: each prepares something and answers from it. */
void family_prepare(void);
void family_answer(const char *question);
void sharing_prepare(void);
void sharing_answer(const char *question);
void ends_prepare(void);
void ends_answer(const char *question);

/* anonymous.c */
void anonymous_prepare(void);
void anonymous_answer(const char *question);
void between_prepare(void);
void between_answer(const char *question);

/* connections.c */
void connections_prepare(void);
void connections_answer(const char *question);
/* These cannot be frozen. */
void backlog_prepare(void);
void congested_prepare(void);
void urgent_prepare(void);

/* driver.c */
void driver_prepare(void);
void driver_answer(const char *question);

/* listeners.c */
void listeners_prepare(void);
void listeners_answer(const char *question);
void unaccepted_prepare(void); /* cannot be frozen: a connection waits */

/* traits.c */
void traits_prepare(void);
void traits_answer(const char *question);
void told_prepare(void);
void told_answer(const char *question);

/* Processes that cannot be frozen. */
void orphan_prepare(void);  /* its session's leader is gone */
void stopped_prepare(void); /* SIGSTOP */
void gap_prepare(void);     /* a number too high */

#endif
