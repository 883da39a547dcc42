#include "cli/vuln/scanner.h"

#include "cli/common/child.h"
#include "cli/vuln/scan_archive.h"
#include "common/cleanup.h"
#include "common/clock.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

enum { POLL_MS = 10, SUFFIX_BYTES = sizeof ".tar" - 1 };

static char **arguments_make(char *const *argv, char *archive, struct arena *a)
{
    size_t count = 0;
    bool placed = false;
    while (argv[count] != nullptr) {
        count++;
    }
    char **all = mem_must(arena_zalloc(a, count + 2, sizeof *all));
    for (size_t i = 0; i < count; i++) {
        const char *mark = strstr(argv[i], "{}");
        const size_t size = strlen(argv[i]) + strlen(archive) + 1;
        all[i] = argv[i];
        if (mark != nullptr) {
            all[i] = mem_must(arena_alloc(a, size));
            (void)snprintf(all[i], size, "%.*s%s%s", (int)(mark - argv[i]), argv[i], archive,
                           mark + 2);
            placed = true;
        }
    }
    all[count] = placed ? nullptr : archive;
    return all;
}

static size_t size_of(int fd)
{
    struct stat st;
    return fstat(fd, &st) == 0 ? (size_t)st.st_size : 0;
}

static struct status process_run(const struct scanner *s, char *archive, int output, int *code,
                                 struct errmsg *msg)
{
    struct arena a = {};
    struct child child = {};
    const uint64_t start_us = clock_now_us(clock_real());
    struct status status = child_start_visible(&child, arguments_make(s->argv, archive, &a), output,
                                               "SKEP_INVENTORY", archive, msg);
    while (status_is_ok(status) && !child_has_ended(&child)) {
        if (size_of(output) > SCAN_RESULT_BYTES_MAX) {
            status = status_fail(msg, STATUS_LIMIT, "the scanner wrote more than %d MiB",
                                 SCAN_RESULT_BYTES_MAX >> 20);
        } else if ((clock_now_us(clock_real()) - start_us) / 1000 > s->timeout_ms) {
            status = status_fail(msg, STATUS_TIMEOUT, "the scanner ran longer than --timeout");
        }
        client_pause(s->client, POLL_MS);
    }
    *code = child.code;
    child_close(&child);
    arena_close(&a);
    return status;
}

/* osv-scanner exits with 1 when it has found something. For the others, 1 is a failure. */
static struct status report_take(const struct scanner *s, struct bytes inventory, int output,
                                 int code, struct scan_result *out, struct errmsg *msg)
{
    const size_t size = size_of(output);
    void *json = size == 0 ? nullptr : mmap(nullptr, size, PROT_READ, MAP_PRIVATE, output, 0);
    if (json == MAP_FAILED) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    struct scan_result r = {.scanner = ""};
    const struct status read =
        scan_result_parse(bytes_of(json, size), inventory, &s->exploited, &r, msg);
    if (json != nullptr) {
        (void)munmap(json, size);
    }
    const bool found = strcmp(r.scanner, "osv-scanner") == 0 && r.count + r.unfixed > 0;
    if (code != 0 && !(code == 1 && found)) {
        scan_result_close(&r);
        return status_fail(msg, STATUS_FAILED, "the scanner failed with exit code %d", code);
    }
    TRY(status_prefix(msg, read, "the scanner's standard output"));
    *out = r;
    return status_ok();
}

struct status scanner_run(const struct scanner *s, struct bytes inventory, struct scan_result *out,
                          struct errmsg *msg)
{
    char path[PATH_MAX];
    const char *tmp = getenv("TMPDIR");
    AUTO_CLOSE int output = -1;
    TRY(child_input(bytes_of(nullptr, 0), &output, msg));
    (void)snprintf(path, sizeof path, "%s/skep-inventory.XXXXXX.tar",
                   tmp == nullptr || tmp[0] == '\0' ? "/tmp" : tmp);
    AUTO_CLOSE int archive = mkostemps(path, SUFFIX_BYTES, O_CLOEXEC);
    if (archive < 0) {
        return status_fail(msg, STATUS_IO, "cannot create %.300s: %s", path, strerror(errno));
    }
    int code = 0;
    struct status status = scan_archive_write(inventory, s->architecture, archive, msg);
    status = status_is_ok(status) ? process_run(s, path, output, &code, msg) : status;
    (void)unlink(path);
    return status_is_ok(status) ? report_take(s, inventory, output, code, out, msg) : status;
}
