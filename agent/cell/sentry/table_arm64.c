/* The handlers that only arm64 has. */
#include "agent/cell/sentry/calls.h"

handler *call_arch_handler(int number)
{
    (void)number;
    return NULL;
}
