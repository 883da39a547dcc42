#include "common/child_spawn.h"

#include "common/check.h"
#include "common/cleanup.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <stdint.h>
#include <string.h>
#include <sys/wait.h>

/* Returns an errno value. The copies lie above the numbers that the child gets, so that no
 * descriptor replaces another before it is passed on. */
static int files_add(posix_spawn_file_actions_t *actions, const struct child_options *options,
                     int copies[CHILD_FILES_MAX])
{
    int error = 0;
    for (int i = 0; i < options->count && error == 0; i++) {
        if (options->fds[i] >= 0) {
            copies[i] = fcntl(options->fds[i], F_DUPFD_CLOEXEC, CHILD_FILES_MAX);
            error = copies[i] < 0 ? errno : posix_spawn_file_actions_adddup2(actions, copies[i], i);
        } else if (options->fds[i] != CHILD_FD_INHERIT) {
            error = posix_spawn_file_actions_addopen(actions, i, "/dev/null", O_RDWR, 0);
        }
    }
    return error != 0 || !options->only
               ? error
               : posix_spawn_file_actions_addclosefrom_np(actions, options->count);
}

struct status child_spawn(const char *program, const char *const *argv,
                          const struct child_options *options, pid_t *pid, struct errmsg *msg)
{
    CHECK(options->count <= CHILD_FILES_MAX);
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attributes;
    sigset_t none, reset;
    int copies[CHILD_FILES_MAX];
    memset(copies, -1, sizeof copies);
    (void)sigemptyset(&none);
    (void)sigemptyset(&reset);
    if (options->reset == CHILD_RESET_ALL) {
        (void)sigfillset(&reset);
    } else if (options->reset == CHILD_RESET_SIGPIPE) {
        (void)sigaddset(&reset, SIGPIPE);
    }
    (void)posix_spawnattr_init(&attributes);
    (void)posix_spawnattr_setsigmask(&attributes, &none);
    (void)posix_spawnattr_setsigdefault(&attributes, &reset);
    (void)posix_spawnattr_setflags(&attributes,
                                   (short)(POSIX_SPAWN_SETSIGDEF |
                                           (options->keep_mask ? 0 : POSIX_SPAWN_SETSIGMASK) |
                                           (options->detached ? POSIX_SPAWN_SETSID : 0)));
    (void)posix_spawn_file_actions_init(&actions);
    pid_t started = 0;
    int error = files_add(&actions, options, copies);
    if (error == 0) {
        error =
            posix_spawnp(&started, program, &actions, &attributes, (char *const *)(uintptr_t)argv,
                         options->env != nullptr ? options->env : environ);
    }
    (void)posix_spawnattr_destroy(&attributes);
    (void)posix_spawn_file_actions_destroy(&actions);
    for (int i = 0; i < options->count; i++) {
        cleanup_close(&copies[i]);
    }
    if (error != 0) {
        const struct status s = status_fail(msg, status_from_errno(error), "cannot run %.200s: %s",
                                            program, strerror(error));
        errno = error;
        return s;
    }
    *pid = started;
    return status_ok();
}

int child_wait(pid_t pid)
{
    int outcome = 0;
    return TEMP_FAILURE_RETRY(waitpid(pid, &outcome, 0)) == pid ? outcome : -1;
}
