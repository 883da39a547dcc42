/* The handlers that only arm64 has. */
#include "agent/cell/sentry/calls.h"

#include <sys/syscall.h>

handler *call_arch_handler(int number)
{
    return number == SYS_prctl ? call_prctl : nullptr;
}
