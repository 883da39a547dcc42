/* Records of backups that were given under mode enforce while no leader was known. They wait in a
 * file too, since `skep cluster recover` takes a restart:
 *
 *     given -> owed, as one encoded audit_have -> handed to the leader's queue -> forgotten
 *
 * A scheduler that is handed them while it does not lead owes them in its turn. */
#include "common/cleanup.h"
#include "common/dates.h"
#include "common/file.h"
#include "common/log.h"
#include "proto/codec.h"
#include "scheduler/core/access/audit.h"
#include "scheduler/server/archive/audit_internal.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

enum { OWED_BYTES_MAX = AUDIT_BATCH_MAX * AUDIT_LINE_BYTES_MAX / 4 };

static void path_of(const struct audit_files *a, char out[PATH_MAX])
{
    (void)snprintf(out, PATH_MAX, "%s/owed.records", a->folder);
}

/* None, where the bytes are not what owed_append makes. */
static struct audit_have owed_read(const struct audit_files *a, struct arena *arena)
{
    struct message m;
    bool good =
        a->owed.size > 0 &&
        status_is_ok(message_decode(bytes_of(a->owed.data, a->owed.size), arena, &m, nullptr)) &&
        m.type == MESSAGE_AUDIT_HAVE && m.audit_have.counts_count <= AUDIT_BATCH_MAX;
    return good ? m.audit_have : (struct audit_have){.counts_count = 0};
}

static bool owed_append(struct audit_files *a, const struct audit_entry *e)
{
    struct arena arena = {};
    struct buffer encoded = {};
    const struct audit_have before = owed_read(a, &arena);
    size_t count = before.counts_count;
    struct audit_entry *all =
        count < AUDIT_BATCH_MAX ? arena_zalloc(&arena, count + 1, sizeof *all) : nullptr;
    for (size_t i = 0; all != nullptr && i <= count; i++) {
        all[i] = i < count ? before.counts[i] : *e;
    }
    const struct message m = {.type = MESSAGE_AUDIT_HAVE,
                              .audit_have = {.counts = all, .counts_count = count + 1}};
    bool fits = all != nullptr && status_is_ok(message_encode(&m, &encoded));
    arena_close(&arena);
    buffer_close(fits ? &a->owed : &encoded);
    a->owed = fits ? encoded : a->owed;
    return fits;
}

/* The loop waits for the disk here: a scheduler without a leader has nothing else to do. */
static void owed_write(const struct audit_files *a)
{
    char path[PATH_MAX];
    struct errmsg msg = {.text = ""};
    path_of(a, path);
    if (!status_is_ok(file_replace(path, 0600, bytes_of(a->owed.data, a->owed.size), &msg))) {
        LOG_ERROR("an audit record waits in memory only", LOG_STR("why", msg.text));
    }
}

void audit_owed_take(struct audit_files *a, const struct audit_entry *counts, size_t count)
{
    struct core *c = a->server->core;
    bool owes = false;
    for (size_t i = 0; i < count; i++) {
        const struct audit_entry *e = &counts[i];
        if (!core_is_leader(c) && e->detail != nullptr && e->detail[0] != '\0' &&
            owed_append(a, e)) {
            owes = true;
        } else {
            audit_counts_add(c, e, 1);
        }
    }
    if (owes) {
        owed_write(a);
    }
}

void audit_files_owe(struct server *s, const struct session *to)
{
    struct audit_files *a = s->audit;
    const char *address = link_address(to->link);
    char who[sizeof "user/" + NAME_BYTES_MAX], date[DATE_STRING_BYTES];
    char detail[AUDIT_TEXT_BYTES_MAX + 1];
    (void)snprintf(who, sizeof who, "user/%s", to->who.name.text);
    LOG_WARN("a backup is given without a leader; its audit record waits for one",
             LOG_STR("user", to->who.name.text), LOG_STR("address", address));
    date_format(server_now(s).unix_ms, date);
    (void)snprintf(detail, sizeof detail, "given=%s by=%s", date, s->config->id.text);
    const struct audit_entry e = {.who = who,
                                  .serial = to->who.serial,
                                  .address = address,
                                  .action = "backup_get",
                                  .detail = detail,
                                  .count = 1};
    if (owed_append(a, &e)) {
        owed_write(a);
    } else {
        audit_count(s->core, who, e.action, "", STATUS_OK);
    }
}

void audit_owed_load(struct audit_files *a)
{
    char path[PATH_MAX];
    path_of(a, path);
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
    if (fd < 0 && (errno == ENOENT || errno == ENOTDIR)) {
        return;
    }
    if (fd >= 0 && !file_read_all(fd, OWED_BYTES_MAX, &a->owed)) {
        a->owed.size = 0;
    }
    struct arena arena = {};
    if (owed_read(a, &arena).counts_count == 0) {
        LOG_ERROR("audit records that waited for a leader cannot be read", LOG_STR("path", path));
        buffer_close(&a->owed);
    }
    arena_close(&arena);
}

void audit_owed_hand(struct audit_files *a, struct session *leader)
{
    if (a->owed.size == 0) {
        return;
    }
    struct arena arena = {};
    struct message m = {.type = MESSAGE_AUDIT_HAVE, .audit_have = owed_read(a, &arena)};
    m.audit_have.stored = audit_files_stored(a);
    if (leader == nullptr) {
        audit_counts_add(a->server->core, m.audit_have.counts, m.audit_have.counts_count);
    } else {
        session_send(a->server, leader, &m);
    }
    arena_close(&arena);
    buffer_close(&a->owed);
    char path[PATH_MAX];
    path_of(a, path);
    (void)unlink(path);
}
