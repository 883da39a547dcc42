#include "agent/snapshot/checkpoint/system_v.h"

#include "agent/snapshot/checkpoint/proc.h"
#include "common/cleanup.h"

#include <fcntl.h>
#include <sched.h>
#include <sys/sem.h>
#include <sys/shm.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

enum finding { FOUND_NOTHING, FOUND_MEMORY, FOUND_SEMAPHORES, FOUND_ERROR };

/* Without root, the way leads through the cell's user namespace, and there is no way back. The
 * filter of a cell allows no message queues. */
static enum finding objects_find(pid_t pid, int ipc)
{
    AUTO_CLOSE int users = proc_open(pid, "ns/user", O_RDONLY);
    if (setns(ipc, CLONE_NEWIPC) != 0 &&
        (setns(users, CLONE_NEWUSER) != 0 || setns(ipc, CLONE_NEWIPC) != 0)) {
        return FOUND_ERROR;
    }
    struct shm_info memory = {};
    struct seminfo semaphores = {};
    (void)shmctl(0, SHM_INFO, (void *)&memory); /* These fail on a kernel without such objects. */
    (void)semctl(0, 0, SEM_INFO, &semaphores);
    if (memory.used_ids > 0) {
        return FOUND_MEMORY;
    }
    return semaphores.semusz > 0 ? FOUND_SEMAPHORES : FOUND_NOTHING;
}

struct status system_v_refuse(pid_t pid, struct errmsg *msg)
{
    struct stat own, cell;
    AUTO_CLOSE int ipc = proc_open(pid, "ns/ipc", O_RDONLY);
    if (ipc >= 0 && fstat(ipc, &cell) == 0 && stat("/proc/self/ns/ipc", &own) == 0 &&
        own.st_ino == cell.st_ino) {
        return status_ok(); /* The host's objects outlive the cell. */
    }
    int ended = 0;
    const pid_t child = fork();
    if (child == 0) {
        _exit((int)objects_find(pid, ipc));
    }
    if (child < 0 || waitpid(child, &ended, 0) != child || !WIFEXITED(ended) ||
        WEXITSTATUS(ended) >= FOUND_ERROR) {
        return status_fail(msg, STATUS_IO, "cannot enter the cell's IPC namespace");
    }
    if (WEXITSTATUS(ended) == FOUND_NOTHING) {
        return status_ok();
    }
    return status_fail(msg, STATUS_UNSUPPORTED, "a System V %s; create it in after_restore",
                       WEXITSTATUS(ended) == FOUND_MEMORY ? "shared memory segment (shmget)"
                                                          : "semaphore set (semget)");
}
