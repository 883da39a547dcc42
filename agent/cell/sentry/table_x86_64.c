/* The handlers that only x86-64 has. */
#include "agent/cell/sentry/calls.h"
#include "agent/cell/sentry/restart_x86_64.h"

#include <sys/syscall.h>

handler *call_arch_handler(int number)
{
    switch (number) {
    case SYS_open:
        return call_open;
    case SYS_chmod:
        return call_chmod;
    case SYS_rt_sigreturn:
        return call_rt_sigreturn;
    default:
        return nullptr;
    }
}
