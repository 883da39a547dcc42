/* The parts of the frozen program that are specific to arm64. The whole program signs its return
 * addresses (-mbranch-protection=standard). */
#include "guest.h"

#include <pthread.h>
#include <sched.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdint.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/rseq.h>
#include <sys/socket.h>
#include <sys/wait.h>

enum { CHANNEL = 3, KEYS = 5, SAMPLES = 16, FRAMES = 16, ROUND_UP = 1 << 22 };

const unsigned long processor_tag = 0x5aUL << 56;

void sequence_run(struct rseq *r, volatile unsigned long *aborts)
{
    __asm__ volatile(".pushsection __rseq_cs, \"aw\"\n"
                     ".balign 32\n"
                     "3:\n"
                     ".long 0, 0\n"
                     ".quad 1f, 2f - 1f, 4f\n"
                     ".popsection\n"
                     "adrp x9, 3b\n"
                     "add x9, x9, :lo12:3b\n"
                     "str x9, %0\n"
                     "1:\n"
                     "nop\n"
                     "b 1b\n"
                     "2:\n"
                     ".inst 0xd428bc00\n" /* RSEQ_SIG */
                     "4:\n"
                     : "=m"(r->rseq_cs)
                     :
                     : "x9", "memory");
    (void)__atomic_add_fetch(aborts, 1, __ATOMIC_RELAXED);
}

/* ---- signed: pointers that were signed before the snapshot ---- */

static uint64_t signatures[SAMPLES][KEYS];
static sem_t waiting, go;

/* With each of the five keys. A signature may have only three bits, hence the many samples. */
static void sign(uint64_t out[SAMPLES][KEYS])
{
    for (uint64_t i = 0; i < SAMPLES; i++) {
        uint64_t *s = out[i];
        memset(s, 0, KEYS * sizeof *s);
        if ((getauxval(AT_HWCAP) & HWCAP_PACA) != 0) {
            __asm__ volatile(".arch_extension pauth\n"
                             "pacia %0, %5\n"
                             "pacib %1, %5\n"
                             "pacda %2, %5\n"
                             "pacdb %3, %5\n"
                             "pacga %4, %5, %5\n"
                             : "+&r"(s[0]), "+&r"(s[1]), "+&r"(s[2]), "+&r"(s[3]), "+&r"(s[4])
                             : "r"(i));
        }
    }
}

static bool keys_are_kept(void)
{
    uint64_t now[SAMPLES][KEYS];
    sign(now);
    return memcmp(now, signatures, sizeof now) == 0;
}

/* Each frame has a signed return address, which is checked when the wait is over. */
__attribute__((noinline)) static void wait_below(int frames)
{
    if (frames > 0) {
        wait_below(frames - 1);
    } else {
        must(sem_post(&waiting) == 0 && sem_wait(&go) == 0, "sem_wait");
    }
    __asm__ volatile("" : : : "memory"); /* This prevents a tail call. */
}

static void *return_when_asked(void *ignored)
{
    for (;;) {
        wait_below(FRAMES);
        say("a thread has the keys: %d, ", keys_are_kept());
    }
    return ignored;
}

static void signed_prepare(void)
{
    pthread_t thread;
    sign(signatures);
    must(sem_init(&waiting, 0, 0) == 0 && sem_init(&go, 0, 0) == 0 &&
             pthread_create(&thread, nullptr, return_when_asked, nullptr) == 0 &&
             sem_wait(&waiting) == 0,
         "a thread");
}

/* Also asks for other keys, in the way that only skep-restore may. */
static void signed_answer(const char *)
{
    static const uint64_t others[2 * KEYS] = {1, 2, 3, 4, 5, 6, 7, 8, 9, 10};
    must(sem_post(&go) == 0 && sem_wait(&waiting) == 0, "sem_wait");
    say("other keys: %d, ", prctl(PR_PAC_RESET_KEYS, others, 0, 0, 0));
    say("the process has the keys: %d", keys_are_kept());
}

/* ---- processor: the same, with a child that has keys of its own, and more registers ---- */

static int child_fd;
static uint32_t *guarded_code;

static void child_start(void)
{
    int ends[2];
    char ready[8];
    must(socketpair(AF_UNIX, SOCK_SEQPACKET, 0, ends) == 0, "socketpair");
    const pid_t child = fork();
    if (child == 0) {
        must(dup2(ends[1], CHANNEL) == CHANNEL && close(ends[0]) == 0 && close(ends[1]) == 0,
             "dup2");
        (void)execl("/proc/self/exe", "guest", "signed", (char *)nullptr);
        must(0, "execl");
    }
    child_fd = ends[0];
    must(child > 0 && close(ends[1]) == 0 && recv(child_fd, ready, sizeof ready, 0) > 0, "a child");
}

/* Code without a landing pad, in a page that requires landing pads if the processor has them. */
static void guarded_code_make(void)
{
    const int branches = (getauxval(AT_HWCAP2) & HWCAP2_BTI) != 0 ? PROT_BTI : 0;
    guarded_code = mmap(nullptr, PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    must(guarded_code != MAP_FAILED, "mmap");
    guarded_code[0] = 0xd65f03c0; /* ret */
    must(mprotect(guarded_code, PAGE, PROT_READ | PROT_EXEC | branches) == 0, "mprotect");
}

static void guarded_code_say(void)
{
    int how = 0;
    const pid_t child = fork();
    if (child == 0) {
        __asm__ volatile("blr %0" : : "r"(guarded_code) : "x30");
        _exit(0);
    }
    must(child > 0 && waitpid(child, &how, 0) == child, "fork");
    say(", a branch without a landing pad: signal %d", WIFSIGNALED(how) ? WTERMSIG(how) : 0);
}

static void processor_prepare(void)
{
    child_start();
    guarded_code_make();
    signed_prepare();
    __asm__ volatile("msr fpcr, %0" : : "r"((uint64_t)ROUND_UP));
}

static void processor_answer(const char *question)
{
    char text[256];
    uint64_t control = 0;
    signed_answer(question);
    guarded_code_say();
    __asm__ volatile("mrs %0, fpcr" : "=r"(control));
    say(", rounding %lx", control);
    must(send(child_fd, "?", 1, 0) == 1, "ask the child");
    const ssize_t got = recv(child_fd, text, sizeof text, 0);
    must(got > 0, "the child's answer");
    say(", the child: %.*s", (int)got, text);
}

/* ---- What postpones or prevents a snapshot ---- */

static atomic_int computing;
static pthread_t computer;
static uint64_t lanes;

/* Keeps a predicate in its register, without a system call, until `computing` is 0 again. */
static void *compute(void *ignored)
{
    __asm__ volatile(".arch_extension sve\n"
                     "ptrue p0.b, vl7\n"
                     "mov w9, 1\n"
                     "stlr w9, [%1]\n"
                     "1:\n"
                     "ldar w9, [%1]\n"
                     "cbnz w9, 1b\n"
                     "cntp %0, p0, p0.b\n"
                     : "=r"(lanes)
                     : "r"(&computing)
                     : "x9", "memory");
    return ignored;
}

static void sve_prepare(void)
{
    must(pthread_create(&computer, nullptr, compute, nullptr) == 0, "pthread_create");
    while (atomic_load(&computing) == 0) {
        (void)sched_yield();
    }
}

/* The first question ends the computation. The answering thread uses SVE before it waits again. */
static void sve_answer(const char *)
{
    if (atomic_exchange(&computing, 0) != 0) {
        must(pthread_join(computer, nullptr) == 0, "pthread_join");
    }
    say("%lu lanes", lanes);
    __asm__ volatile(".arch_extension sve\nptrue p0.b");
}

static void sme_prepare(void)
{
    __asm__ volatile(".inst 0xd503457f"); /* smstart za */
}

/* It changes only a key that no return address is signed with. */
static void *change_keys(void *ignored)
{
    must(prctl(PR_PAC_RESET_KEYS, PR_PAC_APDBKEY, 0, 0, 0) == 0 && sem_post(&waiting) == 0,
         "other keys");
    for (;;) {
        (void)pause();
    }
    return ignored;
}

static void rekeyed_prepare(void)
{
    pthread_t thread;
    must(sem_init(&waiting, 0, 0) == 0 &&
             pthread_create(&thread, nullptr, change_keys, nullptr) == 0 && sem_wait(&waiting) == 0,
         "a thread");
}

const struct action processor_actions[] = {
    {"processor", processor_prepare, processor_answer},
    {"signed", signed_prepare, signed_answer},
    {"sve", sve_prepare, sve_answer},
    {"sme", sme_prepare, ping_answer},
    {"rekeyed", rekeyed_prepare, ping_answer},
    {nullptr, nullptr, nullptr},
};
