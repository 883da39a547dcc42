/* skep-gpu park LIBRARY PID PROGRAM [ARGUMENT]...   moves what PID and its descendants have on GPUs
 *                                                   into their memory, and becomes that program
 * skep-gpu resume LIBRARY PID [OLD=NEW]...          and back, on other GPUs where pairs say so
 *
 * LIBRARY is the driver's libcuda.so.1. This is a program of its own, since that library may hang,
 * takes threads and opens devices: an agent that loaded it would hold the driver for as long as it
 * lives. The agent ends this one when it takes too long, and it ends with the agent. One line on
 * standard output says why something cannot be done. */
#include "agent/gpu/park/cuda.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <linux/close_range.h>

/* As of skep-checkpoint. */
enum { EXIT_DONE = 0, EXIT_REFUSED = 1, EXIT_USAGE = 2, EXIT_FAILED = 3 };
enum { LOCK_MS = 10 * 1000, UUID_TEXT_BYTES = 96 };

static int say(struct status s, const struct errmsg *msg)
{
    if (status_is_ok(s)) {
        return EXIT_DONE;
    }
    (void)printf("%s\n", msg->text[0] != '\0' ? msg->text : status_text(s.code));
    return s.code == STATUS_UNSUPPORTED ? EXIT_REFUSED : EXIT_FAILED;
}

static struct status pair_parse(const char *text, struct cuda_pair *out, struct errmsg *msg)
{
    char from[UUID_TEXT_BYTES];
    const char *equals = strchr(text, '=');
    if (equals == nullptr || (size_t)(equals - text) >= sizeof from) {
        return status_fail(msg, STATUS_INVALID, "%.95s: not OLD=NEW", text);
    }
    (void)snprintf(from, sizeof from, "%.*s", (int)(equals - text), text);
    TRY(cuda_uuid_parse(from, &out->from, msg));
    return cuda_uuid_parse(equals + 1, &out->to, msg);
}

/* Returns only when it fails. Nothing of the library goes on: its descriptors are not inherited,
 * whatever the library thinks of that. first_fd: the first that was free before it was loaded. */
static struct status become(char **program, unsigned first_fd, struct errmsg *msg)
{
    if (syscall(SYS_close_range, first_fd, ~0U, CLOSE_RANGE_CLOEXEC) == 0) {
        (void)execv(program[0], program);
    }
    return status_fail(msg, status_from_errno(errno), "start %.80s: %s", program[0],
                       strerror(errno));
}

static struct status resume(const struct cuda *c, int pid, char **texts, size_t count,
                            struct errmsg *msg)
{
    struct cuda_pair pairs[CUDA_PAIRS_MAX];
    if (count > CUDA_PAIRS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "more than %d GPUs", CUDA_PAIRS_MAX);
    }
    for (size_t i = 0; i < count; i++) {
        TRY(pair_parse(texts[i], &pairs[i], msg));
    }
    return cuda_resume(c, pid, pairs, count, msg);
}

static int usage(void)
{
    (void)fprintf(stderr, "usage: skep-gpu park LIBRARY PID PROGRAM [ARGUMENT]... | "
                          "resume LIBRARY PID [OLD=NEW]...\n");
    return EXIT_USAGE;
}

static bool pid_parse(const char *text, int *pid)
{
    char *end = nullptr;
    errno = 0;
    long value = strtol(text, &end, 10);
    *pid = (int)value;
    return errno == 0 && end != text && *end == '\0' && value > 0 && value <= INT32_MAX;
}

int main(int argc, char **argv)
{
    bool parks = argc >= 5 && strcmp(argv[1], "park") == 0;
    bool resumes = argc >= 4 && strcmp(argv[1], "resume") == 0;
    int pid = 0;
    if ((!parks && !resumes) || !pid_parse(argv[3], &pid)) {
        return usage();
    }
    struct cuda c;
    struct errmsg msg = {""};
    int free_fd = dup(STDERR_FILENO);
    (void)close(free_fd);
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    struct status s = cuda_open(&c, argv[2], &msg);
    /* The library stays: it has threads, and the program ends soon. */
    if (status_is_ok(s)) {
        s = parks ? cuda_park(&c, pid, LOCK_MS, &msg)
                  : resume(&c, pid, argv + 4, (size_t)argc - 4, &msg);
    }
    if (status_is_ok(s) && parks) {
        s = become(argv + 4, (unsigned)free_fd, &msg);
    }
    return say(s, &msg);
}
