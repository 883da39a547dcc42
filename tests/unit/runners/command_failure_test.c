/* What the command runner tells of a failure: the ends of a program's words, and what a program
 * that cannot be executed names to run it. */
#include "agent/runners/command/ends.h"
#include "agent/runners/command/program.h"

#include <elf.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

static void expect_text(const struct ends *e, const char *text)
{
    char out[4096];
    ends_text(e, out, sizeof out);
    assert_string_equal(out, text);
}

static void add(struct ends *e, const char *text)
{
    ends_add(e, bytes_of(text, strlen(text)));
}

static void few_lines_are_told_whole(void **)
{
    struct ends e = {.size = 0};
    assert_true(ends_are_blank(&e));
    expect_text(&e, "");
    add(&e, "\n \r\n");
    assert_true(ends_are_blank(&e));
    add(&e, "one\r");
    add(&e, "\n\ntwo\n3\n4\n5\n6");
    assert_false(ends_are_blank(&e));
    expect_text(&e, "one\ntwo\n3\n4\n5\n6");
    add(&e, "\n7\n");
    expect_text(&e, "one\ntwo\n3\n...\n5\n6\n7");
}

static void many_lines_keep_their_ends(void **)
{
    static const size_t steps[] = {1, 7, 1000, 100000};
    static char text[100 * 1000];
    size_t size = 0;
    for (int i = 0; size < sizeof text - 100; i++) {
        size += (size_t)snprintf(text + size, sizeof text - size, "line %d\n", i);
    }
    size += (size_t)snprintf(text + size, sizeof text - size, "x\ny\nz\n");
    for (size_t k = 0; k < countof(steps); k++) {
        struct ends e = {.size = 0};
        for (size_t at = 0; at < size; at += steps[k]) {
            ends_add(&e, bytes_of(text + at, size - at < steps[k] ? size - at : steps[k]));
        }
        assert_int_equal(e.size, size);
        expect_text(&e, "line 0\nline 1\nline 2\n...\nx\ny\nz");
    }
}

static void a_text_that_does_not_fit_is_cut(void **)
{
    struct ends e = {.size = 0};
    add(&e, "12345\n67890\n");
    char out[9];
    ends_text(&e, out, sizeof out);
    assert_string_equal(out, "12345\n67");
    char least[1] = {'x'};
    ends_text(&e, least, sizeof least);
    assert_string_equal(least, "");
}

static void expect_interpreter(const void *head, size_t size, const char *name)
{
    struct bytes out = {};
    assert_int_equal(program_interpreter(bytes_of(head, size), &out), name != nullptr);
    if (name != nullptr) {
        assert_int_equal(out.size, strlen(name));
        assert_memory_equal(out.data, name, out.size);
    }
}

static void a_script_names_its_interpreter(void **)
{
    expect_interpreter("#!/bin/sh\n", 10, "/bin/sh");
    expect_interpreter("#!  /usr/bin/env python3\n", 25, "/usr/bin/env");
    expect_interpreter("#!/bin/sh\r\n", 11, "/bin/sh\r");
    expect_interpreter("#!/bin/sh", 9, "/bin/sh");
    expect_interpreter("#!\n/bin/sh", 10, nullptr);
    expect_interpreter("#!", 2, nullptr);
    expect_interpreter("", 0, nullptr);
}

static void a_program_names_its_loader(void **)
{
    static const char loader[] = "/lib/ld-musl-x86_64.so.1";
    struct {
        Elf64_Ehdr head;
        Elf64_Phdr parts[2];
        char name[sizeof loader];
    } file = {.head = {.e_phoff = sizeof(Elf64_Ehdr), .e_phnum = 2}};
    memcpy(file.head.e_ident, ELFMAG, SELFMAG);
    file.head.e_ident[EI_CLASS] = ELFCLASS64;
    file.parts[1] = (Elf64_Phdr){.p_type = PT_INTERP,
                                 .p_offset = sizeof file.head + sizeof file.parts,
                                 .p_filesz = sizeof loader};
    memcpy(file.name, loader, sizeof loader);
    size_t size = sizeof file.head + sizeof file.parts + sizeof loader;
    expect_interpreter(&file, size, loader);
    for (size_t cut = 0; cut < size; cut++) {
        expect_interpreter(&file, cut, nullptr);
    }
    file.parts[1].p_offset = UINT64_MAX;
    expect_interpreter(&file, size, nullptr);
    file.head.e_phoff = UINT64_MAX;
    expect_interpreter(&file, size, nullptr);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(few_lines_are_told_whole),
        cmocka_unit_test(many_lines_keep_their_ends),
        cmocka_unit_test(a_text_that_does_not_fit_is_cut),
        cmocka_unit_test(a_script_names_its_interpreter),
        cmocka_unit_test(a_program_names_its_loader),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
