/* The files with a webhook's URL and CA, for skep webhook set and the cluster file.
 *
 * Thread: any. */
#ifndef CLI_COMMON_WEBHOOK_FILES_H
#define CLI_COMMON_WEBHOOK_FILES_H

#include "common/buffer.h"
#include "scheduler/state/values/webhook_table.h"

/* Texts that end with a NUL. All zeros is empty. */
struct webhook_files {
    struct buffer url, ca;
};

/* Reads and checks the URL and the CA. ca_path may be NULL. No message repeats the URL.
 * Close f also after a failure. */
struct status webhook_files_read(struct webhook_files *f, const char *url_path, const char *ca_path,
                                 struct errmsg *msg);
/* Refuses a URL that was given in place of its file's name. INVALID. */
struct status webhook_files_check_path(const char *path, struct errmsg *msg);
void webhook_files_close(struct webhook_files *f);

#endif
