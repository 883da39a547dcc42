#include "scheduler/state/backup_spec.h"

#include "common/mem.h"
#include "scheduler/state/catalog.h"
#include "scheduler/state/values/state_hash.h"

#include <stddef.h>
#include <string.h>

enum { TEXT_CREDENTIALS = 6, TEXT_BY, TEXTS };

static const size_t text_offsets[TEXTS] = {
    offsetof(struct backup_spec, to),
    offsetof(struct backup_spec, endpoint),
    offsetof(struct backup_spec, region),
    offsetof(struct backup_spec, endpoint_ca),
    offsetof(struct backup_spec, endpoint_ca_file),
    offsetof(struct backup_spec, credentials_file),
    [TEXT_CREDENTIALS] = offsetof(struct backup_spec, credentials),
    [TEXT_BY] = offsetof(struct backup_spec, by),
};

static const char *text_get(const struct backup_spec *k, size_t i)
{
    const char *text;
    memcpy(&text, (const char *)k + text_offsets[i], sizeof text);
    return text == nullptr ? "" : text;
}

/* The texts follow the struct, in one allocation. */
static size_t bytes_needed(const struct backup_spec *k)
{
    size_t bytes = sizeof *k;
    for (size_t i = 0; i < TEXTS; i++) {
        bytes += strlen(text_get(k, i)) + 1;
    }
    return bytes;
}

void backup_spec_close(struct catalog *c)
{
    if (c->backup != nullptr) {
        mem_wipe(c->backup, bytes_needed(c->backup));
        mem_free(c->backup);
        c->backup = nullptr;
    }
}

static void spec_put(struct catalog *c, const struct backup_spec *from)
{
    struct backup_spec *k = mem_must(mem_alloc(bytes_needed(from)));
    *k = *from;
    char *at = (char *)(k + 1);
    for (size_t i = 0; i < TEXTS; i++) {
        memcpy((char *)k + text_offsets[i], &at, sizeof at);
        size_t size = strlen(text_get(from, i)) + 1;
        memcpy(at, text_get(from, i), size);
        at += size;
    }
    backup_spec_close(c);
    c->backup = k;
}

/* The leader checks the values before it proposes them; these are only the state's own bounds. */
static struct status specs_check(const struct backup_spec *k, size_t count, struct errmsg *msg)
{
    if (count != 1 || text_get(k, 0)[0] == '\0' || k->every_ms == 0 || k->keep == 0 ||
        k->origin >= BACKUP_ORIGINS) {
        return status_fail(msg, STATUS_INVALID,
                           "a backup schedule needs one target, an interval and a number to keep");
    }
    for (size_t i = 0; i < TEXTS; i++) {
        if (strlen(text_get(k, i)) > BACKUP_SPEC_TEXT_BYTES_MAX) {
            return status_fail(msg, STATUS_LIMIT, "a value of the backup schedule exceeds %d bytes",
                               BACKUP_SPEC_TEXT_BYTES_MAX);
        }
    }
    return status_ok();
}

const char *backup_spec_scheduler(const char *by)
{
    size_t size = strlen(BACKUP_SPEC_BY_SCHEDULER);
    return strncmp(by, BACKUP_SPEC_BY_SCHEDULER, size) == 0 ? by + size : "";
}

struct status backup_spec_apply(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_backup_schedule *m = &cmd->command_backup_schedule;
    const struct backup_spec *old = c->backup;
    if (m->spec_count == 0 && old == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "the cluster has no backup schedule");
    }
    if (m->spec_count == 0 && old->origin != BACKUP_BY_SECTION &&
        backup_spec_scheduler(cmd->by)[0] != '\0') {
        return status_fail(msg, STATUS_CONFLICT, "the schedule is not from a backup section");
    }
    if (m->spec_count == 0) {
        backup_spec_close(c);
        return status_ok();
    }
    TRY(specs_check(m->spec, m->spec_count, msg));
    if (old != nullptr && old->origin == BACKUP_BY_COMMAND &&
        m->spec->origin != BACKUP_BY_COMMAND) {
        return status_fail(msg, STATUS_CONFLICT,
                           "skep backup schedule overrides the backup section");
    }
    struct backup_spec k = *m->spec;
    k.by = cmd->by;
    /* Changing a schedule that stores nothing must not hide that backups are overdue. */
    k.since_ms = old != nullptr && old->origin != BACKUP_BY_RESTORE ? old->since_ms : c->time_ms;
    TRY(specs_check(&k, 1, msg));
    spec_put(c, &k);
    return status_ok();
}

bool backup_spec_equal(const struct backup_spec *a, const struct backup_spec *b)
{
    for (size_t i = 0; i < TEXT_BY; i++) {
        if (strcmp(text_get(a, i), text_get(b, i)) != 0) {
            return false;
        }
    }
    return a->every_ms == b->every_ms && a->keep == b->keep &&
           a->without_payloads == b->without_payloads && a->origin == b->origin &&
           a->instance_role == b->instance_role;
}

void backup_spec_export(const struct catalog *c, struct state *out)
{
    out->backup = c->backup;
    out->backup_count = c->backup != nullptr;
}

struct status backup_spec_import(struct catalog *c, const struct state *s, struct errmsg *msg)
{
    if (s->backup_count > 0) {
        TRY(specs_check(s->backup, s->backup_count, msg));
        spec_put(c, s->backup);
    }
    return status_ok();
}

uint64_t backup_spec_digest(const struct catalog *c, uint64_t h)
{
    const struct backup_spec *k = c->backup;
    if (k == nullptr) {
        return h;
    }
    for (size_t i = 0; i < TEXTS; i++) {
        const char *text = i == TEXT_CREDENTIALS ? "" : text_get(k, i);
        h = state_hash(h, text, strlen(text) + 1);
    }
    h = k->instance_role ? state_hash(h, "role", sizeof "role") : h;
    const uint64_t numbers[] = {k->every_ms, k->keep, k->without_payloads, k->origin, k->since_ms};
    return state_hash(h, numbers, sizeof numbers);
}
