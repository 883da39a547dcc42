#include "scheduler/core/nodes/volume_alerts.h"

#include "common/units.h"
#include "proto/volumes.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/alerts.h"
#include "scheduler/core/model/namespace_states.h"
#include "scheduler/core/model/nodes.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { PART_BYTES = ALERT_TEXT_BYTES };

/* DirectoryReport.largest, in its parts. */
struct largest {
    struct name space, volume; /* the volume may be empty */
    uint64_t created_ms;
    bool is_deleted; /* the namespace */
};

static bool largest_parse(const struct core *c, const char *path, struct largest *out)
{
    const char *slash = strchr(path, '/');
    const char *dot = slash != nullptr ? memrchr(path, '.', (size_t)(slash - path)) : nullptr;
    *out = (struct largest){.is_deleted = false};
    if (dot == nullptr ||
        !status_is_ok(name_parse("", path, (size_t)(dot - path), &out->space, nullptr)) ||
        !status_is_ok(unit_parse(UNIT_COUNT, dot + 1, (size_t)(slash - dot - 1), &out->created_ms,
                                 nullptr))) {
        return false;
    }
    if (!status_is_ok(name_parse("", slash + 1, strlen(slash + 1), &out->volume, nullptr))) {
        out->volume.text[0] = '\0';
    }
    char member[NAME_BYTES_MAX + 3];
    (void)snprintf(member, sizeof member, "%s/x", out->space.text);
    out->is_deleted = namespace_created_ms(c, member) != out->created_ms;
    return true;
}

/* NULL unless the node can use the shared volumes, and finds them nearly full. */
static const struct directory_report *shortage_find(const struct node *n)
{
    const struct directory_report *d = directory_find(&n->volumes, SHARED_DIRECTORY);
    if (!node_ready(n) || d == nullptr || d->problem[0] != '\0' || d->shortage == SHORTAGE_NONE) {
        return nullptr;
    }
    return d;
}

/* ---- volumes_full ---- */

static void shortage_say(const struct directory_report *d, const char *root, char out[PART_BYTES])
{
    if (d->shortage == SHORTAGE_BOUND) {
        (void)snprintf(out, PART_BYTES,
                       "shared volumes use %" PRIu64 " MiB of their %" PRIu64
                       " MiB: delete files, or raise the setting " SHARED_SIZE_SETTING,
                       d->used_bytes >> 20, d->bound_bytes >> 20);
    } else if (d->shortage == SHORTAGE_FILES) {
        (void)snprintf(out, PART_BYTES,
                       "shared volumes have nearly used up the inodes of %s: delete files", root);
    } else {
        (void)snprintf(out, PART_BYTES,
                       "the disk of shared volumes is nearly full at %s: delete files, or enlarge "
                       "the disk",
                       root);
    }
}

/* `skep volume` reaches no deleted namespace, and may find no space on a full disk of a daemon. */
static void largest_say(const struct directory_report *d, const struct largest *l,
                        char out[PART_BYTES])
{
    const bool counts_files = d->shortage == SHORTAGE_FILES;
    const int used =
        snprintf(out, PART_BYTES, "; the largest volume has %" PRIu64 " %s, in the %snamespace %s",
                 counts_files ? d->largest_amount : d->largest_amount >> 20,
                 counts_files ? "files" : "MiB", l->is_deleted ? "deleted " : "", l->space.text);
    if (l->is_deleted || d->unbounded) {
        (void)snprintf(out + used, PART_BYTES - (size_t)used,
                       " (on the node, in the directory %s.%" PRIu64 ")", l->space.text,
                       l->created_ms);
    }
}

/* All nodes see the same filesystem, so the cluster has one alert. A node with a local filesystem
 * knows the largest volume, and its text replaces that of the others. */
static void full_raise(struct core *c, struct core_time now, const struct directory_report *d)
{
    char shortage[PART_BYTES], largest[PART_BYTES] = "";
    char command[ALERT_COMMAND_BYTES] = "skep volume list";
    struct largest l;
    const struct alert *raised = alert_find(&c->alerts, ALERT_VOLUMES_FULL, "cluster");
    if (largest_parse(c, d->largest, &l)) {
        largest_say(d, &l, largest);
        if (l.is_deleted) {
            (void)snprintf(command, sizeof command, "skep setting get " SHARED_SETTING);
        } else {
            (void)snprintf(command, sizeof command, "skep volume list --in %s", l.space.text);
        }
    } else if (raised != nullptr && raised->pass == c->alerts.pass) {
        return;
    }
    shortage_say(d, catalog_setting_find(&c->catalog, SHARED_SETTING, ""), shortage);
    const struct alert_found found = {
        .kind = ALERT_VOLUMES_FULL, .object = "cluster", .command = command};
    alert_raise(c, now, &found, "%s%s", shortage, largest);
}

struct volume_alert_name volume_alerts_largest(const struct core *c)
{
    struct volume_alert_name name = {.text = ""};
    for (const struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        const struct directory_report *d = shortage_find(n);
        struct largest l;
        if (d == nullptr || !largest_parse(c, d->largest, &l)) {
            continue;
        }
        struct access_scope scope;
        (void)snprintf(scope.text, sizeof scope.text, "%s", l.space.text);
        if (!l.is_deleted && l.volume.text[0] != '\0' && gate_reads_code(c, &scope)) {
            (void)snprintf(name.text, sizeof name.text, "%s/%s", l.space.text, l.volume.text);
        }
        break;
    }
    return name;
}

/* ---- A node's alerts ---- */

static void unbounded_raise(struct core *c, struct core_time now, const struct node *n,
                            const struct directory_report *d)
{
    const struct alert_found found = {.kind = ALERT_VOLUMES_UNBOUNDED,
                                      .object = n->name,
                                      .command = "skep node show",
                                      .options = ""};
    if (strcmp(d->name, SHARED_DIRECTORY) == 0) {
        alert_raise(c, now, &found,
                    "shared volumes can fill the disk of its daemons: give %s a bound, or its own "
                    "filesystem",
                    catalog_setting_find(&c->catalog, SHARED_SETTING, ""));
    } else {
        alert_raise(c, now, &found,
                    "the writable directory %s can fill the disk of its daemons: give the "
                    "directory a quota, or its own filesystem",
                    d->name);
    }
}

void volume_alerts_raise(struct core *c, struct core_time now, const struct node *n)
{
    if (!node_ready(n)) {
        return;
    }
    const struct directory_report *shared = directory_find(&n->volumes, SHARED_DIRECTORY);
    if (shared != nullptr && shared->problem[0] != '\0') {
        const struct alert_found unavailable = {
            .kind = ALERT_VOLUMES_UNAVAILABLE, .object = n->name, .command = "skep volume check"};
        alert_raise(c, now, &unavailable, "it cannot use %s for shared volumes: %s",
                    catalog_setting_find(&c->catalog, SHARED_SETTING, ""), shared->problem);
    }
    if (shortage_find(n) != nullptr) {
        full_raise(c, now, shared);
    }
    for (size_t k = 0; k < n->volumes.directories_count; k++) {
        const struct directory_report *d = &n->volumes.directories[k];
        if (d->unbounded && d->problem[0] == '\0') {
            unbounded_raise(c, now, n, d);
        }
    }
}
