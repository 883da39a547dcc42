#include "cli/packages/large_packages.h"

#include "cli/packages/file_tree.h"
#include "common/mem.h"

#include <fnmatch.h>
#include <string.h>
#include <sys/stat.h>

struct large_packages_search {
    struct build *build;
    struct large_package *found;
};

static const char *name_of(const char *path)
{
    return strrchr(path, '/') + 1;
}

/* The entries with such a name. A link to a directory has none. */
static struct words entries(struct build *b, const char *folder, const char *pattern)
{
    struct stat st;
    struct words matching = {};
    const struct words all =
        lstat(folder, &st) == 0 && S_ISDIR(st.st_mode) ? build_list(b, folder) : matching;
    for (size_t i = 0; i < all.count; i++) {
        if (fnmatch(pattern, name_of(all.items[i]), FNM_EXTMATCH) == 0) {
            words_add(b, &matching, all.items[i]);
        }
    }
    return matching;
}

static void package_add(struct large_packages_search *s, const char *name, struct words paths)
{
    struct large_package package = {.name = name}, **place = &s->found;
    for (size_t i = 0; i < paths.count; i++) {
        package.bytes += file_tree_bytes(paths.items[i]);
        words_add(s->build, &package.paths, paths.items[i] + strlen(s->build->tree) + 1);
    }
    if (package.bytes < LARGE_PACKAGE_BYTES_MIN) {
        return;
    }
    while (*place != nullptr && (*place)->bytes >= package.bytes) {
        place = &(*place)->next;
    }
    package.next = *place;
    *place = mem_must(arena_zalloc(&s->build->project->arena, 1, sizeof package));
    **place = package;
}

/* RECORD is a CSV file. The rare paths in quotes stay in the tree. */
static void wheel_add(struct large_packages_search *s, const char *site, const char *info)
{
    struct build *b = s->build;
    const char *name = build_text(b, "%.*s", (int)strcspn(name_of(info), "-"), name_of(info));
    struct words paths = {};
    char *record = nullptr;
    (void)!status_is_ok(build_read(b, build_text(b, "%s/RECORD", info), &record));
    for (char *line; (line = strsep(&record, "\n")) != nullptr;) {
        line[strcspn(line, ",")] = '\0';
        if (strchr("\"./", line[0]) == nullptr && strstr(line, "/..") == nullptr &&
            strstr(line, ".dist-info/") == nullptr) {
            words_add(b, &paths, build_text(b, "%s/%s", site, line));
        }
    }
    package_add(s, name, paths.count > 0 ? paths : entries(b, site, name));
}

static void wheels_add(struct large_packages_search *s, const char *site)
{
    const struct words infos = entries(s->build, site, "*.dist-info");
    for (size_t i = 0; i < infos.count; i++) {
        wheel_add(s, site, infos.items[i]);
    }
}

static void each_add(struct large_packages_search *s, struct words paths)
{
    for (size_t i = 0; i < paths.count; i++) {
        package_add(s, name_of(paths.items[i]),
                    (struct words){.items = &paths.items[i], .count = 1});
    }
}

/* A conda layer has no lists of files, so each module and each library counts as a package. */
static void environment_add(struct large_packages_search *s)
{
    struct build *b = s->build;
    const char *lib = build_text(b, "%s/lib", b->tree);
    const struct words pythons = entries(b, lib, "python3*");
    for (size_t i = 0; i < pythons.count; i++) {
        const struct words site = entries(b, pythons.items[i], "site-packages");
        if (site.count > 0) {
            each_add(s, entries(b, site.items[0], "!(*-info|__pycache__)"));
        }
    }
    each_add(s, entries(b, lib, "*.so*"));
    each_add(s, entries(b, b->tree, "targets")); /* CUDA's libraries */
}

static void modules_add(struct large_packages_search *s, const char *folder)
{
    const struct words modules = entries(s->build, folder, "[!.@]*");
    for (size_t i = 0; i < modules.count; i++) {
        package_add(s, modules.items[i] + strlen(s->build->tree),
                    entries(s->build, modules.items[i], "!(package.json|node_modules)"));
    }
}

struct large_package *large_packages_find(struct build *b)
{
    struct large_packages_search s = {.build = b};
    if (b->ecosystem == &ecosystem_npm) {
        const struct words scopes = entries(b, b->tree, "@*");
        modules_add(&s, b->tree);
        for (size_t i = 0; i < scopes.count; i++) {
            modules_add(&s, scopes.items[i]);
        }
    } else if (b->ecosystem == &ecosystem_conda) {
        environment_add(&s);
    } else if (b->ecosystem == &ecosystem_python) {
        wheels_add(&s, b->tree);
    }
    return s.found;
}
