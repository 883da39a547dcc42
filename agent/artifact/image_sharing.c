#include "agent/artifact/image_sharing.h"

#include "agent/artifact/image_file.h"
#include "common/file.h"

#include <dirent.h>
#include <stdio.h>

void image_sharing_close(struct image_sharing *s)
{
    digests_close(&s->images);
    mem_free(s->origins);
    s->origins = nullptr;
}

void image_sharing_offer(const char *folder, const struct digest *image,
                         const struct image_map *map)
{
    char path[IMAGE_FILE_PATH_BYTES];
    image_file_path(folder, image, "chunks", path);
    (void)file_write_path(AT_FDCWD, path, O_CREAT | O_TRUNC, 0666,
                          bytes_of(map->chunks, map->count * sizeof map->chunks[0]));
}

/* A chunk of the new image; these are sorted by digest. */
struct needed_chunk {
    struct digest digest;
    uint32_t index;
};

static uint32_t need_first(const struct needed_chunk *needs, uint32_t count,
                           const struct digest *digest)
{
    uint32_t low = 0, high = count;
    while (low < high) {
        const uint32_t middle = low + (high - low) / 2;
        if (digest_compare(&needs[middle].digest, digest) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Looks through the list of the last of s->images. */
static void list_read(const char *folder, const struct needed_chunk *needs, uint32_t count,
                      struct image_sharing *s)
{
    char path[IMAGE_FILE_PATH_BYTES];
    struct image_chunk c;
    image_file_path(folder, &s->images.items[s->images.count - 1], "chunks", path);
    FILE *f = fopen(path, "re");
    if (f == nullptr) {
        return;
    }
    for (uint32_t n = 0; n < IMAGE_CONTENT_CHUNKS_MAX && fread(&c, sizeof c, 1, f) == 1; n++) {
        for (uint32_t k = need_first(needs, count, &c.digest);
             k < count && digest_compare(&needs[k].digest, &c.digest) == 0 &&
             s->origins[needs[k].index].image == 0;
             k++) {
            s->origins[needs[k].index] = (struct image_origin){c.offset, s->images.count};
        }
    }
    (void)fclose(f);
}

struct status image_sharing_find(const char *folder, const struct image_map *wanted,
                                 struct image_sharing *out)
{
    struct needed_chunk *needs = mem_zalloc(wanted->count, sizeof *needs);
    *out = (struct image_sharing){.origins = mem_zalloc(wanted->count, sizeof *out->origins)};
    if (needs == nullptr || out->origins == nullptr) {
        mem_free(needs);
        return status_of(STATUS_NOMEM);
    }
    for (uint32_t i = 0; i < wanted->count; i++) {
        needs[i] = (struct needed_chunk){wanted->chunks[i].digest, i};
    }
    qsort(needs, wanted->count, sizeof *needs, digests_order);
    struct status s = status_ok();
    DIR *dir = opendir(folder);
    for (const struct dirent *e;
         dir != nullptr && status_is_ok(s) && (e = readdir(dir)) != nullptr;) {
        struct digest image;
        if (image_file_name_is(e->d_name, "erofs", &image)) {
            s = digests_add(&out->images, &image);
            if (status_is_ok(s)) {
                list_read(folder, needs, wanted->count, out);
            }
        }
    }
    if (dir != nullptr) {
        (void)closedir(dir);
    }
    mem_free(needs);
    return s;
}
