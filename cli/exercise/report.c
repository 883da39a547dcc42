#include "cli/exercise/report.h"

#include "cli/exercise/report_forms.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/folders.h"
#include "common/mem.h"
#include "common/store/digest.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

struct files {
    const struct report *report;
    const char *dir;
    struct buffer list; /* the .sha256 file */
};

struct status report_prepare(const char *dir, struct errmsg *msg)
{
    TRY(folders_make(dir, msg));
    return access(dir, W_OK | X_OK) == 0
               ? status_ok()
               : status_fail(msg, STATUS_IO, "cannot write to %s: %s", dir, strerror(errno));
}

/* The file is on disk before its digest is in the audit log. */
static struct status file_create(const struct files *f, const char *ending, struct bytes content,
                                 struct digest *digest, struct errmsg *msg)
{
    char path[PATH_MAX];
    if (snprintf(path, sizeof path, "%s/%s.%s", f->dir, f->report->stem, ending) >= PATH_MAX) {
        return status_fail(msg, STATUS_INVALID, "the path of the report is too long");
    }
    AUTO_CLOSE int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0666);
    if (fd < 0 || !file_write(fd, content) || fsync(fd) != 0) {
        return status_fail(msg, STATUS_IO, "cannot write %s: %s", path, strerror(errno));
    }
    return digest_of(&content, 1, digest);
}

static struct status file_add(struct files *f, const char *ending, struct bytes content,
                              struct errmsg *msg)
{
    struct digest digest;
    char text[DIGEST_STRING_BYTES];
    TRY(file_create(f, ending, content, &digest, msg));
    digest_format(&digest, text);
    return buffer_printf(&f->list, "%s  %s.%s\n", text, f->report->stem, ending);
}

static struct status form_add(struct files *f, const char *ending,
                              void (*form)(const struct report *r, FILE *to), struct errmsg *msg)
{
    char *text = nullptr;
    size_t size = 0;
    FILE *to = mem_must(open_memstream(&text, &size));
    form(f->report, to);
    bool whole = ferror(to) == 0;
    struct status s = fclose(to) == 0 && whole ? file_add(f, ending, bytes_of(text, size), msg)
                                               : status_fail(msg, STATUS_NOMEM, "out of memory");
    free(text);
    return s;
}

static struct status files_write(struct files *f, struct digest *digest, struct errmsg *msg)
{
    const struct findings *found = f->report->findings;
    TRY(report_prepare(f->dir, msg));
    TRY(form_add(f, "txt", report_text, msg));
    TRY(form_add(f, "json", report_json, msg));
    TRY(form_add(f, "html", report_html, msg));
    if (found != nullptr && found->journal.size > 0) {
        TRY(file_add(f, "journal", bytes_of(found->journal.data, found->journal.size), msg));
    }
    return file_create(f, "sha256", bytes_of(f->list.data, f->list.size), digest, msg);
}

struct status report_write(const struct cli *cli, const struct exercise_trial *t, struct measure *m,
                           const char *dir, struct digest *digest, struct errmsg *msg)
{
    struct report r;
    report_init(&r, t, measure_findings(m));
    struct files f = {.report = &r, .dir = dir};
    struct status s = files_write(&f, digest, msg);
    (cli->json ? report_json : report_summary)(&r, stdout);
    if (status_is_ok(s) && !cli->json) {
        (void)printf("report: %s/%s.html (also .txt, .json and .sha256)\n", dir, r.stem);
    }
    buffer_close(&f.list);
    report_close(&r);
    return s;
}
