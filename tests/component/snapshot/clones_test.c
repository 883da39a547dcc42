/* Clones of one snapshot share its memory, and nothing that is random.
 *
 *     snapshot_clones_test [CLONES]      needs root
 *
 * The promise is about 1,000, which take 45 s of processor time; sanitized builds make fewer. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/component/snapshot/places.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { CLONES_MAX = 10000, FAMILIES = 20, AT_ONCE = 4, KINDS_MAX = 32 };

static long clones_wanted = CLONES_DEFAULT;

static int by_text(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

/* Keeps each line of the answer. */
static void keep(const char *answer, char **lines, size_t *count)
{
    for (; *answer != '\0'; answer += strcspn(answer, "\n") + 1) {
        lines[*count] = strndup(answer, strcspn(answer, "\n"));
        assert_non_null(lines[*count]);
        ++*count;
    }
}

/* Restores some, which run beside each other, and keeps what each draws. */
static void draw(const struct world_image *image, size_t some, char **lines, size_t *count)
{
    void *processes[AT_ONCE];
    char answer[PLACE_PACKET_BYTES];
    for (size_t i = 0; i < some; i++) {
        processes[i] = place_world.restore(image);
    }
    for (size_t i = 0; i < some; i++) {
        place_take_up(&place_world, processes[i]);
        place_invoke(&place_world, processes[i], "", answer);
        keep(answer, lines, count);
        place_world.stop(processes[i]);
    }
}

/* The answers of the handler are lines, each of something drawn. */
static void all_draw_other(const char *handler, size_t clones)
{
    struct world_image image;
    char answer[PLACE_PACKET_BYTES];
    char **lines = calloc((clones + 1) * KINDS_MAX, sizeof *lines);
    size_t count = 0;
    assert_non_null(lines);
    void *original = place_start_python(&place_world, handler);
    place_freeze(&place_world, original, &image);
    place_invoke(&place_world, original, "", answer);
    place_world.stop(original);
    keep(answer, lines, &count);
    size_t kinds = count;
    assert_in_range(kinds, 12, KINDS_MAX);
    for (size_t done = 0; done < clones; done += AT_ONCE) {
        size_t left = clones - done;
        draw(&image, left < AT_ONCE ? left : AT_ONCE, lines, &count);
    }
    assert_int_equal(count, kinds * (clones + 1));
    qsort(lines, count, sizeof *lines, by_text);
    for (size_t i = 1; i < count; i++) {
        if (strcmp(lines[i - 1], lines[i]) == 0) {
            fail_msg("two have the same: %s", lines[i]);
        }
    }
    for (size_t i = 0; i < count; i++) {
        free(lines[i]);
    }
    free(lines);
    world_image_close(&image);
}

static void no_two_clones_draw_the_same(void **)
{
    all_draw_other("draws.py:answer", (size_t)clones_wanted);
}

static void nor_do_their_children(void **)
{
    all_draw_other("heirs.py:answer", FAMILIES);
    all_draw_other("strangers.py:answer", FAMILIES);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_two_clones_draw_the_same),
        cmocka_unit_test(nor_do_their_children),
    };
    clones_wanted = argc > 1 ? strtol(argv[1], nullptr, 10) : CLONES_DEFAULT;
    if (argc > 2 || clones_wanted < 1 || clones_wanted > CLONES_MAX) {
        (void)fprintf(stderr, "usage: snapshot_clones_test [CLONES]\n");
        return 2;
    }
    if (geteuid() != 0) {
        return 0; /* Namespaces and ptrace need root. */
    }
    return cmocka_run_group_tests_name("snapshot_clones", tests, nullptr, nullptr);
}
