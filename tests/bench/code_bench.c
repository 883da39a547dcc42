/* What the digest of unpacked code costs a node, beside the unpacking alone.
 *
 *     code_bench SOURCE SCRATCH
 *
 * Packs the directory SOURCE, and unpacks it into the new directory SCRATCH. The first start of a
 * revision on a node waits for the unpacking with its digest, and the first start after an agent's
 * restart for the verification. Prints the fastest of several runs. */
#include "agent/artifact/code_repair.h"
#include "tests/bench/bench_draw.h"

#include <stdio.h>
#include <unistd.h>

enum { RUNS = 5, PIECE_BYTES = 256 << 10 };
enum step { UNPACK, UNPACK_AND_DIGEST, VERIFY, STEPS };

struct package_cursor {
    int fd;
    off_t offset;
};

static struct status piece_read(void *data, struct bytes *piece, struct errmsg *msg)
{
    static uint8_t memory[PIECE_BYTES];
    struct package_cursor *r = data;
    const ssize_t size = pread(r->fd, memory, sizeof memory, r->offset);
    if (size < 0) {
        return status_fail(msg, STATUS_IO, "read the package");
    }
    r->offset += size;
    *piece = bytes_of(memory, (size_t)size);
    return status_ok();
}

static struct status measure(const struct package *p, const char *scratch, uint64_t ns[STEPS],
                             struct errmsg *msg)
{
    for (enum step step = UNPACK; step < STEPS; step++) {
        struct package_cursor r = {.fd = p->fd};
        const uint64_t begun_ns = bench_now_ns();
        TRY(step == UNPACK              ? package_unpack(piece_read, &r, scratch, msg)
            : step == UNPACK_AND_DIGEST ? code_repair_unpack(piece_read, &r, scratch, msg)
                                        : code_repair_verify(scratch));
        const uint64_t took_ns = bench_now_ns() - begun_ns;
        ns[step] = ns[step] == 0 || took_ns < ns[step] ? took_ns : ns[step];
        TRY(step == UNPACK_AND_DIGEST ? status_ok() : package_remove(scratch, msg));
    }
    return status_ok();
}

int main(int argc, char **argv)
{
    struct errmsg msg = {.text = "the filesystem has no extended attributes"};
    struct package p = {.fd = -1};
    uint64_t ns[STEPS] = {};
    if (argc != 3 || access(argv[2], F_OK) == 0) {
        (void)fprintf(stderr, "usage: code_bench SOURCE SCRATCH; SCRATCH must not exist\n");
        return 2;
    }
    struct status s = package_open(&p, argv[1], &msg);
    for (unsigned run = 0; run < RUNS && status_is_ok(s); run++) {
        s = measure(&p, argv[2], ns, &msg);
    }
    if (status_is_ok(s)) {
        printf("%zu entries, %.1f MiB: unpack %.1f ms, with the digest %.1f ms, verify %.1f ms\n",
               p.entries_count, (double)p.size / (1 << 20), (double)ns[UNPACK] / 1e6,
               (double)ns[UNPACK_AND_DIGEST] / 1e6, (double)ns[VERIFY] / 1e6);
    } else {
        (void)fprintf(stderr, "code_bench: %s\n", msg.text);
    }
    package_close(&p);
    return status_is_ok(s) ? 0 : 1;
}
