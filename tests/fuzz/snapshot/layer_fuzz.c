/* The listing of a layer from another node: it is refused, or its image passes the verification.
 * The input is a byte with the number of entries, the entries, and the text. It is also tried as a
 * whole file. */
#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/formats/layer_image.h"
#include "tests/lib/fuzz_seeds.h"

#include <stdcountof.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct errmsg msg = {""};
    uint64_t bytes = 0;
    AUTO_CLOSE int fd = file_in_memory("layer", bytes_of(data, size));
    CHECK(!status_is_ok(layer_image_verify(fd, &bytes, &msg)) || bytes <= size);
    CHECK(ftruncate(fd, 0) == 0);

    struct layer_listing listing = {};
    struct reader r = reader_of(bytes_of(data, size));
    const struct bytes entries = reader_bytes(&r, reader_u8(&r) * sizeof(struct layer_entry));
    CHECK(status_is_ok(buffer_append(&listing.entries, entries.data, entries.size)));
    CHECK(status_is_ok(buffer_append(&listing.text, r.rest.data, r.rest.size)));
    const struct status s = layer_image_write(fd, &listing, &msg);
    CHECK(s.code == STATUS_CORRUPT || status_is_ok(layer_image_verify(fd, &bytes, &msg)));
    buffer_close(&listing.entries);
    buffer_close(&listing.text);
    return 0;
}

#ifdef FUZZ_SEEDS
void seeds_make(void)
{
    static const char text[] = "\0a\0b\0c\0/old/path\0unused bytes";
    static const struct layer_entry entries[] = {
        {.mode = S_IFDIR},
        {.name = 1, .mode = S_IFDIR, .target = 7},
        {.name = 3, .mode = S_IFREG, .bytes = 5000},
        {.name = 5, .mode = S_IFDIR, .opaque = 1},
        {.name = 1, .mode = S_IFCHR, .parent = 1},
        {.name = 3, .mode = S_IFREG, .parent = 1, .first = 2},
        {.name = 1, .mode = S_IFLNK, .parent = 3, .target = 3},
    };
    uint8_t seed[1 + sizeof entries + sizeof text] = {countof(entries)};
    memcpy(mempcpy(seed + 1, entries, sizeof entries), text, sizeof text);
    seed_put("tree", bytes_of(seed, sizeof seed));
}
#endif
