/* For backup_test.py: s3_parts ENDPOINT CREDENTIALS FILE PART_BYTES [CA] uploads the file as the
 * object backups/parts, in the way that a backup of over 5 GiB is uploaded. */
#include "common/cleanup.h"
#include "scheduler/backup/s3.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>

int main(int argc, char **argv)
{
    if (argc < 5) {
        return 2;
    }
    const struct config_backup config = {.to = (char[]){"s3://backups"},
                                         .endpoint = argv[1],
                                         .endpoint_ca = argv[5],
                                         .region = (char[]){S3_REGION_DEFAULT},
                                         .credentials = argv[2]};
    atomic_bool canceled = false;
    struct errmsg msg = {.text = ""};
    struct s3 *s = NULL;
    AUTO_CLOSE int fd = open(argv[3], O_RDONLY | O_CLOEXEC);
    struct status st = s3_open(&s, &config, &canceled, &msg);
    if (status_is_ok(st)) {
        st = s3_put_parts(s, "parts", fd, (uint64_t)lseek(fd, 0, SEEK_END),
                          strtoull(argv[4], NULL, 10), &msg);
    }
    s3_close(s);
    (void)fputs(status_is_ok(st) ? "" : msg.text, stderr);
    return status_is_ok(st) ? 0 : 1;
}
