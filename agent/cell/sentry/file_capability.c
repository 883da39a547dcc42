/* A cell has no extended attributes. But in a build step, setting or removing a file capability
 * succeeds without effect, since setcap and RPM packages would fail the build otherwise. Images
 * lose such capabilities anyway, and no_new_privs makes the kernel ignore them. */
#include "agent/cell/sentry/calls.h"

#include <string.h>

#define ATTRIBUTE "security.capability"

struct answer call_change_attribute(struct sentry *s, const struct sentry_call *c)
{
    char name[sizeof ATTRIBUTE];
    const bool is_ignored = s->is_step && guest_read(&c->guest, c->a[1], name, sizeof name) == 0 &&
                            memcmp(name, ATTRIBUTE, sizeof name) == 0;
    return is_ignored ? answer(0) : call_refuse(s, c);
}
