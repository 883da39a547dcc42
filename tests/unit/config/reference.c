/* Prints docs/reference/configuration.md with current key tables, or rewrites it with --write. It
 * replaces the first table below each file's heading, and copies all other lines. It fails for a
 * row whose kind does not fit its member. */
#include "common/check.h"
#include "common/config/config_table.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

enum { PAGE_BYTES_MAX = 1 << 20 };

static const struct {
    const char *heading;
    const struct config_table *table;
} files[] = {
    {"\n## scheduler.yaml\n", &scheduler_config_table},
    {"\n## agent.yaml\n", &agent_config_table},
    {"\n## web.yaml\n", &web_config_table},
    {"\n## contexts.yaml\n", &context_config_table},
};

static struct buffer page;

#define PRINT(...) TRY(buffer_printf(&page, __VA_ARGS__))

static bool fits_member(const struct config_key *k)
{
    switch (k->kind) {
    case CONFIG_NUMBER:
        return k->size == sizeof(uint64_t) || (k->size == sizeof(uint32_t) && k->max <= UINT32_MAX);
    case CONFIG_SWITCH:
        return k->size == sizeof(bool);
    case CONFIG_WORD:
        return k->size == sizeof(uint32_t) || (k->size == sizeof(bool) && k->words[2] == nullptr);
    case CONFIG_NAME:
        return k->size == sizeof(struct name);
    case CONFIG_TEXT:
        return k->size == sizeof(char *);
    default:
        return true;
    }
}

static struct status number_print(const struct config_key *k, uint64_t value)
{
    char text[UNIT_STRING_BYTES];
    unit_format(k->unit, value, text);
    return buffer_printf(&page, "%s", value == 0 ? "0" : text);
}

static struct status default_print(const struct config_key *k)
{
    if (k->required || k->default_help != nullptr) {
        return buffer_printf(&page, "%s", k->required ? "required" : k->default_help);
    }
    if (k->default_text != nullptr) {
        const char *quote = k->default_text[0] == '[' ? "\"" : "";
        return buffer_printf(&page, "`%s%s%s`", quote, k->default_text, quote);
    }
    return k->kind == CONFIG_NUMBER ? number_print(k, k->default_number)
                                    : buffer_printf(&page, "none");
}

static struct status limits_print(const struct config_key *k)
{
    if (k->shape != CONFIG_ONE) {
        PRINT("%u to %u entries", k->entries_min, k->entries_max);
    } else if (k->kind == CONFIG_NUMBER) {
        TRY(number_print(k, k->min));
        PRINT(" to ");
        TRY(number_print(k, k->max));
    } else if (k->kind == CONFIG_SWITCH) {
        PRINT("`yes`, `no`");
    }
    for (size_t i = 0; k->words != nullptr && k->words[i] != nullptr; i++) {
        PRINT("%s`%s`", i == 0 ? "" : ", ", k->words[i]);
    }
    return status_ok();
}

static struct status rows_print(const struct config_key *keys, const char *list, struct errmsg *msg)
{
    for (const struct config_key *k = keys; k->path != nullptr; k++) {
        if (k->help == nullptr || !fits_member(k)) {
            return status_fail(msg, STATUS_INVALID,
                               "%s%s needs a help text and a member of its kind", list, k->path);
        }
        PRINT("| `%s%s` | %s", list, k->path, k->help);
        if (k->alias != nullptr) {
            PRINT(". `%s` is an alias", k->alias);
        }
        PRINT(" | ");
        TRY(default_print(k));
        PRINT(" | ");
        TRY(limits_print(k));
        PRINT(" |\n");
        if (k->kind == CONFIG_RECORD) {
            char prefix[YAMLDOC_PATH_BYTES];
            (void)snprintf(prefix, sizeof prefix, "%s%s%s.", list, k->path,
                           k->keyed ? ".NAME" : "[]");
            TRY(rows_print(k->entry, prefix, msg));
        }
    }
    return status_ok();
}

static struct status page_print(const char *old, struct errmsg *msg)
{
    for (size_t i = 0; i < countof(files); i++) {
        const char *heading = strstr(old, files[i].heading);
        const char *table = heading != nullptr ? strstr(heading, "\n|") : nullptr;
        const char *next = heading != nullptr ? strstr(heading + 1, "\n## ") : nullptr;
        const char *end = table != nullptr ? strstr(table, "\n\n") : nullptr;
        if (end == nullptr || (next != nullptr && next < end)) {
            return status_fail(msg, STATUS_INVALID, "there is no table below%s", files[i].heading);
        }
        TRY(buffer_append(&page, old, (size_t)(table - old)));
        PRINT("\n| key | meaning | default | limits |\n|---|---|---|---|\n");
        TRY(rows_print(files[i].table->keys, "", msg));
        old = end + 1;
    }
    return buffer_append(&page, old, strlen(old));
}

int main(int argc, char **argv)
{
    static char old[PAGE_BYTES_MAX + 1];
    const bool in_place = argc == 3 && strcmp(argv[1], "--write") == 0;
    FILE *in = argc == 2 || in_place ? fopen(argv[argc - 1], "re") : nullptr;
    if (in == nullptr) {
        (void)fprintf(stderr, "usage: config_reference [--write] PAGE\n");
        return 2;
    }
    const size_t size = fread(old, 1, PAGE_BYTES_MAX, in);
    (void)fclose(in);
    CHECK(size < PAGE_BYTES_MAX);
    struct errmsg msg = {"out of memory"};
    if (!status_is_ok(page_print(old, &msg))) {
        (void)fprintf(stderr, "%s\n", msg.text);
        return 1;
    }
    FILE *out = in_place ? fopen(argv[2], "we") : stdout;
    const bool written = out != nullptr && fwrite(page.data, 1, page.size, out) == page.size;
    if (out == nullptr || fclose(out) != 0 || !written) {
        perror("write the page");
        return 1;
    }
    return 0;
}
