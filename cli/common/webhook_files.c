#include "cli/common/webhook_files.h"

#include "cli/common/cli.h"
#include "common/text_file.h"

#include <ctype.h>
#include <string.h>

/* Without the white space at its end, which editors add. */
static struct status text_read(const char *path, struct buffer *out, struct errmsg *msg)
{
    const size_t max = WEBHOOK_CA_BYTES_MAX;
    struct buffer file = {};
    struct status s = input_read(path, max, &file, msg);
    if (status_is_ok(s) &&
        (file.size > max || !status_is_ok(text_file_decode(bytes_of(file.data, file.size), out)))) {
        s = status_fail(msg, STATUS_INVALID, "%.200s is not a text of at most %zu bytes",
                        strcmp(path, "-") == 0 ? "standard input" : path, max);
    }
    secret_close(&file);
    while (out->size > 0 && isspace(out->data[out->size - 1])) {
        out->size--;
    }
    return status_is_ok(s) ? buffer_append(out, "", 1) : s;
}

struct status webhook_files_check_path(const char *path, struct errmsg *msg)
{
    return strstr(path, "://") == nullptr
               ? status_ok()
               : status_fail(msg, STATUS_INVALID,
                             "expected the name of a file that has the URL, and not the URL");
}

struct status webhook_files_read(struct webhook_files *f, const char *url_path, const char *ca_path,
                                 struct errmsg *msg)
{
    TRY(webhook_files_check_path(url_path, msg));
    TRY(text_read(url_path, &f->url, msg));
    TRY(ca_path != nullptr ? text_read(ca_path, &f->ca, msg) : buffer_append(&f->ca, "", 1));
    if (ca_path != nullptr && f->ca.size == 1) {
        return status_fail(msg, STATUS_INVALID, "%.200s is empty", ca_path);
    }
    const struct status s = webhook_check((const char *)f->url.data, (const char *)f->ca.data, msg);
    return status_is_ok(s) ? s : status_of(STATUS_INVALID);
}

void webhook_files_close(struct webhook_files *f)
{
    secret_close(&f->url);
    buffer_close(&f->ca);
}
