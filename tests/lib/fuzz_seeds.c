#include "tests/lib/fuzz_seeds.h"

#include "common/check.h"

#include <stdio.h>
#include <sys/stat.h>

static const char *folder;

void seed_put(const char *name, struct bytes seed)
{
    char path[4096];
    int size = snprintf(path, sizeof path, "%s/%s", folder, name);
    CHECK(size > 0 && (size_t)size < sizeof path);
    FILE *f = fopen(path, "wbe");
    CHECK(f != nullptr);
    CHECK(fwrite(seed.data, 1, seed.size, f) == seed.size);
    CHECK(fclose(f) == 0);
}

int main(int argc, char **argv)
{
    if (argc != 2) {
        (void)fprintf(stderr, "usage: %s FOLDER\n", argv[0]);
        return 2;
    }
    folder = argv[1];
    CHECK(mkdir(folder, 0755) == 0);
    seeds_make();
    return 0;
}
