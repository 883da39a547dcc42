/* How many files in volumes a snapshot can depend on. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/snapshot/checkpoint/descriptors.h"

#include <stdio.h>
#include <sys/stat.h>

static enum status_code file_expect(struct descriptors *all, int number)
{
    char path[32];
    (void)snprintf(path, sizeof path, "/data/%d", number);
    const struct stat file = {.st_mode = S_IFREG};
    return volumes_expect(all, path, &file, SNAPSHOT_EXPECTED_FILE, &(struct errmsg){}).code;
}

static void one_file_too_many_is_refused(void **)
{
    char volume[] = SNAPSHOT_WATCHED_PREFIX "/data";
    char *const volumes[] = {volume, nullptr};
    struct snapshot_draft draft = {};
    struct descriptors all = {.draft = &draft, .diag_fd = -1, .volumes = volumes};
    for (int i = 0; i < SNAPSHOT_EXPECTED_MAX; i++) {
        assert_int_equal(file_expect(&all, i), STATUS_OK);
    }
    assert_int_equal(file_expect(&all, SNAPSHOT_EXPECTED_MAX), STATUS_UNSUPPORTED);
    assert_int_equal(file_expect(&all, 0), STATUS_OK);
    assert_int_equal(draft.sections[SNAPSHOT_FILES].size,
                     SNAPSHOT_EXPECTED_MAX * sizeof(struct snapshot_file));
    descriptors_close(&all);
    snapshot_draft_close(&draft);
}

int main()
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(one_file_too_many_is_refused)};
    return cmocka_run_group_tests_name("snapshot_volumes", tests, nullptr, nullptr);
}
