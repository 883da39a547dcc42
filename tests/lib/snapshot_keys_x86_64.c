/* x86-64 has no pointer authentication, so skep-restore makes no request. */
#include "tests/lib/snapshot_keys.h"

bool snapshot_keys_divert(int socket_fd)
{
    (void)socket_fd;
    return true;
}

bool snapshot_keys_serve(int socket_fd, int state_fd)
{
    (void)socket_fd;
    (void)state_fd;
    return true;
}
