/* Restored instances that nobody asked for yet, and how a start takes one: its folder and its place
 * in the table get the new instance's name, and its runner hears who it is. */
#include "agent/instance/instance.h"
#include "common/check.h"
#include "common/clock.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

struct status instance_table_start_standby(struct instance_table *t, const struct start *s,
                                           const struct cell_restore *files, struct errmsg *msg)
{
    uint64_t random[2] = {0, 0};
    struct start start = *s;
    (void)uv_random(nullptr, nullptr, random, sizeof random, 0, nullptr);
    start.instance = id_make(clock_unix_ms(clock_real()), random[0], random[1]);
    const struct instance_how how = {.own = true, .standby = true, .files = files};
    return instance_start_as(t, &start, &how, msg);
}

static bool is_of(const struct agent_instance *i, const struct digest *revision)
{
    return i->standby && (revision == nullptr || digest_compare(&i->meta.revision, revision) == 0);
}

size_t instance_table_standbys(const struct instance_table *t, const struct digest *revision)
{
    size_t count = 0;
    for (const struct agent_instance *i = t->all; i != nullptr; i = i->hh.next) {
        count += is_of(i, revision) && i->phase != PHASE_ENDING;
    }
    return count;
}

void instance_table_free_disk(struct instance_table *t)
{
    struct agent_instance *i, *next;
    HASH_ITER(hh, t->all, i, next) {
        if (is_of(i, nullptr) && disk_budget_is_pressed(t->config.budget, i->meta.function.text)) {
            instance_table_stop(t, i->id, true);
        }
    }
}

void instance_table_end_standbys(struct instance_table *t, const struct digest *revision)
{
    struct agent_instance *i;
    struct agent_instance *next;
    HASH_ITER(hh, t->all, i, next) {
        if (is_of(i, revision)) {
            instance_table_stop(t, i->id, true);
        }
    }
}

/* Under gVisor the folder keeps its name until the sandbox stands: runsc names it to its parts. */
static bool has_its_cell(const struct agent_instance *i)
{
    return !i->gvisor || i->runner_pid != 0;
}

/* One that has its runner's channel, and has not ended. */
static struct agent_instance *standby_find(const struct instance_table *t,
                                           const struct digest *revision)
{
    for (struct agent_instance *i = t->all; i != nullptr; i = i->hh.next) {
        if (is_of(i, revision) && i->phase == PHASE_RUNNING && i->channel_open && i->restoring &&
            has_its_cell(i) && !i->kill_sent && !i->exit_known && !i->process_gone) {
            return i;
        }
    }
    return nullptr;
}

static struct status rename_to(struct agent_instance *i, struct id128 id, struct errmsg *msg)
{
    struct instance_table *t = i->table;
    char folder[INSTANCE_PATH_BYTES_MAX];
    instance_folder(t, id, folder);
    if (rename(i->folder, folder) != 0) {
        return status_fail(msg, status_from_errno(errno), "rename %s: %s", i->folder,
                           strerror(errno));
    }
    memcpy(i->folder, folder, sizeof folder);
    HASH_DEL(t->all, i);
    i->id = id;
    HASH_ADD(hh, t->all, id, sizeof i->id, i);
    CHECK(i->hh.tbl != nullptr); /* It takes no more than what was just given back. */
    return status_ok();
}

bool instance_table_take_standby(struct instance_table *t, const struct start *s)
{
    struct agent_instance *i = standby_find(t, &s->revision);
    struct errmsg msg = {};
    if (i == nullptr || instance_find(t, s->instance) != nullptr) {
        return false;
    }
    if (i->journal != s->journal) {
        instance_table_end_standbys(t, &s->revision);
        return false;
    }
    struct instance_meta meta;
    instance_meta_of(s, i->meta.cgroup, &meta);
    meta.uid = i->meta.uid;
    meta.restored = true;
    if (!status_is_ok(start_copy(&i->arena, s, &i->start)) ||
        !status_is_ok(instance_meta_write(i->folder, &meta, &msg)) ||
        !status_is_ok(rename_to(i, s->instance, &msg))) {
        instance_table_stop(t, i->id, true);
        return false;
    }
    i->meta = meta;
    i->own = false;
    i->standby = false;
    i->origin_why[0] = '\0';
    i->origin = "standby";
    i->begun_us = i->launched_us = instance_now_us();
    i->cell_us = 0;
    snapshots_used(t->config.snapshots, &s->revision);
    if (!instance_secrets_wait(i)) {
        instance_take_up(i);
    }
    return true;
}
