#include "scheduler/server/archive/backup_audit.h"

#include "common/log.h"
#include "scheduler/server/archive/audit_internal.h"
#include "scheduler/server/members/seals.h"
#include "scheduler/state/audit_chain.h"

static struct status contents_copy(struct backup_audit *b, const struct audit_files *a)
{
    for (size_t i = 0; i < a->shelf.count; i++) {
        const struct audit_file *f = &a->shelf.files[i];
        if (!f->used) {
            continue;
        }
        if (f->last + BACKUP_AUDIT_RECORDS_MAX <= b->head.number) {
            b->head.first = f->last + 1;
        } else {
            TRY(audit_shelf_put(&b->shelf, f));
        }
    }
    for (const struct audit_segment *s = audit_files_chain(a)->segments; s != nullptr;
         s = s->next) {
        TRY(buffer_append(&b->newest, s->lines.data, s->lines.size));
    }
    return status_ok();
}

struct status backup_audit_open(struct backup_audit *b, struct server *s, struct errmsg *msg)
{
    struct audit_files *a = s->audit;
    const struct audit_chain *chain = audit_files_chain(a);
    CHECK(chain->number > 0);
    audit_files_link(a);
    if (!a->looked && a->shelf.missing > 0) {
        return status_fail(msg, STATUS_UNAVAILABLE,
                           "the audit log's files are being listed; try again in a moment");
    }
    *b = (struct backup_audit){.folder = a->folder,
                               .ring = seals_keyring(s),
                               .head = {.cluster = s->config->cluster,
                                        .first = chain->first,
                                        .number = chain->number,
                                        .head = chain->head,
                                        .time_ms = server_now(s).unix_ms,
                                        .of_export = true}};
    if (!status_is_ok(contents_copy(b, a))) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    return status_ok();
}

static struct status file_add(const struct backup_audit *b, const struct audit_file *f,
                              struct backup_writer *w, struct errmsg *msg)
{
    struct buffer lines = {};
    struct errmsg why = {.text = ""};
    struct status s = status_ok();
    if (status_is_ok(audit_file_read(b->folder, b->ring, f, &lines, &why))) {
        s = backup_writer_audit(w, BACKUP_AUDIT, bytes_of(lines.data, lines.size), msg);
    } else {
        LOG_WARN("a backup lacks a part of the audit log", LOG_STR("why", why.text));
    }
    buffer_close(&lines);
    return s;
}

struct status backup_audit_write(const struct backup_audit *b, struct backup_writer *w,
                                 const atomic_bool *canceled, struct errmsg *msg)
{
    for (size_t i = 0; i < b->shelf.count; i++) {
        if (atomic_load(canceled)) {
            return status_fail(msg, STATUS_CANCELED, "the backup was canceled");
        }
        TRY(file_add(b, &b->shelf.files[i], w, msg));
    }
    return backup_writer_audit(w, BACKUP_AUDIT, bytes_of(b->newest.data, b->newest.size), msg);
}

struct status backup_audit_sign(const struct backup_audit *b, struct backup_writer *w,
                                const char *cert_pem, const char *key_pem, struct errmsg *msg)
{
    struct buffer text = {};
    struct status s = audit_head_sign(&b->head, cert_pem, key_pem, &text, msg);
    if (status_is_ok(s)) {
        s = backup_writer_audit(w, BACKUP_AUDIT_HEAD, bytes_of(text.data, text.size), msg);
    }
    buffer_close(&text);
    return s;
}

void backup_audit_close(struct backup_audit *b)
{
    audit_shelf_close(&b->shelf);
    buffer_close(&b->newest);
}
