#include "cli/remote/package_set.h"

#include "cli/common/cli.h"
#include "cli/remote/ssh.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/host_programs.h"
#include "common/store/digest.h"

#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { PACKAGE_BYTES_MAX = 512 << 20 };

/* The arguments are the sizes of the files that follow each other on standard input. */
static const char INSTALL_SCRIPT[] =
    HOST_LOCK "set -e\n"
              "dir=$(mktemp -d /var/tmp/skep.XXXXXX)\n"
              "trap 'rm -rf \"$dir\"' EXIT\n"
              "chmod 755 \"$dir\"\n"
              "count=0\n"
              "for size; do\n"
              "    count=$((count + 1))\n"
              "    head -c \"$size\" >\"$dir/$count.deb\"\n"
              "    [ \"$(wc -c <\"$dir/$count.deb\")\" = \"$size\" ] ||\n"
              "        { echo 'the copy of the packages was cut short' >&2; exit 1; }\n"
              "done\n"
              "export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1\n"
              "apt() { apt-get -q -y -o DPkg::Lock::Timeout=600 \"$@\" </dev/null >>\"$dir/log\" "
              "2>&1 9>&-; }\n"
              "set -- install --reinstall --allow-downgrades --no-remove \\\n"
              "    -o Dpkg::Options::=--force-confold \"$dir\"/*.deb\n"
              "apt \"$@\" --download-only || apt update || true\n"
              "was=$(readlink " RELEASES "/current || true)\n"
              "[ -z \"$was\" ] ||\n"
              "    { apt \"$@\" --download-only && " RELEASES "/current/install --unlink; }\n"
              ": >\"$dir/log\"\n"
              "if ! apt \"$@\"; then\n"
              "    [ -z \"$was\" ] || sh " RELEASES "/\"$was\"/install </dev/null >/dev/null 9>&-\n"
              "    tail -n 6 \"$dir/log\" >&2\n"
              "    exit 1\n"
              "fi\n"
              "for unit in ${was:+skep-scheduler skep-agent skep-web skep-join}; do\n"
              "    systemctl --quiet reenable $unit 2>/dev/null || true\n"
              "done\n"
              "for unit in ${was:+skep-scheduler skep-agent skep-web skep-pool@*}; do\n"
              "    systemctl try-restart \"$unit.service\" 2>/dev/null 9>&- || true\n"
              "done\n";

/* The arguments are the version and the size of the archive on standard input. */
static const char ARCHIVE_SCRIPT[] = HOST_LOCK
    "set -e\n"
    "release=" RELEASES "/$1\n"
    "if [ \"$2\" -gt 0 ] || [ ! -d \"$release\" ]; then\n"
    "    command -v tar >/dev/null || { echo 'tar is not installed' >&2; exit 1; }\n"
    "    dir=$(mktemp -d /var/tmp/skep.XXXXXX)\n"
    "    trap 'rm -rf \"$dir\"' EXIT\n"
    "    head -c \"$2\" >\"$dir/archive\"\n"
    "    release=$dir/skep\n"
    "    mkdir \"$release\"\n"
    "    tar -x -z -f \"$dir/archive\" -C \"$release\" --strip-components=1 --no-same-owner\n"
    "fi\n"
    "sh \"$release/install\" </dev/null 9>&-\n";

/* The value of a "Key: value" line, or "". */
static void field_find(const char *control, const char *key, char out[FACT_BYTES])
{
    size_t size = strlen(key);
    out[0] = '\0';
    for (const char *at = control; *at != '\0'; at += strspn(at, "\n")) {
        size_t length = strcspn(at, "\n");
        if (strncmp(at, key, size) == 0 && strncmp(at + size, ": ", 2) == 0) {
            (void)snprintf(out, FACT_BYTES, "%.*s", (int)(length - size - 2), at + size + 2);
        }
        at += length;
    }
}

static struct status control_take(struct package_set *p, enum host_package package,
                                  const char *control, struct errmsg *msg)
{
    char name[FACT_BYTES], version[FACT_BYTES], architecture[FACT_BYTES], reads[FACT_BYTES];
    field_find(control, "Package", name);
    field_find(control, "Version", version);
    field_find(control, "Architecture", architecture);
    field_find(control, "Skep-Cluster-Version", reads);
    if (strcmp(name, package_names[package]) != 0) {
        return status_fail(msg, STATUS_INVALID, "holds the package %s", name);
    }
    if (p->present != 0 &&
        (strcmp(version, p->version) != 0 || strcmp(architecture, p->architecture) != 0)) {
        return status_fail(msg, STATUS_INVALID,
                           "is %s for %s, but another package there is %s for %s; keep one build "
                           "in the directory",
                           version, architecture, p->version, p->architecture);
    }
    memcpy(p->version, version, sizeof version);
    memcpy(p->architecture, architecture, sizeof architecture);
    p->cluster_version =
        reads[0] != '\0' ? (unsigned)strtoul(reads, nullptr, 10) : p->cluster_version;
    p->present |= PACKAGE_BIT(package);
    return status_ok();
}

static struct status file_take(struct package_set *p, enum host_package package, const char *path,
                               struct errmsg *msg)
{
    struct child c = {.pid = 0};
    struct status s =
        child_run(&c, (const char *[]){"dpkg-deb", "--field", "--", path, nullptr}, -1, msg);
    s = status_is_ok(s) ? control_take(p, package, (const char *)c.text.data, msg)
                        : status_of(STATUS_INVALID);
    child_close(&c);
    if (!status_is_ok(s)) {
        return status_prefix(msg, s, "%s", path);
    }
    buffer_close(&p->files[package]);
    return input_read(path, PACKAGE_BYTES_MAX, &p->files[package], msg);
}

/* PACKAGES for a file that is none of them. */
static enum host_package package_of(const char *file)
{
    size_t size = strlen(file), name_size = strcspn(file, "_");
    enum host_package package = size > 4 && strcmp(file + size - 4, ".deb") == 0 ? 0 : PACKAGES;
    while (package < PACKAGES && (strlen(package_names[package]) != name_size ||
                                  strncmp(file, package_names[package], name_size) != 0)) {
        package++;
    }
    return package;
}

static struct status directory_take(struct package_set *p, const char *directory, DIR *listing,
                                    struct errmsg *msg)
{
    for (const struct dirent *e; (e = readdir(listing)) != nullptr;) {
        char path[PATH_MAX + NAME_MAX + 2];
        enum host_package package = package_of(e->d_name);
        if (package != PACKAGES) {
            (void)snprintf(path, sizeof path, "%s/%s", directory, e->d_name);
            TRY(file_take(p, package, path, msg));
        }
    }
    if ((p->present & PACKAGE_BIT(PACKAGE_CLI)) == 0) {
        return status_fail(msg, STATUS_INVALID,
                           "%.200s has no skep_*.deb; deploy/build-packages.sh makes the packages",
                           directory);
    }
    return status_ok();
}

/* build-packages.sh moves the packages of earlier builds to earlier/VERSION. */
static struct status debs_open(struct package_set *p, const char *given, const char *version,
                               struct errmsg *msg)
{
    char earlier[PATH_MAX];
    (void)snprintf(earlier, sizeof earlier, "%s/earlier/%s", given,
                   version != nullptr ? version : "");
    const char *directory = version != nullptr && access(earlier, F_OK) == 0 ? earlier : given;
    DIR *listing = opendir(directory);
    if (listing == nullptr) {
        return status_fail(msg, STATUS_INVALID, "--packages %.200s: %s", directory,
                           strerror(errno));
    }
    struct status s = directory_take(p, directory, listing, msg);
    (void)closedir(listing);
    return s;
}

/* ---- Archives ---- */

static struct status checksum_check(const char *path, const struct buffer *archive,
                                    struct errmsg *msg)
{
    char sums[PATH_MAX + 8], wanted[DIGEST_STRING_BYTES] = "", found[DIGEST_STRING_BYTES];
    struct digest digest;
    (void)snprintf(sums, sizeof sums, "%s.sha256", path);
    if (file_read_path(AT_FDCWD, sums, 0, wanted, sizeof wanted - 1) < 0) {
        return status_ok();
    }
    const struct bytes all = bytes_of(archive->data, archive->size);
    TRY(digest_of(&all, 1, &digest));
    digest_format(&digest, found);
    return strcasecmp(wanted, found) == 0
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "its SHA-256 differs from that in %.200s", sums);
}

static struct status archive_open(struct package_set *p, const char *path, struct errmsg *msg)
{
    AUTO_CLOSE int fd = -1;
    struct buffer *archive = &p->files[PACKAGE_CLI];
    struct child c = {.pid = 0};
    p->source = SOURCE_ARCHIVE;
    TRY(input_read(path, PACKAGE_BYTES_MAX, archive, msg));
    TRY(checksum_check(path, archive, msg));
    TRY(child_input(bytes_of(archive->data, archive->size), &fd, msg));
    struct status s =
        child_run(&c, (const char *[]){"tar", "-x", "-z", "-O", "skep/RELEASE", nullptr}, fd, msg);
    s = status_is_ok(s) ? control_take(p, PACKAGE_CLI, (const char *)c.text.data, msg)
                        : status_prefix(msg, status_of(STATUS_INVALID), "is not a release of Skep");
    child_close(&c);
    return s;
}

static struct status own_open(struct package_set *p, struct errmsg *msg)
{
    char prefix[PATH_MAX] = "", path[PATH_MAX + 16], control[512] = "";
    const bool found = host_own_prefix(prefix);
    (void)snprintf(path, sizeof path, "%s/RELEASE", prefix);
    p->source = found && file_read_path(AT_FDCWD, path, 0, control, sizeof control - 1) > 0
                    ? SOURCE_DIRECTORY
                    : SOURCE_NONE;
    return p->source == SOURCE_NONE ? status_ok() : control_take(p, PACKAGE_CLI, control, msg);
}

static struct status own_pack(struct package_set *p, struct errmsg *msg)
{
    char prefix[PATH_MAX], file[64];
    AUTO_CLOSE int fd = memfd_create("archive", MFD_CLOEXEC);
    if (fd < 0 || !host_own_prefix(prefix)) {
        return file_error(msg, "pack", "this release");
    }
    (void)snprintf(file, sizeof file, "/proc/%d/fd/%d", (int)getpid(), fd);
    struct child c = {.pid = 0};
    const char *const argv[] = {"tar",
                                "-c",
                                "-z",
                                "-f",
                                file,
                                "-C",
                                prefix,
                                "./RELEASE",
                                "./LICENSE",
                                "./install",
                                "./sbom.cdx.json",
                                "./licenses",
                                "./bin",
                                "./include",
                                "./lib",
                                "./share",
                                nullptr};
    struct status s = child_run(&c, argv, -1, msg);
    child_close(&c);
    TRY(status_prefix(msg, s, "pack %.200s", prefix));
    TRY(input_read(file, PACKAGE_BYTES_MAX, &p->files[PACKAGE_CLI], msg));
    p->source = SOURCE_ARCHIVE;
    return status_ok();
}

static struct status archive_install(struct package_set *p, const char *destination,
                                     struct child *c, struct errmsg *msg)
{
    const struct buffer *archive = &p->files[PACKAGE_CLI];
    char size[24];
    TRY(p->source == SOURCE_DIRECTORY ? own_pack(p, msg) : status_ok());
    if (p->bundles[0] < 0) {
        TRY(child_input(bytes_of(archive->data, archive->size), &p->bundles[0], msg));
    }
    (void)snprintf(size, sizeof size, "%zu", archive->size);
    return ssh_start(c, destination, ARCHIVE_SCRIPT, (const char *[]){p->version, size, nullptr},
                     p->bundles[0], msg);
}

/* ---- Either ---- */

/* A version becomes the name of a directory. */
static bool is_version(const char *text)
{
    return isdigit((unsigned char)text[0]) && strlen(text) < FACT_BYTES &&
           text[strspn(text,
                       "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.+~:-")] ==
               '\0';
}

static struct status source_open(struct package_set *p, const struct options *o, struct errmsg *msg)
{
    if (o->packages != nullptr && o->archive != nullptr) {
        return status_fail(msg, STATUS_INVALID, "give --archive or --packages, not both");
    }
    if (o->version != nullptr && !is_version(o->version)) {
        return status_fail(msg, STATUS_INVALID, "--version: \"%.60s\" is not a version",
                           o->version);
    }
    if (o->packages != nullptr) {
        TRY(debs_open(p, o->packages, o->version, msg));
    } else if (o->archive != nullptr) {
        TRY(status_prefix(msg, archive_open(p, o->archive, msg), "--archive %.200s", o->archive));
    } else if (o->version != nullptr) {
        p->source = SOURCE_HOSTS;
        (void)snprintf(p->version, sizeof p->version, "%s", o->version);
    } else {
        TRY(own_open(p, msg));
    }
    p->present = p->source == SOURCE_DEBS || p->source == SOURCE_NONE ? p->present
                                                                      : PACKAGE_BIT(PACKAGES) - 1;
    if (p->source != SOURCE_NONE &&
        (!is_version(p->version) ||
         (o->version != nullptr && strcmp(o->version, p->version) != 0))) {
        return status_fail(msg, STATUS_INVALID, "the files have the version \"%s\"%s%s", p->version,
                           o->version != nullptr ? ", not " : "",
                           o->version != nullptr ? o->version : "");
    }
    return status_ok();
}

struct status package_set_open(struct package_set *p, const struct options *o, struct errmsg *msg)
{
    *p = (struct package_set){.present = 0};
    memset(p->bundles, -1, sizeof p->bundles);
    const struct status s = source_open(p, o, msg);
    if (!status_is_ok(s)) {
        package_set_close(p);
    }
    return s;
}

void package_set_close(struct package_set *p)
{
    for (size_t i = 0; i < PACKAGES; i++) {
        buffer_close(&p->files[i]);
    }
    for (size_t i = 0; i < countof(p->bundles); i++) {
        if (p->bundles[i] >= 0) {
            (void)close(p->bundles[i]);
            p->bundles[i] = -1;
        }
    }
}

struct status package_set_check(const struct package_set *p, unsigned bits, struct errmsg *msg)
{
    for (size_t i = 0; i < PACKAGES; i++) {
        if ((bits & ~p->present & PACKAGE_BIT(i)) != 0) {
            return status_fail(msg, STATUS_NOT_FOUND, "needs %s_*.deb, which --packages lacks",
                               package_names[i]);
        }
    }
    return status_ok();
}

static struct status bundle_make(struct package_set *p, unsigned bits, struct errmsg *msg)
{
    struct buffer all = {};
    struct status s = status_ok();
    for (size_t i = 0; i < PACKAGES && status_is_ok(s); i++) {
        if ((bits & PACKAGE_BIT(i)) != 0) {
            s = buffer_append(&all, p->files[i].data, p->files[i].size);
        }
    }
    if (status_is_ok(s)) {
        s = child_input(bytes_of(all.data, all.size), &p->bundles[bits], msg);
    }
    buffer_close(&all);
    return s;
}

struct status package_set_install(struct package_set *p, unsigned bits, const char *destination,
                                  struct child *c, struct errmsg *msg)
{
    TRY(package_set_check(p, bits, msg));
    if (p->source != SOURCE_DEBS) {
        return archive_install(p, destination, c, msg);
    }
    if (p->bundles[bits] < 0) {
        TRY(bundle_make(p, bits, msg));
    }
    char sizes[PACKAGES][24];
    const char *args[PACKAGES + 1] = {nullptr};
    for (size_t i = 0, count = 0; i < PACKAGES; i++) {
        if ((bits & PACKAGE_BIT(i)) != 0) {
            (void)snprintf(sizes[i], sizeof sizes[i], "%zu", p->files[i].size);
            args[count++] = sizes[i];
        }
    }
    return ssh_start(c, destination, INSTALL_SCRIPT, args, p->bundles[bits], msg);
}
