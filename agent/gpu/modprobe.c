#include "agent/gpu/modprobe.h"

#include "common/child_spawn.h"

void modprobe_uvm(void)
{
    const char *const argv[] = {"nvidia-modprobe", "-u", "-c", "0", nullptr};
    const struct child_options options = {
        .fds = {CHILD_FD_INHERIT, -1}, .count = 2, .reset = CHILD_RESET_NONE};
    pid_t pid;
    if (status_is_ok(child_spawn(argv[0], argv, &options, &pid, nullptr))) {
        (void)child_wait(pid);
    }
}
