#include "tests/lib/fuzz_folder.h"

#include "common/check.h"

#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>

void fuzz_folder_make(char out[FUZZ_FOLDER_BYTES])
{
    static const char *const places[] = {"/dev/shm", "/tmp"};
    bool made = false;
    for (size_t i = 0; i < countof(places) && !made; i++) {
        (void)snprintf(out, FUZZ_FOLDER_BYTES, "%s/skep-fuzz.XXXXXX", places[i]);
        made = mkdtemp(out) != nullptr;
    }
    CHECK(made);
}
