#include "agent/gvisor/identity.h"

#include "agent/cell/volume_tree.h"

uint32_t identity_user(const struct cell_spec *spec)
{
    return spec->namespace_user != 0 ? 0 : cell_has_users(spec) ? spec->user : CELL_INSIDE_UID;
}

uint32_t identity_group(const struct cell_spec *spec)
{
    return spec->namespace_user != 0 ? 0 : cell_has_users(spec) ? spec->group : CELL_INSIDE_UID;
}

uint32_t identity_host_user(const struct cell_spec *spec)
{
    return spec->namespace_user != 0 ? spec->namespace_user : identity_user(spec);
}

uint32_t identity_host_group(const struct cell_spec *spec)
{
    return spec->namespace_user != 0 ? spec->namespace_user : identity_group(spec);
}

bool identity_has_capabilities(const struct cell_spec *spec)
{
    return spec->namespace_user == 0 && identity_user(spec) == 0;
}

const char *identity_hostname(const struct cell_spec *spec)
{
    return spec->hostname[0] != '\0' ? spec->hostname : "skep";
}

bool identity_is_restricted(const struct cell_spec *spec)
{
    return spec->namespace_user != 0 || !cell_has_users(spec) ||
           (spec->user == CELL_INSIDE_UID && spec->group == CELL_INSIDE_UID &&
            spec->groups_count == 0);
}

struct status identity_restrict(struct cell_spec *spec, struct logring *log, struct errmsg *msg)
{
    TRY(volume_user_find(spec, msg));
    if (spec->namespace_user != 0) {
        static const char line[] =
            "skep: running as user 0 without capabilities, because only that "
            "user can own files on a network filesystem under gVisor\n";
        logring_write(log, bytes_of(line, sizeof line - 1));
        spec->groups_count = 0;
    }
    if (identity_is_restricted(spec)) {
        return status_ok();
    }
    struct volume_trees trees;
    const struct status s = volume_trees_open(&trees, spec, 0, msg);
    if (status_is_ok(s) && trees.unmapped) {
        static const char line[] =
            "skep: running as user and group 1000, because gVisor cannot map "
            "the image's users in a volume on a network filesystem\n";
        logring_write(log, bytes_of(line, sizeof line - 1));
        spec->user = spec->group = CELL_INSIDE_UID;
        spec->groups_count = 0;
    }
    volume_trees_close(&trees);
    return s;
}
