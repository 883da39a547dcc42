#include "cli/remote/package_set.h"

#include "cli/common/cli.h"
#include "cli/remote/ssh.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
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
              ": >\"$dir/log\"\n"
              "apt \"$@\" || { tail -n 6 \"$dir/log\" >&2; exit 1; }\n";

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
    p->cluster_version = reads[0] != '\0' ? (unsigned)strtoul(reads, NULL, 10) : p->cluster_version;
    p->present |= PACKAGE_BIT(package);
    return status_ok();
}

static struct status file_take(struct package_set *p, enum host_package package, const char *path,
                               struct errmsg *msg)
{
    struct child c = {.pid = 0};
    struct status s =
        child_run(&c, (const char *[]){"dpkg-deb", "--field", "--", path, NULL}, -1, msg);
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
    for (const struct dirent *e; (e = readdir(listing)) != NULL;) {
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

struct status package_set_open(struct package_set *p, const char *directory, struct errmsg *msg)
{
    *p = (struct package_set){.present = 0};
    memset(p->bundles, -1, sizeof p->bundles);
    DIR *listing = opendir(directory);
    if (listing == NULL) {
        return status_fail(msg, STATUS_INVALID, "--packages %.200s: %s", directory,
                           strerror(errno));
    }
    struct status s = directory_take(p, directory, listing, msg);
    (void)closedir(listing);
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
    for (size_t i = 0; i < sizeof p->bundles / sizeof p->bundles[0]; i++) {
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
    struct buffer all = {0};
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
    if (p->bundles[bits] < 0) {
        TRY(bundle_make(p, bits, msg));
    }
    char sizes[PACKAGES][24];
    const char *args[PACKAGES + 1] = {NULL};
    for (size_t i = 0, count = 0; i < PACKAGES; i++) {
        if ((bits & PACKAGE_BIT(i)) != 0) {
            (void)snprintf(sizes[i], sizeof sizes[i], "%zu", p->files[i].size);
            args[count++] = sizes[i];
        }
    }
    return ssh_start(c, destination, INSTALL_SCRIPT, args, p->bundles[bits], msg);
}
