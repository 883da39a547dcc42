#include "agent/layer/host_ids.h"

#include <errno.h>
#include <sys/xattr.h>

#define ATTRIBUTE "trusted.skep.ids"

uint32_t host_ids_user(struct host_ids ids, uint32_t inside)
{
    return ids.shared != 0 && inside == ids.user ? ids.shared : ids.first + inside;
}

uint32_t host_ids_group(struct host_ids ids, uint32_t inside)
{
    return ids.shared != 0 && inside == ids.group ? ids.shared : ids.first + inside;
}

static uint32_t inside_of(struct host_ids ids, uint32_t own, uint32_t host)
{
    if (ids.shared != 0 && host == ids.shared) {
        return own;
    }
    return host >= ids.first && host - ids.first <= UINT16_MAX ? host - ids.first : 0;
}

uint32_t host_ids_inside_user(struct host_ids ids, uint32_t host)
{
    return inside_of(ids, ids.user, host);
}

uint32_t host_ids_inside_group(struct host_ids ids, uint32_t host)
{
    return inside_of(ids, ids.group, host);
}

bool host_ids_record(struct host_ids ids, const char *upper)
{
    return ids.shared == 0 || lsetxattr(upper, ATTRIBUTE, &ids, sizeof ids, 0) == 0;
}

bool host_ids_recall(int upper, struct host_ids *out)
{
    struct host_ids ids = {};
    if (fgetxattr(upper, ATTRIBUTE, &ids, sizeof ids) < 0) {
        return errno == ENODATA || errno == ENOTSUP;
    }
    *out = ids;
    return true;
}
