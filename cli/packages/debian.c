/* packages.debian without build steps: mmdebstrap makes a root file system on this machine. */
#include "cli/packages/build.h"
#include "cli/packages/lock_names.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define SUITE_DEFAULT "bookworm"

/* Adds the cell's user, and removes what mmdebstrap copied from this machine. */
static const char cleanup_hook[] =
    "--customize-hook=cd \"$1\" && echo cell:x:1000:1000:cell:/tmp:/bin/sh >>etc/passwd && "
    "echo cell:x:1000: >>etc/group && printf '127.0.0.1 localhost\\n::1 localhost\\n' >etc/hosts "
    "&& "
    "rm -f etc/hostname etc/resolv.conf etc/apt/sources.list etc/apt/sources.list.d/* "
    "etc/apt/apt.conf.d/99mmdebstrap";

static const char *value_after(const struct words *lines, const char *key)
{
    for (size_t i = 0; i < lines->count; i++) {
        if (strncmp(lines->items[i], key, strlen(key)) == 0) {
            return lines->items[i] + strlen(key);
        }
    }
    return "";
}

/* The release of this machine if it runs Debian; NULL otherwise. */
static const char *own_suite(struct build *b)
{
    char *text;
    if (!status_is_ok(build_read(b, "/etc/os-release", &text))) {
        return nullptr;
    }
    const struct words lines = build_lines(b, text);
    const char *suite = value_after(&lines, "VERSION_CODENAME=");
    return strcmp(value_after(&lines, "ID="), "debian") == 0 && suite[0] != '\0' ? suite : nullptr;
}

static struct status debian_inputs(struct build *b)
{
    words_add_all(b, &b->wanted, b->named.items);
    if (b->file != nullptr) {
        char *text;
        TRY(build_read(b, b->file, &text));
        words_add_all(b, &b->wanted, build_lines(b, text).items);
    }
    b->asked = words_join(b, &b->wanted);
    WORDS_ADD(b, &b->wanted, "ca-certificates", "netbase", "tzdata");
    if (package_set_adds_python(b->project->spec, SET_DEBIAN)) {
        words_add(b, &b->wanted, "python3");
    }
    build_input(b, own_suite(b) != nullptr ? own_suite(b) : SUITE_DEFAULT);
    build_input(b, words_join(b, &b->wanted));
    /* Wheels assume this library. It is no input, so that lock files without it stay valid. */
    if (words_have(&b->wanted, "python3")) {
        words_add(b, &b->wanted, "libstdc++6");
    }
    build_variant(b, own_suite(b) != nullptr ? own_suite(b) : SUITE_DEFAULT);
    return status_ok();
}

static bool debian_lock_serves(struct build *b, const char *lock)
{
    return !words_have(&b->wanted, "python3") || strstr(lock, "\npython3=") != nullptr;
}

/* Debian's own archives among this machine's sources. Without any, mmdebstrap takes its default. */
static struct words mirrors_find(struct build *b, const char *suite)
{
    static const char format[] = "deb $(REPO_URI) $(RELEASE) $(COMPONENT)";
    const char *said =
        build_ask(b, (const char *[]){"apt-get", "indextargets", "--format", format,
                                      "Created-By: Packages", "Origin: Debian", nullptr});
    if (said == nullptr || said[0] == '\0') { /* apt-get update has never run. */
        said = build_ask(b, (const char *[]){"apt-get", "indextargets", "--no-release-info",
                                             "--format", format, "Created-By: Packages",
                                             "Component: main", nullptr});
    }
    const struct words lines = build_lines(b, said != nullptr ? said : "");
    struct words mirrors = {};
    for (size_t i = 0; i < lines.count; i++) {
        bool wanted = strstr(lines.items[i], build_text(b, " %s ", suite)) != nullptr ||
                      strstr(lines.items[i], build_text(b, " %s-updates ", suite)) != nullptr ||
                      strstr(lines.items[i], build_text(b, " %s-security ", suite)) != nullptr;
        if (wanted && !words_have(&mirrors, lines.items[i])) {
            words_add(b, &mirrors, lines.items[i]);
        }
    }
    return mirrors;
}

/* Proxies and credentials of this machine's apt. */
static const char *apt_options(struct build *b)
{
    const char *said =
        build_ask(b, (const char *[]){"apt-config", "dump", "--no-empty", "Acquire::http",
                                      "Acquire::https", "Acquire::Retries", nullptr});
    return build_text(b,
                      "%s\nDir::Etc::netrc \"/etc/apt/auth.conf\";\n"
                      "Dir::Etc::netrcparts \"/etc/apt/auth.conf.d\";\n",
                      said != nullptr ? said : "");
}

/* Proxies and mirrors may have passwords, so they are in files, not in the arguments. Without root,
 * mmdebstrap reads these as another user, who cannot enter b->work. So it runs in a directory
 * below, and gets relative paths. */
static struct status settings_write(struct build *b, const char *folder,
                                    const struct words *mirrors)
{
    (void)mkdir(folder, 0755);
    TRY(build_write(b, build_text(b, "%s/apt.conf", folder), apt_options(b)));
    return build_write(b, build_text(b, "%s/mirrors.list", folder), words_join(b, mirrors));
}

/* NAME=VERSION for each package of dpkg's status file. */
static struct status lock_of_status(struct build *b, const char *path)
{
    struct words pins = {};
    const char *name = "";
    char *rest;
    TRY(build_read(b, path, &rest));
    for (const char *line; (line = strsep(&rest, "\n")) != nullptr;) {
        if (strncmp(line, "Package: ", strlen("Package: ")) == 0) {
            name = line + strlen("Package: ");
        } else if (strncmp(line, "Version: ", strlen("Version: ")) == 0) {
            words_add(b, &pins, build_text(b, "%s=%s", name, line + strlen("Version: ")));
        }
    }
    b->lock = words_join(b, &pins);
    return status_ok();
}

/* log: NULL, or the file that gets the output of a dry run. */
static struct status bootstrap(struct build *b, const struct words *packages, const char *log)
{
    struct words command = {};
    const char *suite = own_suite(b), *folder = build_text(b, "%s/run", b->work);
    const struct words mirrors = suite != nullptr ? mirrors_find(b, suite) : (struct words){};
    TRY(settings_write(b, folder, &mirrors));
    /* With a fixed date the archive is reproducible, and bytecode is checked by hash. */
    WORDS_ADD(b, &command, "SOURCE_DATE_EPOCH=315619200", "mmdebstrap", "--variant=essential",
              "--format=tar", "--dpkgopt=path-exclude=/usr/share/doc/*",
              "--dpkgopt=path-include=/usr/share/doc/*/copyright",
              "--dpkgopt=path-exclude=/usr/share/man/man*/*",
              "--dpkgopt=path-exclude=/usr/share/locale/*/*", cleanup_hook,
              "--customize-hook=download /var/lib/dpkg/status status");
    if (log != nullptr) {
        WORDS_ADD(b, &command, "--dry-run", build_text(b, "--logfile=%s", log));
    }
    words_add(b, &command, "--aptopt=apt.conf");
    for (size_t i = 0; i < packages->count; i++) {
        words_add(b, &command, build_text(b, "--include=%s", packages->items[i]));
    }
    WORDS_ADD(b, &command, suite != nullptr ? suite : SUITE_DEFAULT, b->tree);
    if (mirrors.count > 0) {
        words_add(b, &command, "mirrors.list");
    }
    return build_run(b, "mmdebstrap", folder, &command);
}

/* Debian's mirrors drop a version once it is replaced. A failed download, a full disk or a failed
 * script is no reason to change the lock file. mmdebstrap runs apt in the C locale. */
static bool pins_are_gone(struct build *b, const struct words *pins)
{
    char *text;
    const char *log = build_text(b, "%s/dry-run.log", b->work);
    return !status_is_ok(bootstrap(b, pins, log)) && status_is_ok(build_read(b, log, &text)) &&
           (strstr(text, "E: Version '") != nullptr ||
            strstr(text, "E: Unable to locate package ") != nullptr);
}

static struct status debian_install(struct build *b)
{
    TRY(build_need_tool(b, "mmdebstrap", "on Debian: apt install mmdebstrap uidmap"));
    if (geteuid() != 0 && !build_has_tool(b, "fakechroot")) {
        TRY(build_need_tool(
            b, "newuidmap",
            "mmdebstrap needs it to run without root; on Debian: apt install uidmap"));
    }
    b->tree = build_text(b, "%s/root.tar", b->work);
    if (b->lock != nullptr) {
        const struct words pins = build_lines(b, b->lock);
        const struct status pinned = bootstrap(b, &pins, nullptr);
        const struct errmsg why = *b->msg;
        if (status_is_ok(pinned) || b->project->locked || !pins_are_gone(b, &pins)) {
            *b->msg = why;
            return pinned;
        }
        (void)fprintf(stderr, "packages.debian: the mirrors lack versions of %s; resolving again\n",
                      b->lock_name);
    }
    TRY(bootstrap(b, &b->wanted, nullptr));
    return lock_of_status(b, build_text(b, "%s/run/status", b->work));
}

static void debian_announce(struct build *b, const char *)
{
    const struct words lines = build_lines(b, b->lock);
    b->project->python_version = build_python_version(b, value_after(&lines, "python3="));
}

const struct ecosystem ecosystem_debian = {.name = "debian",
                                           .tool = "mmdebstrap",
                                           .lock_fits_one_architecture = true,
                                           .lock_is_whole = true,
                                           .lock_serves = debian_lock_serves,
                                           .inputs = debian_inputs,
                                           .install = debian_install,
                                           .announce = debian_announce};
