#include "agent/instance/instance_root.h"

#include "agent/instance/instance.h"
#include "common/manifest/root.h"
#include "proto/volume_command.h"

#include <string.h>

bool instance_root_is_offered(const struct instance_table *t)
{
    const char *why = t->config.no_writable_root;
    return t->config.id_ranges_count != 0 && (why == nullptr || why[0] == '\0');
}

bool instance_root_is_writable(const struct instance_table *t, const struct function_spec *f)
{
    return spec_root_wants_writable(f) && instance_root_is_offered(t);
}

struct status instance_root_choose(struct agent_instance *i, const struct function_spec *f,
                                   struct errmsg *msg)
{
    const char *why = i->table->config.no_writable_root;
    i->writable_root = instance_root_is_writable(i->table, f);
    i->root_fell_back = !i->writable_root && spec_root_wants_writable(f);
    return i->writable_root || !spec_root_needs_writable(f)
               ? status_ok()
               : status_fail(msg, STATUS_UNSUPPORTED, "no writable root on this node: %s",
                             why != nullptr ? why : "it has no ID ranges");
}

/* The functions of `skep volume` and of the Python class Volume run as user 0, so that they can
 * read and delete the files of every user. Any deployer gets the same with a writable root. */
static bool is_volume_tool(const struct function_spec *f)
{
    static const char of_library[] = "skep-files-";
    const char *slash = strchr(f->name, '/');
    const char *name = slash != nullptr ? slash + 1 : f->name;
    const bool is_of_library = strncmp(name, of_library, sizeof of_library - 1) == 0;
    return f->volumes_count > 0 && (is_of_library || volume_command_is_temporary(f->name));
}

void instance_root_place(const struct agent_instance *i, const struct function_spec *f,
                         struct instance_place *place)
{
    const struct instance_table *t = i->table;
    if (i->writable_root || (is_volume_tool(f) && instance_root_is_offered(t))) {
        place->id_ranges_first = t->config.id_ranges_first;
        place->id_ranges_count = t->config.id_ranges_count;
    }
    place->writable_root = i->writable_root;
    if (i->writable_root && f->disk_bytes > 0) {
        place->root_disk = place->volumes[--place->volumes_count].source;
    }
}
