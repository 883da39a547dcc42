/* For backup_test.py: s3_parts ENDPOINT CREDENTIALS FILE PART_BYTES [CA] uploads the file as the
 * object backups/parts, in the way that a large backup is uploaded. */
#include "common/cleanup.h"
#include "common/file.h"
#include "scheduler/backup/s3.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>

static struct status parts_upload(struct s3 *s, struct s3_upload *u, int fd, size_t part_bytes,
                                  struct errmsg *msg)
{
    static uint8_t data[8 << 20];
    ssize_t got;
    while ((got = file_read(fd, data, part_bytes < sizeof data ? part_bytes : sizeof data)) > 0) {
        AUTO_CLOSE int part = file_in_memory("part", bytes_of(data, (size_t)got));
        TRY(s3_upload_part(s, u, part, (uint64_t)got, msg));
    }
    return s3_upload_complete(s, u, msg);
}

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
    struct s3 *s = nullptr;
    AUTO_CLOSE int fd = open(argv[3], O_RDONLY | O_CLOEXEC);
    struct status st = s3_open(&s, &config, &canceled, &msg);
    if (status_is_ok(st)) {
        struct s3_upload u = {.name = "parts"};
        st = parts_upload(s, &u, fd, strtoull(argv[4], nullptr, 10), &msg);
        s3_upload_close(s, &u);
    }
    s3_close(s);
    (void)fputs(status_is_ok(st) ? "" : msg.text, stderr);
    return status_is_ok(st) ? 0 : 1;
}
