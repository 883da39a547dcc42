/* x86-64 has no pointer authentication, so skep-restore makes no request. */
#include "tests/lib/snapshot_keys.h"

bool snapshot_keys_divert(int)
{
    return true;
}

bool snapshot_keys_serve(int, int)
{
    return true;
}
