/* A backup file of unknown origin, read to its end; with and without what opens sealed blocks. */
#include "common/backup/backup.h"
#include "common/check.h"

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

enum { FILE_BYTES_MAX = 64 << 10 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct status open_sealed(void *, struct bytes, struct bytes sealed, struct buffer *out,
                                 struct errmsg *)
{
    return buffer_append(out, sealed.data, sealed.size);
}

static bool skips(void *, const struct backup_object *o, const char *why)
{
    return o->bytes > 0 && why[0] != '\0';
}

/* The whole backup, read to its end and verified under the CA. */
static struct status read_all(struct bytes file, const struct backup_seal *seal, const char *ca)
{
    const struct backup_source source = {.data = &file, .read = backup_source_bytes};
    struct backup_reader *r = nullptr;
    struct errmsg msg = {.text = ""};
    const size_t behind_head = file.size - backup_head_bytes(file);
    TRY(backup_reader_open(&r, &source, &msg));
    CHECK(file.size == behind_head);
    if (seal != nullptr) {
        backup_reader_seal(r, seal);
        backup_reader_objects(r, (struct backup_object_source){.skips = skips});
    }
    struct backup_block b = {.kind = BACKUP_STATE};
    struct status s = status_ok();
    while (status_is_ok(s) && b.kind != BACKUP_END) {
        s = backup_reader_next(r, &b, &msg);
    }
    if (status_is_ok(s)) {
        s = backup_reader_verify(r, ca, nullptr, &msg);
    }
    backup_reader_close(r);
    return s;
}

static size_t file_read(const char *path, void *into, size_t size)
{
    FILE *f = fopen(path, "rbe");
    CHECK(f != nullptr);
    size_t got = fread(into, 1, size, f);
    CHECK(got < size);
    (void)fclose(f);
    return got;
}

/* The CA of the corpus: its good file verifies under it, so that others get as far as that. */
static const char *corpus_ca(void)
{
    static char ca[FILE_BYTES_MAX];
    static uint8_t good[FILE_BYTES_MAX];
    if (ca[0] == '\0') {
        (void)file_read(CORPUS "/ca.pem", ca, sizeof ca);
        size_t size = file_read(CORPUS "/good", good, sizeof good);
        CHECK(status_is_ok(read_all(bytes_of(good, size), nullptr, ca)));
    }
    return ca;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct backup_seal seal = {.open = open_sealed};
    status_ignore(read_all(bytes_of(data, size), nullptr, corpus_ca()));
    status_ignore(read_all(bytes_of(data, size), &seal, corpus_ca()));
    return 0;
}
